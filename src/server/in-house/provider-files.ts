import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { posix } from 'node:path'
import { crc32 } from 'node:zlib'
import { z } from 'zod'
import { hasErrorCode } from '../../base/errors.ts'
import { readFirstChunk } from '../../base/files/first-chunk.ts'
import { decodeText } from '../../base/files/text-file.ts'
import { ZipReader } from '../../base/files/zip.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import { computeStreamSha256 } from '../../terraform/protocol/package-hash.ts'
import { formatPlatform, type Platform } from '../../terraform/protocol/platform.ts'
import {
  type ParsedReleaseFileName,
  PROVIDER_ZIP_NAME_TEMPLATE,
  parseReleaseFileName,
} from '../../terraform/protocol/release-files.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import { findZipSafetyProblem } from '../../terraform/verify/package-safety.ts'
import { parseSha256Sums } from '../../terraform/verify/sha256sums.ts'
import { type InHouseDirectory, type InHouseDirectoryEntry, memoizeFileInspection } from './in-house-directory.ts'
import type { InHouseFileProblem, InHouseProviderPackage, InHouseProviderRelease } from './releases.ts'

/** The limit for SHA256SUMS, a signature or a manifest. */
const MAX_METADATA_BYTES = 1_000_000
/** The public registry's default without a manifest. Clients negotiate the real version when they start a provider. */
const DEFAULT_PROTOCOLS = ['5.0']
/** `VERSION/OS_ARCH/terraform-provider-…`, as in a plugin cache. */
const UNPACKED = /\/\d[^/]*\/[a-z0-9]+_[a-z0-9]+\/terraform-provider-[^/]+$/
const ELF_MACHINES: Record<string, number> = { amd64: 0x3e, arm64: 0xb7 }

const ManifestSchema = z.object({
  metadata: z.object({ protocol_versions: z.array(z.string().regex(/^\d+(\.\d+)?$/)).min(1) }),
})

export interface InHouseProviderReadOptions {
  readonly directory: InHouseDirectory
  readonly type: string
  /** True if the origin has `keys`. A release is then incomplete without SHA256SUMS and a signature. */
  readonly needsSignature: boolean
}

type NamedFile = InHouseDirectoryEntry & ParsedReleaseFileName

/** Groups the files of one provider into releases. Reports every file that cannot be served. */
export async function readInHouseProviderReleases(
  entries: readonly InHouseDirectoryEntry[],
  options: InHouseProviderReadOptions,
): Promise<InHouseProviderRelease[]> {
  const files = entries.flatMap((entry) => identifyFile(entry, options) ?? [])
  const unversioned = files.filter(({ release }) => release === undefined)
  const releases: InHouseProviderRelease[] = []
  for (const [version, all] of Map.groupBy(files, ({ release }) => release?.version)) {
    if (version === undefined) continue
    const own = withOneSpelling(version, all, options)
    const directories = new Set(own.map(({ path }) => posix.dirname(path)))
    const beside = unversioned.filter(({ path }) => directories.has(posix.dirname(path)))
    releases.push(await readRelease(version, [...own, ...beside], options))
  }
  return releases
}

/**
 * The lines of a SHA256SUMS that belong to one version.
 * @throws MirrorError `CHECKSUMS_INVALID`
 */
export function parseChecksumsForVersion(sums: Buffer, version: Version): Map<string, Sha256> {
  return new Map(
    [...parseSha256Sums(sums).entries].filter(([name]) => parseReleaseFileName(name)?.release?.version === version),
  )
}

/** Undefined for other files, of which GoReleaser and `providers mirror` leave many. */
function identifyFile(
  entry: InHouseDirectoryEntry,
  { directory: { report }, type }: InHouseProviderReadOptions,
): NamedFile | undefined {
  const { path, name } = entry
  const file = parseReleaseFileName(name)
  if (file !== undefined && (file.release?.type ?? type) === type) return { ...entry, ...file }
  if (file !== undefined) {
    const text = `belongs to the provider ${file.release?.type}, not to ${type}`
    report({ path, level: 'rejected', text, remedy: 'Use the address or directory that ends in its type.' })
  } else if (/\.(?:zip|tar\.gz|tgz)$/i.test(name) || UNPACKED.test(path)) {
    const remedy = `Pack the provider as ${PROVIDER_ZIP_NAME_TEMPLATE}.`
    report({ path, level: 'rejected', text: 'does not have the name of a provider package', remedy })
  }
  return undefined
}

/** The canonical spelling wins: `1.2.0` over `v1.2.0`. */
function withOneSpelling(version: Version, files: NamedFile[], { directory }: InHouseProviderReadOptions): NamedFile[] {
  const packages = files.filter(({ role }) => role === 'package')
  const spellings = packages.map(({ release }) => release?.spelling)
  const spelling = spellings.includes(version) ? version : spellings[0]
  const isChosen = ({ release }: NamedFile): boolean =>
    release?.spelling === spelling || !spellings.includes(release?.spelling)
  for (const { path } of packages.filter((file) => !isChosen(file))) {
    const text = `has the same version as the files named ${spelling}, which are served instead`
    directory.report({ path, level: 'rejected', text, remedy: 'Delete one of the two.' })
  }
  return files.filter(isChosen)
}

async function readRelease(
  version: Version,
  files: NamedFile[],
  options: InHouseProviderReadOptions,
): Promise<InHouseProviderRelease> {
  const { directory, needsSignature } = options
  const [sumsFile, signatureFile, manifestFile] = ['sums', 'signature', 'manifest'].map((role) =>
    files.find((file) => file.role === role),
  )
  const [sums, signature, manifest] = await Promise.all(
    [sumsFile, signatureFile, manifestFile].map((file) => file && readMetadata(file, directory)),
  )
  const zips = files.filter(({ role }) => role === 'package')
  const release = {
    version,
    publishedAt: Math.floor(Math.max(0, ...zips.map(({ stats }) => stats.mtimeMs))),
    protocols: (manifestFile && readProtocols(manifestFile, manifest, directory)) ?? DEFAULT_PROTOCOLS,
    packages: [],
    sums,
    signature,
  }
  if (needsSignature && (sums === undefined || !signature?.length)) {
    directory.report({
      path: files[0]?.path ?? '',
      level: 'rejected',
      text: `has no ${sums === undefined ? 'SHA256SUMS' : 'SHA256SUMS.sig'}, which an origin with "keys" requires`,
      remedy: 'Add the checksums and their signature (gpg --detach-sign).',
    })
    return release
  }
  const digests = sumsFile && sums && readDigests(sumsFile, { sums, version, zips }, directory)
  if (sumsFile !== undefined && digests === undefined) return release
  const packages = new Map<string, InHouseProviderPackage>()
  for (const zip of zips) {
    const { platform, path, name, absolutePath, stats } = zip
    if (platform === undefined) continue
    const problems = await directory.unlessUnreadable(
      path,
      findProblems(zip, { type: options.type, platform, digests, first: packages.get(formatPlatform(platform)) }),
    )
    for (const problem of problems ?? []) directory.report({ ...problem, path })
    if (problems === undefined || problems.some(({ level }) => level === 'rejected')) continue
    const read = () => createReadStream(absolutePath)
    const digest = async () =>
      digests?.get(name) ?? (await memoizeFileInspection('digest', zip, () => computeStreamSha256(read())))
    const unlisted = digests
      ? {}
      : { findDamage: () => memoizeFileInspection('damage', zip, () => findDamage(absolutePath)) }
    packages.set(formatPlatform(platform), { platform, filename: name, size: stats.size, digest, read, ...unlisted })
  }
  return { ...release, packages: [...packages.values()] }
}

async function readMetadata(file: InHouseDirectoryEntry, directory: InHouseDirectory): Promise<Buffer | undefined> {
  const { path, absolutePath, stats } = file
  if (stats.size <= MAX_METADATA_BYTES) {
    return await directory.unlessUnreadable(
      path,
      memoizeFileInspection('content', file, () => readFile(absolutePath), stats.size),
    )
  }
  directory.report({ path, level: 'rejected', text: 'is larger than 1 MB', remedy: 'Replace it with the right file.' })
  return undefined
}

function readProtocols(
  { path }: InHouseDirectoryEntry,
  manifest: Buffer | undefined,
  { report }: InHouseDirectory,
): string[] | undefined {
  try {
    return ManifestSchema.parse(JSON.parse(decodeText(manifest ?? Buffer.alloc(0)))).metadata.protocol_versions
  } catch {
    const remedy = 'Write { "version": 1, "metadata": { "protocol_versions": ["6.0"] } }, or delete the file.'
    report({ path, level: 'advice', text: 'names no protocol versions, so 5.0 is assumed', remedy })
    return undefined
  }
}

/** Undefined if the file is unusable. */
function readDigests(
  { path }: InHouseDirectoryEntry,
  { sums, version, zips }: { sums: Buffer; version: Version; zips: readonly InHouseDirectoryEntry[] },
  { report }: InHouseDirectory,
): Map<string, Sha256> | undefined {
  try {
    const digests = parseChecksumsForVersion(sums, version)
    const missing = [...digests.keys()].filter(
      (name) => parseReleaseFileName(name)?.role === 'package' && !zips.some((zip) => zip.name === name),
    )
    if (missing.length > 0) {
      const text = `lists packages that are missing: ${missing.join(', ')}`
      report({ path, level: 'partial', text, remedy: 'Add them, so that clients on these platforms can install it.' })
    }
    return digests
  } catch (error) {
    if (!hasErrorCode(error, 'CHECKSUMS_INVALID')) throw error
    const remedy = 'Wait until the copy has finished, or create it again with sha256sum.'
    report({ path, level: 'rejected', text: `is not usable: ${error.fields.reason}`, remedy })
    return undefined
  }
}

type ZipProblem = Omit<InHouseFileProblem, 'path'>

interface ZipContext {
  readonly type: string
  readonly platform: Platform
  readonly digests: ReadonlyMap<string, Sha256> | undefined
  /** The package that the release already has for this platform. */
  readonly first: InHouseProviderPackage | undefined
}

async function findProblems(zip: InHouseDirectoryEntry, context: ZipContext): Promise<ZipProblem[]> {
  const { first, digests } = context
  if (first !== undefined) {
    return [{ level: 'rejected', text: `is a second copy of ${first.filename}`, remedy: 'Delete one of the two.' }]
  }
  if (digests?.has(zip.name) === false) {
    const remedy = 'Create SHA256SUMS again with all packages, under their current names.'
    return [{ level: 'rejected', text: 'is not listed in SHA256SUMS', remedy }]
  }
  return await memoizeFileInspection('package', zip, () => inspectZip(zip.absolutePath, context))
}

/** The cache does not check signed archives for safety, and the mirror must not sign an unsafe one. */
async function inspectZip(path: string, { type, platform }: ZipContext): Promise<ZipProblem[]> {
  const unsafeEntry = await findZipSafetyProblem(path)
  if (unsafeEntry !== undefined) {
    const remedy = 'Wait until the copy has finished, or pack it again with plain files only.'
    return [{ level: 'rejected', text: `is incomplete or unsafe: ${unsafeEntry}`, remedy }]
  }
  const program = `terraform-provider-${type}`
  const isProgram = (name: string): boolean =>
    name.startsWith(program) && /^(?:[._][^/]*)?$/.test(name.slice(program.length))
  const found: { name: string; isExecutable: boolean; header: Buffer | undefined }[] = []
  await using zip = await ZipReader.open(path)
  for await (const entry of zip.entries()) {
    const { fileNameRaw, externalFileAttributes } = entry
    const name = fileNameRaw.toString().replace(/^\.\//, '')
    const isExecutable =
      platform.os === 'windows' ? /\.exe$/i.test(name) : ((externalFileAttributes >>> 16) & 0o111) !== 0
    if (!isProgram(name)) continue
    // Damage is reported elsewhere.
    const header = await readFirstChunk(zip.read(entry)).catch(() => undefined)
    found.push({ name, isExecutable, header: header && Buffer.from(header.subarray(0, 20)) })
  }
  // Clients run the program whose name sorts first.
  const [first, ...others] = found.sort((a, b) => (a.name < b.name ? -1 : 1))
  if (first !== undefined) {
    const other = others.find(({ name, isExecutable }) => isExecutable && !name.startsWith(`${first.name}.`))
    if (other !== undefined) {
      const text = `has ${other.name}, but clients would run ${first.name}`
      return [{ level: 'unusable', text, remedy: 'Pack only one of them, into a new zip.' }]
    }
    if (first.header && isWrongPlatformElf(first.header, platform)) {
      const text = `has a program that was not built for ${formatPlatform(platform)}`
      return [{ level: 'unusable', text, remedy: 'Set GOOS and GOARCH when you build it.' }]
    }
    if (first.isExecutable || platform.os === 'windows') return []
    const remedy = 'Run chmod +x on the program before you pack it.'
    return [{ level: 'unusable', text: 'has a program that is not marked as executable', remedy }]
  }
  const remedy = `Pack the program without a directory around it (zip -j), and name it ${program}_vVERSION in lower case.`
  return [{ level: 'rejected', text: `has no ${program} at its top level, where clients look for it`, remedy }]
}

/** A Linux runner builds for itself if `GOOS` or `GOARCH` is not set. */
function isWrongPlatformElf(header: Buffer, { os, arch }: Platform): boolean {
  if (header.toString('latin1', 0, 4) !== '\x7fELF') return false
  return os === 'darwin' || os === 'windows' || (arch in ELF_MACHINES && header[18] !== ELF_MACHINES[arch])
}

/** Tools that copy parts in parallel may write the end of a zip before its middle. */
async function findDamage(path: string): Promise<string | undefined> {
  try {
    await using zip = await ZipReader.open(path)
    for await (const entry of zip.entries()) {
      let crc = 0
      for await (const chunk of zip.read(entry)) crc = crc32(chunk, crc)
      if (crc !== entry.crc32) return 'a checksum is wrong'
    }
    return undefined
  } catch (error) {
    if (!(error instanceof Error) || 'syscall' in error) throw error
    return error.message
  }
}
