import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { CommandError } from '../../command-line/command-error.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import { formatPlatform, type Platform } from '../../terraform/protocol/platform.ts'
import {
  archiveName,
  checksumsName,
  type Program,
  parseVersionsPage,
  RELEASES_PATH,
  releaseDirectory,
} from '../../terraform/protocol/programs.ts'
import type { SigningKey } from '../../terraform/protocol/release-claim.ts'
import { isPrerelease, sortVersions, type Version } from '../../terraform/protocol/versions/version.ts'
import { newestMatching } from '../../terraform/protocol/versions/version-constraint.ts'
import { parseSha256Sums } from '../../terraform/verify/sha256sums.ts'
import { verifySignature } from '../../terraform/verify/signature.ts'
import type { MirrorConnection } from '../mirror-connection.ts'
import type { WantedProgram } from './wanted-programs.ts'

/** An archive whose digest a trusted key has signed. */
export interface SignedArchive {
  readonly program: Program
  readonly version: Version
  readonly filename: string
  /** Below the base URL of the mirror. */
  readonly path: string
  readonly digest: Sha256
  /** The long ID of the key. */
  readonly keyId: string
}

/**
 * Chooses a version, and verifies its checksums without trusting the mirror. They are always fetched, so that a policy also
 * applies to what this machine has cached.
 * @throws CommandError if no version matches; MirrorError `SIGNATURE_INVALID`, `CHECKSUM*`, and as `MirrorConnection.fetch`
 */
export async function findSignedArchive(
  wanted: WantedProgram,
  { connection, keys, platform }: { connection: MirrorConnection; keys: SigningKey; platform: Platform },
): Promise<SignedArchive> {
  const { program } = wanted
  const site = RELEASES_PATH + program.site
  const version = 'version' in wanted ? wanted.version : choose(wanted, await connection.fetch(site))
  const name = `${program.name} ${version}`
  const directory = site + releaseDirectory(program, version)
  const sumsPath = directory + checksumsName(program, version)
  const sums = await connection.fetch(sumsPath)
  const signature = await connection.fetch(sumsPath + program.signatureSuffixes[0])
  const rules = { now: new Date(), expiredKeys: 'accept' } as const
  const { keyId } = await verifySignature(sums, signature, [keys], rules).catch((error: unknown) => {
    if (!isMirrorError(error) || !error.is('SIGNATURE_INVALID')) throw error
    const remedy = `If the signing key has changed, upgrade Terramirror, or name the key with --${program.name}-keys or TERRAMIRROR_${program.name.toUpperCase()}_KEYS. Do not take that key from the mirror`
    const message = `the checksums of ${name} from the mirror have no valid signature by a trusted key: ${error.fields.reason}. ${remedy}`
    throw new MirrorError('SIGNATURE_INVALID', message, error.fields, error)
  })
  const filename = archiveName(program, version, platform)
  const digest = parseSha256Sums(sums).find(filename)
  if (digest !== undefined) return { program, version, filename, path: directory + filename, digest, keyId }
  const message = `${name} is not published for ${formatPlatform(platform)}: its signed checksums have no ${filename}`
  throw new MirrorError('CHECKSUM_MISSING', message, { filename })
}

function choose({ program, constraint, source }: Extract<WantedProgram, { constraint: unknown }>, page: Buffer) {
  const versions = sortVersions(parseVersionsPage(page.toString()))
  const version = newestMatching(versions, constraint)
  if (version !== undefined) return version
  const last = versions.at(-1)
  const newest = `its newest is ${last ?? 'unknown'}${last && isPrerelease(last) ? ', which must be named exactly' : ''}. A policy hides versions, and a sealed mirror has only cached ones`
  throw new CommandError(`the mirror offers no version of ${program.name} that matches "${source}"; ${newest}`)
}
