import { hash } from 'node:crypto'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { unzipSync } from 'fflate'
import { extract } from 'tar-stream'
import type { MirrorIndexJson, MirrorVersionJson } from '../src/terraform/protocol/network-mirror.ts'
import { parseVersionOrThrow, sortByVersion } from '../src/terraform/protocol/versions/version.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'
import type { DemoClient } from './client.ts'
import type { DemoMirror, MirrorResponse } from './mirror.ts'
import type { PublishedItem } from './origin-process.ts'

/**
 * Replaces the CLI if none is installed. It follows the same CLI configuration, installs the newest version of each
 * item, and checks the archive's digest. It checks no signatures and writes no lock file.
 */
export function createProtocolClient(demoPath: string): DemoClient {
  return {
    program: 'the demo',
    name: 'the demo itself (neither terraform nor tofu is on the path)',
    command: () => [],
    async install({ project, server, cliConfigFile }) {
      const cliConfig = await readFile(join(demoPath, cliConfigFile), 'utf8')
      const transcript: string[] = []
      try {
        for (const item of project.items) {
          const archive = await locateArchive(server, cliConfig, item)
          const files = await downloadFiles(server, item, archive)
          await writeFiles(project.installPath({ ...item, version: archive.version }), files)
          transcript.push(`Installed ${item.source} ${archive.version} (verified checksum)`)
        }
        return { ok: true, transcript }
      } catch (error) {
        if (!(error instanceof InstallError)) throw error
        return { ok: false, transcript: [...transcript, `Error: ${error.message}`] }
      }
    },
  }
}

/** The server rejected a request, or its response was not usable. */
class InstallError extends Error {}

interface ArchiveLocation {
  readonly version: string
  readonly url: URL
  /** The digest that the server lists for the archive. */
  readonly sha256: string | undefined
}

type Files = Readonly<Record<string, Uint8Array>>

/** Uses the protocol that the CLI configuration selects for the item. */
function locateArchive(server: DemoMirror, cliConfig: string, item: PublishedItem): Promise<ArchiveLocation> {
  const findUrl = (key: string): string => {
    const [, url] = new RegExp(`^ *${key} += "(.*)"$`, 'm').exec(cliConfig) ?? []
    if (url === undefined) throw new InstallError(`the CLI configuration has no ${key}`)
    return url
  }
  if (item.kind === 'module') return locateModule(server, findUrl('"modules.v1"') + item.name)
  if (cliConfig.includes('network_mirror {')) return locateInNetworkMirror(server, findUrl('url') + item.source)
  return locateInRegistry(server, findUrl('"providers.v1"') + item.name)
}

async function locateInNetworkMirror(server: DemoMirror, base: string): Promise<ArchiveLocation> {
  const { versions } = await getJson<MirrorIndexJson>(server, `${base}/index.json`)
  const version = chooseNewest(Object.keys(versions))
  const metadataUrl = `${base}/${version}.json`
  const archive = (await getJson<MirrorVersionJson>(server, metadataUrl)).archives[CURRENT_PLATFORM]
  if (archive === undefined) throw new InstallError(`${metadataUrl} lists no archive for ${CURRENT_PLATFORM}`)
  const sha256 = archive.hashes.find((each) => each.startsWith('zh:'))?.replace('zh:', '')
  return { version, url: new URL(archive.url, metadataUrl), sha256 }
}

async function locateInRegistry(server: DemoMirror, base: string): Promise<ArchiveLocation> {
  const { versions } = await getJson<{ versions: { version: string }[] }>(server, `${base}/versions`)
  const version = chooseNewest(versions.map((each) => each.version))
  const metadataUrl = `${base}/${version}/download/${CURRENT_PLATFORM.replace('_', '/')}`
  const metadata = await getJson<{ download_url: string; shasum: string }>(server, metadataUrl)
  return { version, url: new URL(metadata.download_url, metadataUrl), sha256: metadata.shasum }
}

async function locateModule(server: DemoMirror, base: string): Promise<ArchiveLocation> {
  const { modules } = await getJson<{ modules: { versions: { version: string }[] }[] }>(server, `${base}/versions`)
  const version = chooseNewest(modules.flatMap(({ versions }) => versions.map((each) => each.version)))
  const metadataUrl = `${base}/${version}/download`
  const { headers } = await get(server, metadataUrl)
  const url = new URL(String(headers['x-terraform-get']), metadataUrl)
  const sha256 = url.searchParams.get('checksum')?.replace('sha256:', '')
  url.searchParams.delete('checksum')
  return { version, url, sha256 }
}

function chooseNewest(versions: readonly string[]): string {
  const newest = sortByVersion(versions.map(parseVersionOrThrow), (version) => version).at(-1)
  if (newest === undefined) throw new InstallError('the server lists no version')
  return newest
}

async function downloadFiles(server: DemoMirror, { kind }: PublishedItem, archive: ArchiveLocation): Promise<Files> {
  const { body } = await get(server, archive.url.href)
  if (hash('sha256', body) !== archive.sha256) throw new InstallError(`${archive.url.pathname} has a wrong checksum`)
  return kind === 'module' ? unpackTarball(body) : unzipSync(body)
}

async function unpackTarball(archive: Buffer): Promise<Files> {
  const entries = extract()
  entries.end(gunzipSync(archive))
  const files: Record<string, Buffer> = {}
  for await (const entry of entries) {
    const content = await buffer(entry)
    if (entry.header.type === 'file') files[entry.header.name] = content
  }
  return files
}

async function writeFiles(directory: string, files: Files): Promise<void> {
  for (const [name, content] of Object.entries(files)) {
    const path = join(directory, name)
    await mkdir(dirname(path), { recursive: true })
    await writeFile(path, content)
  }
}

async function getJson<T>(server: DemoMirror, url: string): Promise<T> {
  return JSON.parse((await get(server, url)).body.toString()) as T
}

async function get(server: DemoMirror, url: string): Promise<MirrorResponse> {
  const response = await server.get(url)
  if (response.status >= 300) throw new InstallError(`HTTP ${response.status} for ${basename(url)}`)
  return response
}
