import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { gunzipSync } from 'node:zlib'
import { sharedData } from '../../shared-data.ts'

/**
 * The sample of registry.opentofu.org's data set in `vectors/opentofu-registry`. This file must not import vitest,
 * because a worker uses it too.
 */

const root = sharedData('vectors/opentofu-registry/')

/** One zip of a version. `h1` and `size` are there in the format of 2026 only. */
export interface DataSetPlatformArchive {
  readonly os: string
  readonly arch: string
  readonly filename: string
  readonly download_url: string
  readonly shasum: string
  readonly h1?: string
  readonly size?: number
}

export interface DataSetProviderVersion {
  readonly version: string
  readonly protocols: readonly string[]
  readonly shasums_url: string
  readonly shasums_signature_url: string
  readonly targets: readonly DataSetPlatformArchive[]
}

export interface DataSetProviderFile {
  readonly versions: readonly DataSetProviderVersion[]
  readonly warnings?: readonly string[]
}

/** A line of the manifest, with the contents of its file. */
export interface DataSetProvider {
  readonly group: string
  /** `NAMESPACE/TYPE`. Undefined if the registry's generator would not find the file. */
  readonly name: string | undefined
  readonly file: string
  readonly data: DataSetProviderFile
}

interface ManifestLine {
  readonly group: string
  readonly file: string
}

/** The path at which the generator finds a provider: exactly a letter, the namespace and the type. */
const PROVIDER_PATH = /^providers\/\w\/([^/]+)\/([^/]+?)\.json(?:\.gz)?$/i

/** Every provider of the sample, with the popular ones last. */
export function readDataSetProviders(): DataSetProvider[] {
  const lines = readManifest()
  const odd = lines.filter(({ group }) => group !== 'popular')
  const popular = lines.filter(({ group }) => group === 'popular')
  return [...odd, ...popular].map(({ group, file }) => ({
    group,
    file,
    name: findName(file),
    data: readDataSetProviderFile(file),
  }))
}

/** The data of one provider, `NAMESPACE/TYPE`. */
export function readDataSetProvider(name: string): DataSetProviderFile {
  const line = readManifest().find(({ file }) => findName(file) === name)
  if (line === undefined) throw new Error(`${name} is not in the slice`)
  return readDataSetProviderFile(line.file)
}

function readManifest(): ManifestLine[] {
  return JSON.parse(readDataSetFile('MANIFEST.json'))
}

function findName(file: string): string | undefined {
  const [, namespace, type] = PROVIDER_PATH.exec(file) ?? []
  return namespace === undefined ? undefined : `${namespace}/${type}`
}

/** Also reads files outside the manifest, such as `providers-2026-format/hashicorp-waypoint.json`. */
export function readDataSetProviderFile(file: string): DataSetProviderFile {
  return JSON.parse(readDataSetFile(file))
}

/**
 * The armored keys of the namespace, then those of the provider, each sorted by file name. Providers under `hashicorp`
 * were built and signed by `opentofu`.
 */
export function readDataSetSigningKeys(name: string): string[] {
  const [written = '', type = ''] = name.split('/')
  const namespace = written === 'hashicorp' ? 'opentofu' : written
  const directory = `keys/${namespace[0]}/${namespace}/`
  return [directory, `${directory}${type}/`].flatMap((keyDirectory) =>
    filesIn(keyDirectory)
      .filter((file) => file.endsWith('.asc'))
      .sort()
      .map((file) => readDataSetFile(`${keyDirectory}${file}`)),
  )
}

/** Returns text, and decompresses a `.gz` file. */
export function readDataSetFile(path: string): string {
  const bytes = readFileSync(new URL(path, root))
  return (path.endsWith('.gz') ? gunzipSync(bytes) : bytes).toString('utf8')
}

/** All files below a directory, as paths from the root of the sample. Empty if the sample is missing. */
export function listDataSetFiles(directory: string): string[] {
  if (!existsSync(root)) return []
  return readdirSync(new URL(directory, root), { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(fileURLToPath(root), join(entry.parentPath, entry.name)))
    .sort()
}

function filesIn(directory: string): string[] {
  try {
    return readdirSync(new URL(directory, root))
  } catch {
    return []
  }
}
