import { hash } from 'node:crypto'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { zipSync } from 'fflate'
import { onTestFinished } from 'vitest'
import { readTarEntries } from '../../../src/base/files/tar.ts'
import { readAdminToken } from '../../fixtures/admin-client.ts'
import {
  type InProcessTestMirror,
  startMirror,
  type TestMirror,
  type TestMirrorOptions,
} from '../../fixtures/mirror-fixture.ts'
import type { OriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { runCommand } from '../../fixtures/run-command.ts'

export const IN_HOUSE_HOST = 'tf.acme.example'
export const IN_HOUSE_PROVIDER = `${IN_HOUSE_HOST}/team/tool`
export const IN_HOUSE_MODULE = `${IN_HOUSE_HOST}/team/network/aws`
export const IN_HOUSE_PLATFORMS = ['darwin_arm64', 'linux_amd64', 'linux_arm64']
export const NO_UPSTREAM_ORIGIN = { hosts: [], address: '', caPem: '' }

export type FileContentsByPath = Record<string, string | Uint8Array>

/** A zip whose files are executable. Equal files give equal bytes. */
export function buildExecutableZip(files: FileContentsByPath): Buffer {
  const entries = Object.entries(files).map(([name, content]) => [name, Buffer.from(content)])
  return Buffer.from(
    zipSync(Object.fromEntries(entries), { level: 0, os: 3, attrs: 0o100755 << 16, mtime: '2020-01-01' }),
  )
}

export interface ReleaseFilesOptions {
  readonly type?: string
  readonly platforms?: readonly string[]
  readonly program?: string | Uint8Array
  /** Adds SHA256SUMS, which also lists a manifest; with a key, its signature too. */
  readonly sums?: OriginSigningKey | true
}

/** The files of a provider release, by name. */
export async function buildReleaseFiles(
  version: string,
  options: ReleaseFilesOptions = {},
): Promise<FileContentsByPath> {
  const { type = 'tool', platforms = IN_HOUSE_PLATFORMS, program, sums } = options
  const name = `terraform-provider-${type}_${version}`
  const files: FileContentsByPath = {}
  for (const platform of platforms) {
    files[`${name}_${platform}.zip`] = buildExecutableZip({
      [`terraform-provider-${type}_v${version}`]: program ?? platform,
    })
  }
  if (sums === undefined) return files
  const listed = Object.entries({ ...files, [`${name}_manifest.json`]: '{}' })
  const lines = Buffer.from(listed.map(([file, content]) => `${hash('sha256', content)}  ${file}\n`).join(''))
  files[`${name}_SHA256SUMS`] = lines
  if (sums !== true) files[`${name}_SHA256SUMS.sig`] = await sums.sign(lines)
  return files
}

/** Writes files below a directory, and returns the directory. */
export async function writeFileTree(directory: string, files: FileContentsByPath): Promise<string> {
  await mkdir(directory, { recursive: true })
  for (const [name, content] of Object.entries(files)) {
    await mkdir(dirname(join(directory, name)), { recursive: true })
    await writeFile(join(directory, name), content)
  }
  return directory
}

/** A directory with these files, until the test ends. */
export async function tempDirectoryWithFiles(files: FileContentsByPath = {}): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'in-house-'))
  onTestFinished(() => rm(directory, { recursive: true, force: true }))
  return await writeFileTree(directory, files)
}

/** The options of a sealed mirror whose only source is `filesystem`. */
export function inHouseMirrorOptions(
  filesystem: string,
  origin: object = {},
  config: object = {},
): TestMirrorOptions<typeof NO_UPSTREAM_ORIGIN> {
  return {
    origin: NO_UPSTREAM_ORIGIN,
    config: { mode: 'sealed', origins: { [IN_HOUSE_HOST]: { filesystem, ...origin } }, ...config },
  }
}

export function startInHouseMirror(...options: Parameters<typeof inHouseMirrorOptions>): Promise<InProcessTestMirror> {
  return startMirror(inHouseMirrorOptions(...options))
}

/** Returns the origin setting `keys`, with the file's path. */
export async function writePublisherKeyFile({ asciiArmor }: OriginSigningKey): Promise<{ keys: string }> {
  return { keys: join(await tempDirectoryWithFiles({ 'release.asc': asciiArmor }), 'release.asc') }
}

/** The arguments of `terramirror publish` for this mirror. */
export async function buildPublishArguments(
  mirror: TestMirror,
  args: readonly string[],
  token?: string,
): Promise<string[]> {
  const ca = mirror.caPem === '' ? [] : ['--ca-file', join(mirror.dataDir, 'trust', 'ca.pem')]
  return [
    'publish',
    ...args,
    '-q',
    '--server',
    mirror.adminUrl,
    '--token',
    token ?? (await readAdminToken(mirror)),
    ...ca,
  ]
}

/** Runs an operator's command against this mirror. Returns the exit code, a space, and all output. */
export async function captureCommandOutput(mirror: TestMirror, ...args: string[]): Promise<string> {
  const ca = mirror.caPem === '' ? [] : ['--ca-file', join(mirror.dataDir, 'trust', 'ca.pem')]
  const connection = ['--server', mirror.adminUrl, '--token', await readAdminToken(mirror), ...ca]
  const { code, stdout, stderr } = await runCommand([...args, ...connection])
  return `${code} ${stdout}${stderr}`
}

export async function fetchProviderVersions(mirror: TestMirror, address = IN_HOUSE_PROVIDER): Promise<string[]> {
  return Object.keys((await mirror.index(address)).json().versions ?? {})
}

export async function fetchModuleVersions(mirror: TestMirror, address = IN_HOUSE_MODULE): Promise<string[]> {
  const { modules } = (await mirror.request(`/v1/modules/${address}/versions`)).json()
  return modules?.[0].versions.map(({ version }: { version: string }) => version) ?? []
}

/** The files that a client gets, with their text. */
export async function downloadModuleFiles(mirror: TestMirror, version: string): Promise<Record<string, string>> {
  const path = `/v1/modules/${IN_HOUSE_MODULE}/${version}/download`
  const { headers, body } = await mirror.request(path)
  const location = headers['x-terraform-get']
  if (typeof location !== 'string') throw new Error(body.toString())
  const archive = await mirror.request(new URL(location, `https://localhost${path}`).pathname)
  const tar = (async function* () {
    yield gunzipSync(archive.body)
  })()
  const files: Record<string, string> = {}
  for await (const { name, content } of readTarEntries(tar, () => new Error('not a tar'))) {
    files[name] = await text({ [Symbol.asyncIterator]: () => content })
  }
  return files
}
