import { createWriteStream } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import type { PublishResult } from '../../admin-api/publish.ts'
import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import { hasErrorCode, MirrorError } from '../../base/errors.ts'
import { toStorageError } from '../../base/files/storage-error.ts'
import { packTar, readTarEntries, type TarInputFile } from '../../base/files/tar.ts'
import { decodeText } from '../../base/files/text-file.ts'
import { listFirst } from '../../base/list-first.ts'
import { listDivertedCallErrors } from '../../terraform/hcl/linked-calls.ts'
import { validateModuleCode } from '../../terraform/hcl/module-check.ts'
import { mayHoldSecrets } from '../../terraform/module-archive/local-secrets.ts'
import { formatItemAddress, type ItemSelector, type ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { ModuleAddress } from '../../terraform/protocol/module-address.ts'
import { formatPlatform } from '../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import {
  listFilesInChecksums,
  PROVIDER_ZIP_NAME_TEMPLATE,
  parseReleaseFileName,
} from '../../terraform/protocol/release-files.ts'
import { findReleasePlatformProblems } from '../../terraform/protocol/release-platforms.ts'
import { compareVersionPrecedence, type Version } from '../../terraform/protocol/versions/version.ts'
import type { ModuleFileTree } from '../upstream/module-upstream.ts'
import { InHouseDirectory } from './in-house-directory.ts'
import {
  type CleanedInHouseModuleTree,
  type InHouseModuleUnpackingParts,
  openInHouseModuleArchive,
  UPLOAD_CUT_OFF,
} from './module-trees.ts'
import { parseChecksumsForVersion, readInHouseProviderReleases } from './provider-files.ts'
import {
  findBrokenModuleSymlinks,
  findInHouseReleaseProblems,
  findInHouseSignatureProblem,
  type InHouseSignatureRules,
} from './release-check.ts'
import {
  formatInHouseFileProblem,
  type InHouseFileProblem,
  type InHouseModuleRelease,
  type InHouseProviderRelease,
  type InHouseReleaseSource,
  type InHouseReleaseStore,
} from './releases.ts'

const MAX_FILES = 100
const MAX_NAMED = 20
/** All packages of a release together may be this many times as large as `archives.maxArchiveSize`. */
const MAX_RELEASE_ARCHIVES = 4

/** Identifies a version's content: the SHA-256 of each package by platform, or the digest of a module's files. */
export type InHouseVersionDigests = ReadonlyMap<string, string>

export interface PublisherParts extends InHouseModuleUnpackingParts, InHouseSignatureRules {
  readonly store: InHouseReleaseStore
  /** In a fleet, the part of `store` that all replicas have. */
  readonly bucket: InHouseReleaseSource | undefined
}

/** One request to publish. */
export interface PublishUpload {
  readonly item: ItemSelector
  /** For a provider, a tar of its release files. For a module, a tar or zip of its directory. */
  readonly body: AsyncIterable<Uint8Array>
  /** True if the request declared the length of `body`. */
  readonly hasLength?: boolean | undefined
  /** True if the sender has chosen a module's files, so that any local settings among them are intended. */
  readonly areFilesChosen?: boolean | undefined
  /** Publishes a release that looks broken, with warnings. */
  readonly force: boolean
  /**
   * The digests that clients have already installed for a version, even if the origin has lost its files since.
   * @throws MirrorError `VERSION_EXISTS` if it was unpublished
   */
  readonly findInstalled: (item: ItemVersion) => Promise<InHouseVersionDigests>
  readonly signal: AbortSignal
}

/** A validated upload. */
interface Candidate {
  readonly item: ItemVersion
  readonly digests: InHouseVersionDigests
  /** Undefined if the source does not have the version. */
  findPublished(source: InHouseReleaseSource): Promise<InHouseVersionDigests | undefined>
  add(): Promise<boolean>
}

const serialByAddress = new KeyedMutex()

/**
 * Validates an upload in a temporary directory, then adds it to the origin in one step.
 * @throws MirrorError `REQUEST_INVALID` with everything that is wrong; `VERSION_EXISTS`, `STORAGE_*`, `BUCKET_*`
 */
export async function validateAndPublish(upload: PublishUpload, parts: PublisherParts): Promise<PublishResult> {
  const { item } = upload
  await using workspace = await parts.workspaces.create()
  return await workspace.run(() =>
    item.kind === 'provider'
      ? publishProvider(item.address, { ...upload, path: workspace.path }, parts)
      : publishModule(item.address, { ...upload, path: workspace.path }, parts),
  )
}

type Staging = PublishUpload & { readonly path: string }

async function publishProvider(address: ProviderAddress, upload: Staging, parts: PublisherParts) {
  const { store, keys, limits } = parts
  const { names, hasEndMarker } = await receiveFiles(upload, limits.downloadBytes)
  const problems: InHouseFileProblem[] = []
  const directory = new InHouseDirectory(upload.path, (problem) => problems.push(problem))
  const files = await directory.list('')
  const releases = await readInHouseProviderReleases(files, { directory, type: address.type, needsSignature: !!keys })
  for (const release of releases) problems.push(...(await findInHouseReleaseProblems(release, parts)))
  assertAcceptable(problems)
  const [release, ...others] = releases
  if (release === undefined || release.packages.length === 0)
    throw invalid([`no file is named ${PROVIDER_ZIP_NAME_TEMPLATE}`])
  const { version } = release
  if (others.length > 0 || (upload.item.version ?? version) !== version) {
    const found = releases.map((each) => each.version).join(' and ')
    throw invalid([`the files belong to ${found}; upload only the files of ${upload.item.version ?? 'one version'}`])
  }
  const misnamed = findReleasePlatformProblems(
    files.map(({ name }) => name),
    listFilesInChecksums(release.sums ? decodeText(release.sums) : ''),
  )
  assertUsableUnlessForced(
    [...misnamed, ...problems.filter(({ level }) => level === 'unusable').map(formatInHouseFileProblem)],
    upload,
  )
  const paths = files.map(({ absolutePath }) => absolutePath)
  const digests = await packageDigests(release)
  const result = await addOnce(upload, parts, {
    item: { kind: 'provider', address, version },
    digests,
    async findPublished(source) {
      const published = findRelease(await source.providers(address), upload, version)
      const fault = published && (await findInHouseSignatureProblem(published, parts))
      if (fault === undefined) return published && (await packageDigests(published))
      const subject = { address: formatItemAddress(upload.item), version }
      throw versionExists(subject, `the stored copy has no valid signature for the origin's "keys" (${fault})`)
    },
    async add() {
      // Checked last, because an upload that equals the published version is whole too.
      const listed = release.sums && parseChecksumsForVersion(release.sums, version)
      const hasAllListed = listed && [...listed.keys()].every((name) => names.has(name))
      if (!upload.hasLength && !hasEndMarker && !hasAllListed) throw invalid([`body: ${UPLOAD_CUT_OFF}`])
      return await store.addProvider(address, release, paths)
    },
  })
  return {
    ...result,
    platforms: [...digests.keys()],
    warnings: [...misnamed, ...problems.map(formatInHouseFileProblem)],
  }
}

async function publishModule(address: ModuleAddress, upload: Staging, parts: PublisherParts) {
  const { store } = parts
  const { item, body, signal, path } = upload
  const { version } = item
  if (version === undefined) throw invalid(['a module needs a version, such as 1.2.0'])
  const opening = openInHouseModuleArchive(() => body, parts, signal, { mayBeCutOff: !upload.hasLength })
  await using tree = await opening.catch((error: unknown) => {
    throw hasErrorCode(error, 'MODULE_INVALID') ? invalid([`the module: ${error.fields.reason}`]) : error
  })
  assertAcceptable(findBrokenModuleSymlinks('the module', tree))
  const findings = await validateModuleCode(tree.files, { signal })
  const secrets = upload.areFilesChosen ? [] : describeLocalSecrets(tree)
  const diverted = await listDivertedCallErrors(tree, signal)
  const overridden = assertUsableUnlessForced([...secrets, ...diverted, ...findings.errors], upload)
  const warnings = [...overridden, ...findings.warnings, ...tree.changes]
  const archive = join(path, 'module.tar.gz')
  await pipeline(packTar(toTarFiles(tree)), createGzip(), createWriteStream(archive), { signal })
  const result = await addOnce(upload, parts, {
    item: { kind: 'module', address, version },
    digests: getInHouseModuleContentDigests(tree),
    async findPublished(source) {
      const published = findRelease(await source.modules(address), upload, version)
      if (!published?.isComplete) return published && new Map()
      await using files = await published.open(signal)
      return getInHouseModuleContentDigests(files)
    },
    add: () => store.addModule(address, version, archive),
  })
  return { ...result, platforms: [], warnings }
}

/** Leaving the files out instead could break a module that reads one, and a version can never be completed. */
function describeLocalSecrets({ files, linksToState }: CleanedInHouseModuleTree): string[] {
  const paths = [...files.keys()].filter((path) => mayHoldSecrets(path) || linksToState.has(path))
  if (paths.length === 0) return []
  const names = listFirst(paths, MAX_NAMED)
  return [`These files may hold secrets or local settings, so they should be left out of the upload: ${names}.`]
}

/**
 * Constraints treat `1.2.0`, `1.2.0+2` and `1.2.0.0` as equal, so one could displace another.
 * @throws MirrorError `VERSION_EXISTS`
 */
function findRelease<T extends InHouseProviderRelease | InHouseModuleRelease>(
  releases: readonly T[],
  { item }: PublishUpload,
  version: Version,
) {
  const alike = releases.filter((each) => compareVersionPrecedence(each.version, version) === 0)
  const found = alike.find((each) => each.version === version)
  if (found?.denied) throw found.denied
  if (found !== undefined || alike[0] === undefined) return found
  const subject = { address: formatItemAddress(item), version: alike[0].version }
  throw versionExists(subject, `version constraints cannot distinguish it from ${version}`)
}

/** @throws MirrorError `VERSION_EXISTS` */
function addOnce(
  { findInstalled, signal }: PublishUpload,
  { store, bucket }: PublisherParts,
  { item, digests, findPublished, add }: Candidate,
) {
  const subject = { address: formatItemAddress(item), version: item.version }
  const isContained = (other: InHouseVersionDigests): boolean =>
    [...other].every(([name, digest]) => digests.get(name) === digest)
  const isSame = (other: InHouseVersionDigests | undefined): boolean =>
    other?.size === digests.size && isContained(other)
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
    throw error.path === undefined ? error : toStorageError('read', error.path, error)
  })
}

/** Extracts a tar into the upload's directory. Only release file names are accepted, so no path can escape it. */
async function receiveFiles({ body, path }: Staging, maxFileBytes: number) {
  const names = new Set<string>()
  let bytes = 0
  let hasEndMarker = false
  const damaged = () => invalid(['body: it is damaged, incomplete, or not a tar file'])
  const entries = readTarEntries(body, damaged, () => (hasEndMarker = true))
  for await (const { name: written, isFile, isDirectory, size, content } of entries) {
    if (isDirectory) continue
    const name = written.replace(/^\.\//, '')
    const quoted = JSON.stringify(name.slice(0, 200))
    if (!isFile || parseReleaseFileName(name) === undefined) {
      throw invalid([
        `${quoted} is not a file of a release: ${PROVIDER_ZIP_NAME_TEMPLATE}, SHA256SUMS, its .sig or the manifest`,
      ])
    }
    if (names.has(name)) throw invalid([`${quoted} is in the upload twice`])
    bytes += size
    if (names.add(name).size > MAX_FILES) throw invalid([`a release has at most ${MAX_FILES} files`])
    if (size > maxFileBytes || bytes > MAX_RELEASE_ARCHIVES * maxFileBytes) {
      throw invalid([`${quoted} makes the release too large; raise archives.maxArchiveSize`])
    }
    await writeFile(join(path, name), { [Symbol.asyncIterator]: () => content })
  }
  return { names, hasEndMarker }
}

async function packageDigests({ packages }: InHouseProviderRelease): Promise<InHouseVersionDigests> {
  const digests = new Map<string, string>()
  for (const { platform, digest } of packages) digests.set(formatPlatform(platform), await digest())
  return digests
}

export function getInHouseModuleContentDigests({ revision }: Pick<ModuleFileTree, 'revision'>): InHouseVersionDigests {
  return new Map([['files', revision.kind === 'archive' ? revision.digest : revision.commit]])
}

async function* toTarFiles({ files }: ModuleFileTree): AsyncGenerator<TarInputFile> {
  for (const [name, { size, executable, read }] of files) {
    yield { name, size, mode: executable ? 0o755 : 0o644, content: read() }
  }
}

/** A published version can never be completed, so a missing part is an error too. */
function assertAcceptable(problems: readonly InHouseFileProblem[]): void {
  const errors = problems.filter(({ level }) => level === 'rejected' || level === 'partial')
  if (errors.length > 0) throw invalid(errors.map(formatInHouseFileProblem))
}

/** Returns the errors if `force` overrides them. */
function assertUsableUnlessForced(errors: readonly string[], { force }: PublishUpload): readonly string[] {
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
