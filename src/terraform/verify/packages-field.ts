import { isJsonObject, type JsonObject, type JsonValue } from '../../base/json.ts'
import { type PackageHash, parsePackageHash, type Sha256, toZhHash } from '../protocol/package-hash.ts'

/** What is established about one platform's archive. */
export interface KnownArchiveHashes {
  readonly digest: Sha256
  /** In bytes; undefined while the archive is not cached. */
  readonly size: number | undefined
  /** As computed from the archive; undefined or empty while that is not done, or not possible. */
  readonly h1: readonly PackageHash[] | undefined
}

/** The verified data that the `packages` field of download metadata is compared with. */
export interface PackagesFieldExpectedHashes {
  /** The platform of the download metadata, as `OS_ARCH`. */
  readonly platform: string
  /** By `OS_ARCH`. */
  readonly known: ReadonlyMap<string, KnownArchiveHashes>
  /** The digest of every file that the accepted SHA256SUMS name. */
  readonly files: ReadonlySet<Sha256>
  /** Whether to forward values that are neither verified nor contradicted. */
  readonly unproven: 'pass' | 'refuse'
}

/**
 * Returns the reason if OpenTofu's `packages` field must not be forwarded. It is forwarded whole or not at all, because
 * clients write all of it into lock files and reject an incomplete field. It must include the requested platform, have
 * a form that clients read, and agree with the verified data.
 */
export function findPackagesFieldProblem(
  packages: JsonValue,
  context: PackagesFieldExpectedHashes,
): string | undefined {
  if (!isJsonObject(packages)) return 'it is not an object'
  if (!Object.hasOwn(packages, context.platform)) return `it lacks ${context.platform}`
  for (const [platform, entry] of Object.entries(packages)) {
    const problem = isJsonObject(entry) ? findEntryProblem(entry, platform, context) : 'not an object'
    if (problem !== undefined) return `${platform.slice(0, 80)}: ${problem}`
  }
  return undefined
}

function findEntryProblem(
  entry: JsonObject,
  platform: string,
  context: PackagesFieldExpectedHashes,
): string | undefined {
  const { hashes, package_size: size } = entry
  const known = context.known.get(platform)
  if (!Array.isArray(hashes) || !hashes.every((hash) => typeof hash === 'string'))
    return 'its hashes are not a list of strings'
  if (typeof size !== 'number' || !Number.isSafeInteger(size) || size <= 0) return 'it has no size'
  if (known?.size !== undefined && known.size !== size) return `its size is ${size}, but the archive has ${known.size}`
  if (known !== undefined && !hashes.includes(toZhHash(known.digest))) return `it lacks ${toZhHash(known.digest)}`
  const wrong = hashes.find((hash) => isContradicted(hash, known, context.files))
  if (wrong !== undefined) return `${wrong.slice(0, 80)} is not what is published`
  if (context.unproven === 'refuse' && !isProven(hashes, known)) return 'not all of it can be verified'
  return undefined
}

/** Unknown schemes contradict nothing. */
function isContradicted(text: string, known: KnownArchiveHashes | undefined, files: ReadonlySet<Sha256>): boolean {
  const hash = parsePackageHash(text)
  if (text.startsWith('zh:')) {
    if (hash === undefined || hash !== text) return true
    return known === undefined ? !files.has(hash.slice('zh:'.length) as Sha256) : hash !== toZhHash(known.digest)
  }
  if (!text.startsWith('h1:') || known?.h1 === undefined || known.h1.length === 0) return false
  return hash === undefined || !known.h1.includes(hash)
}

function isProven(hashes: readonly string[], known: KnownArchiveHashes | undefined): boolean {
  if (known?.size === undefined || known.h1 === undefined) return false
  const proven: readonly string[] = [toZhHash(known.digest), ...known.h1]
  return hashes.every((hash) => proven.includes(hash))
}
