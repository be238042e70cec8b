import { createWriteStream } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import type { PublishResult } from '../../admin-api/publish.ts'
import { SerialByKey } from '../../base/concurrency/serial-by-key.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { storageError } from '../../base/files/storage-error.ts'
import { packTar, type TarFile, unpackTar } from '../../base/files/tar.ts'
import { checkModule } from '../../terraform/hcl/module-check.ts'
import { formatItemAddress, type ItemScope, type ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { ModuleAddress } from '../../terraform/protocol/module-address.ts'
import { formatPlatform } from '../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { listedFiles, PACKAGE_NAME, parseReleaseFile } from '../../terraform/protocol/release-files.ts'
import { checkPlatforms } from '../../terraform/protocol/release-platforms.ts'
import { comparePrecedence, type Version } from '../../terraform/protocol/versions/version.ts'
import type { ModuleTree } from '../upstream/module-upstream.ts'
import { Directory } from './directory.ts'
import { type ModuleParts, openModuleArchive } from './module-trees.ts'
import { readProviderReleases } from './provider-files.ts'
import { checkModuleTree, checkProviderRelease, findSignatureFault, type ReleaseRules } from './release-check.ts'
import {
  type FileProblem,
  formatProblem,
  type ModuleRelease,
  type ProviderRelease,
  type ReleaseSource,
  type ReleaseStore,
} from './releases.ts'

const MAX_FILES = 100
/** All packages of a release together may be this many times as large as `archives.maxArchiveSize`. */
const MAX_RELEASE_ARCHIVES = 4

/** Identifies a version's content: the SHA-256 of each package by platform, or the digest of a module's files. */
export type Digests = ReadonlyMap<string, string>

export interface PublisherParts extends ModuleParts, ReleaseRules {
  readonly store: ReleaseStore
  /** In a fleet, the part of `store` that all replicas have. */
  readonly bucket: ReleaseSource | undefined
}

/** One request to publish. */
export interface Upload {
  readonly item: ItemScope
  /** For a provider, a tar of its release files. For a module, a tar or zip of its directory. */
  readonly body: AsyncIterable<Uint8Array>
  /** Publishes a release that looks broken, with warnings. */
  readonly force: boolean
  /**
   * The digests that clients have already installed for a version, even if the origin has lost its files since.
   * @throws MirrorError `VERSION_EXISTS` if it was unpublished
   */
  readonly findInstalled: (item: ItemVersion) => Promise<Digests>
  readonly signal: AbortSignal
}

/** A validated upload. */
interface Candidate {
  readonly item: ItemVersion
  readonly digests: Digests
  /** Undefined if the source does not have the version. */
  findPublished(source: ReleaseSource): Promise<Digests | undefined>
  add(): Promise<boolean>
}

const serialByAddress = new SerialByKey()

/**
 * Validates an upload in a temporary directory, then adds it to the origin in one step.
 * @throws MirrorError `REQUEST_INVALID` with everything that is wrong; `VERSION_EXISTS`, `STORAGE_*`, `BUCKET_*`
 */
export async function publish(upload: Upload, parts: PublisherParts): Promise<PublishResult> {
  const { item } = upload
  await using workspace = await parts.workspaces.create()
  return await workspace.run(() =>
    item.kind === 'provider'
      ? publishProvider(item.address, { ...upload, path: workspace.path }, parts)
      : publishModule(item.address, { ...upload, path: workspace.path }, parts),
  )
}

type Staging = Upload & { readonly path: string }

async function publishProvider(address: ProviderAddress, upload: Staging, parts: PublisherParts) {
  const { store, keys, limits } = parts
  await receiveFiles(upload, limits.downloadBytes)
  const problems: FileProblem[] = []
  const directory = new Directory(upload.path, (problem) => problems.push(problem))
  const files = await directory.list('')
  const releases = await readProviderReleases(files, { directory, type: address.type, needsSignature: !!keys })
  for (const release of releases) problems.push(...(await checkProviderRelease(release, parts)))
  assertAcceptable(problems)
  const [release, ...others] = releases
  if (release === undefined || release.packages.length === 0) throw invalid([`no file is named ${PACKAGE_NAME}`])
  const { version } = release
  if (others.length > 0 || (upload.item.version ?? version) !== version) {
    const found = releases.map((each) => each.version).join(' and ')
    throw invalid([`the files belong to ${found}; upload only the files of ${upload.item.version ?? 'one version'}`])
  }
  const misnamed = checkPlatforms(
    files.map(({ name }) => name),
    listedFiles(release.sums?.toString() ?? ''),
  )
  assertUsableUnlessForced(
    [...misnamed, ...problems.filter(({ level }) => level === 'unusable').map(formatProblem)],
    upload,
  )
  const paths = files.map(({ absolutePath }) => absolutePath)
  const digests = await packageDigests(release)
  const result = await addOnce(upload, parts, {
    item: { kind: 'provider', address, version },
    digests,
    async findPublished(source) {
      const published = findRelease(await source.providers(address), upload, version)
      const fault = published && (await findSignatureFault(published, parts))
      if (fault === undefined) return published && (await packageDigests(published))
      const subject = { address: formatItemAddress(upload.item), version }
      throw versionExists(subject, `the stored copy has no valid signature for the origin's "keys" (${fault})`)
    },
    add: () => store.addProvider(address, release, paths),
  })
  return { ...result, platforms: [...digests.keys()], warnings: [...misnamed, ...problems.map(formatProblem)] }
}

async function publishModule(address: ModuleAddress, upload: Staging, parts: PublisherParts) {
  const { store } = parts
  const { item, body, signal, path } = upload
  const { version } = item
  if (version === undefined) throw invalid(['a module needs a version, such as 1.2.0'])
  await using tree = await openModuleArchive(() => body, parts, signal).catch((error: unknown) => {
    throw isMirrorError(error) && error.is('MODULE_INVALID') ? invalid([`the module: ${error.fields.reason}`]) : error
  })
  assertAcceptable(checkModuleTree('the module', tree))
  const findings = await checkModule(tree.files, { signal })
  const warnings = [...assertUsableUnlessForced(findings.errors, upload), ...findings.warnings, ...tree.changes]
  const archive = join(path, 'module.tar.gz')
  await pipeline(packTar(toTarFiles(tree)), createGzip(), createWriteStream(archive), { signal })
  const result = await addOnce(upload, parts, {
    item: { kind: 'module', address, version },
    digests: moduleDigests(tree),
    async findPublished(source) {
      const published = findRelease(await source.modules(address), upload, version)
      if (!published?.isComplete) return published && new Map()
      await using files = await published.open(signal)
      return moduleDigests(files)
    },
    add: () => store.addModule(address, version, archive),
  })
  return { ...result, platforms: [], warnings }
}

/**
 * Constraints treat `1.2.0`, `1.2.0+2` and `1.2.0.0` as equal, so one could displace another.
 * @throws MirrorError `VERSION_EXISTS`
 */
function findRelease<T extends ProviderRelease | ModuleRelease>(
  releases: readonly T[],
  { item }: Upload,
  version: Version,
) {
  const alike = releases.filter((each) => comparePrecedence(each.version, version) === 0)
  const found = alike.find((each) => each.version === version)
  if (found?.denied) throw found.denied
  if (found !== undefined || alike[0] === undefined) return found
  const subject = { address: formatItemAddress(item), version: alike[0].version }
  throw versionExists(subject, `version constraints cannot distinguish it from ${version}`)
}

/** @throws MirrorError `VERSION_EXISTS` */
function addOnce(
  { findInstalled, signal }: Upload,
  { store, bucket }: PublisherParts,
  { item, digests, findPublished, add }: Candidate,
) {
  const subject = { address: formatItemAddress(item), version: item.version }
  const isContained = (other: Digests): boolean => [...other].every(([name, digest]) => digests.get(name) === digest)
  const isSame = (other: Digests | undefined): boolean => other?.size === digests.size && isContained(other)
  const adding = serialByAddress.run(subject.address.toLowerCase(), async () => {
    let published = await findPublished(store)
    // Other replicas may lack the files in this replica's directory.
    if (bucket !== undefined && isSame(published)) published = await findPublished(bucket)
    if (published === undefined) {
      if (!isContained(await findInstalled(item)))
        throw versionExists(subject, 'clients have installed different files')
      signal.throwIfAborted()
      if (await add()) return { ...subject, outcome: 'published' as const }
      published = await findPublished(store)
    }
    if (isSame(published)) return { ...subject, outcome: 'unchanged' as const }
    throw versionExists(subject, 'it has different files')
  })
  // Otherwise an error about a file of the origin would be reported with the workspace's path.
  return adding.catch((error: NodeJS.ErrnoException) => {
    throw error.path === undefined ? error : storageError('read', error.path, error)
  })
}

/** Extracts a tar into the upload's directory. Only release file names are accepted, so no path can escape it. */
async function receiveFiles({ body, path }: Staging, maxFileBytes: number): Promise<void> {
  const names = new Set<string>()
  let bytes = 0
  const damaged = () => invalid(['body: it is damaged, incomplete, or not a tar file'])
  for await (const { name: written, isFile, isDirectory, size, content } of unpackTar(body, damaged)) {
    if (isDirectory) continue
    const name = written.replace(/^\.\//, '')
    const quoted = JSON.stringify(name.slice(0, 200))
    if (!isFile || parseReleaseFile(name) === undefined) {
      throw invalid([`${quoted} is not a file of a release: ${PACKAGE_NAME}, SHA256SUMS, its .sig or the manifest`])
    }
    if (names.has(name)) throw invalid([`${quoted} is in the upload twice`])
    bytes += size
    if (names.add(name).size > MAX_FILES) throw invalid([`a release has at most ${MAX_FILES} files`])
    if (size > maxFileBytes || bytes > MAX_RELEASE_ARCHIVES * maxFileBytes) {
      throw invalid([`${quoted} makes the release too large; raise archives.maxArchiveSize`])
    }
    await writeFile(join(path, name), { [Symbol.asyncIterator]: () => content })
  }
}

async function packageDigests({ packages }: ProviderRelease): Promise<Digests> {
  const digests = new Map<string, string>()
  for (const { platform, digest } of packages) digests.set(formatPlatform(platform), await digest())
  return digests
}

export function moduleDigests({ revision }: Pick<ModuleTree, 'revision'>): Digests {
  return new Map([['files', revision.kind === 'archive' ? revision.digest : revision.commit]])
}

async function* toTarFiles({ files }: ModuleTree): AsyncGenerator<TarFile> {
  for (const [name, { size, executable, read }] of files) {
    yield { name, size, mode: executable ? 0o755 : 0o644, content: read() }
  }
}

/** A published version can never be completed, so a missing part is an error too. */
function assertAcceptable(problems: readonly FileProblem[]): void {
  const errors = problems.filter(({ level }) => level === 'rejected' || level === 'partial')
  if (errors.length > 0) throw invalid(errors.map(formatProblem))
}

/** Returns the errors if `force` overrides them. */
function assertUsableUnlessForced(errors: readonly string[], { force }: Upload): readonly string[] {
  if (errors.length > 0 && !force) throw invalid([...errors, 'If you are sure, pass --force (in the API, force=true).'])
  return errors
}

function invalid(problems: readonly string[]): MirrorError {
  return new MirrorError('REQUEST_INVALID', `nothing was published: ${problems.join(' ')}`, { problems })
}

function versionExists(subject: { address: string; version: Version }, reason: string): MirrorError {
  const message = `${subject.address} ${subject.version} already exists, and ${reason}; publish a new version instead`
  return new MirrorError('VERSION_EXISTS', message, subject)
}
