import { createHash } from 'node:crypto'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { MirrorIndexJson, MirrorVersionJson } from '../src/terraform/protocol/network-mirror.ts'
import { parseVersionOrThrow, sortByVersion } from '../src/terraform/protocol/versions/version.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'
import { type DemoClient, type DemoProviderRequirement, LOCK_FILE, PROVIDER_INSTALL_DIR } from './client.ts'
import type { DemoMirror } from './mirror.ts'

/** Replaces the CLI if none is installed. It sends the same requests and checks the digest in the same way. */
export function createProtocolClient(options: {
  readonly mirror: DemoMirror
  readonly requirements: readonly DemoProviderRequirement[]
  /** Shortens a path for the commands on the screen. */
  readonly shorten: (path: string) => string
}): DemoClient {
  const { mirror, requirements, shorten } = options
  return {
    program: 'demo',
    name: 'this program itself (neither terraform nor tofu is on the path)',
    setUp: `alias get='curl --fail --cacert ${shorten(mirror.caFile)}'`,
    command: () => undefined,
    async install(directory, { upgrade }) {
      const transcript: string[] = []
      try {
        const locked = upgrade ? {} : await readLock(directory)
        const chosen: Record<string, Locked> = {}
        for (const { source } of requirements) {
          chosen[source] = await installOne({ mirror, directory, source, locked: locked[source], transcript })
        }
        await writeFile(join(directory, LOCK_FILE), formatLock(chosen))
        return { ok: true, transcript }
      } catch (error) {
        if (!(error instanceof InstallError)) throw error
        return { ok: false, transcript: [...transcript, error.message] }
      }
    },
  }
}

/** The mirror rejected a request, or the digest did not match. */
class InstallError extends Error {}

interface Locked {
  readonly version: string
  readonly hashes: readonly string[]
}

async function installOne(task: {
  mirror: DemoMirror
  directory: string
  source: string
  locked: Locked | undefined
  transcript: string[]
}): Promise<Locked> {
  const { mirror, directory, source, locked, transcript } = task
  const get = async (path: string): Promise<{ url: string; body: Buffer }> => {
    const { url, status, body } = await mirror.get(path)
    transcript.push(`get ${url}`, `  ${status}, ${body.length} bytes`)
    if (status !== 200) throw new InstallError(`  ${JSON.parse(body.toString()).error}`)
    return { url, body }
  }
  const { versions } = JSON.parse((await get(`${source}/index.json`)).body.toString()) as MirrorIndexJson
  const newest = sortByVersion(Object.keys(versions).map(parseVersionOrThrow), (version) => version).at(-1)
  const version = locked?.version ?? newest
  if (version === undefined) throw new InstallError(`  ${source} has no version`)
  const metadata = await get(`${source}/${version}.json`)
  const { archives } = JSON.parse(metadata.body.toString()) as MirrorVersionJson
  const archive = archives[CURRENT_PLATFORM]
  if (archive === undefined) throw new InstallError(`  ${source} ${version} is not there for ${CURRENT_PLATFORM}`)
  const { body } = await get(new URL(archive.url, metadata.url).href)
  const digest = `zh:${createHash('sha256').update(body).digest('hex')}`
  const accepted: readonly string[] = locked?.hashes ?? archive.hashes
  if (!accepted.includes(digest)) throw new InstallError(`  its digest is ${digest}, which nobody stated`)
  transcript.push(`  its digest is the stated ${digest}`)
  const file = join(directory, PROVIDER_INSTALL_DIR, source, version, CURRENT_PLATFORM, 'archive.zip')
  await mkdir(dirname(file), { recursive: true })
  await writeFile(file, body)
  return { version, hashes: [digest] }
}

async function readLock(directory: string): Promise<Record<string, Locked | undefined>> {
  const text = await readFile(join(directory, LOCK_FILE), 'utf8').catch(() => '')
  const blocks = [...text.matchAll(/provider "([^"]+)" \{\n {2}version = "([^"]+)"\n {2}hashes = \["([^"]+)"\]/g)]
  return Object.fromEntries(
    blocks.map(([, source = '', version = '', hash = '']) => [source, { version, hashes: [hash] }]),
  )
}

function formatLock(chosen: Readonly<Record<string, Locked>>): string {
  const blocks = Object.entries(chosen).map(
    ([source, { version, hashes }]) =>
      `provider "${source}" {\n  version = "${version}"\n  hashes = ["${hashes.join('", "')}"]\n}\n`,
  )
  return blocks.join('\n')
}
