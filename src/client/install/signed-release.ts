import { hasErrorCode, MirrorError } from '../../base/errors.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import { formatPlatform, type Platform } from '../../terraform/protocol/platform.ts'
import {
  FIRST_SIGNED_TERRAGRUNT,
  type MirroredProgram,
  PROGRAM_RELEASES_PATH,
  parseVersionsFromHtmlLinks,
  programArchiveName,
  programChecksumsName,
  programReleaseDirectory,
} from '../../terraform/protocol/programs.ts'
import type { PublicSigningKey } from '../../terraform/protocol/unverified-release.ts'
import { isPrerelease, sortVersions, type Version } from '../../terraform/protocol/versions/version.ts'
import {
  findExactVersionInConstraint,
  intersectConstraints,
  lowestPossibleVersion,
  parseVersionConstraint,
  satisfiesConstraint,
} from '../../terraform/protocol/versions/version-constraint.ts'
import { parseSha256Sums } from '../../terraform/verify/sha256sums.ts'
import { verifyOpenPgpSignature } from '../../terraform/verify/signature.ts'
import type { MirrorConnection } from '../mirror-connection.ts'
import { listProgramVersionConflicts, type ProgramToInstall } from './requested-programs.ts'

/** How many versions of a range are tried. Each may cost the mirror requests to the release site. */
const MAX_CANDIDATES = 20
/** The mirror's errors for a release that it cannot offer. Any other 404 may come from one replica, or from a proxy. */
const NOT_OFFERED = ['VERSION_NOT_FOUND', 'NOT_CACHED', 'SIGNATURE_MISSING']

/** An archive whose digest a trusted key has signed. */
export interface SignedProgramArchive {
  readonly program: MirroredProgram
  readonly version: Version
  readonly filename: string
  /** Below the base URL of the mirror. */
  readonly path: string
  readonly digest: Sha256
  /** The long ID of the key. */
  readonly keyId: string
}

/**
 * Chooses a version, and verifies its checksums without trusting the mirror. They are always fetched, so that the
 * policy also applies to locally cached archives.
 * @throws CommandError if no version matches
 * @throws MirrorError `SIGNATURE_INVALID`, `CHECKSUM*`, and the errors of `MirrorConnection.fetch`
 */
export async function findSignedProgramArchive(
  requested: ProgramToInstall,
  { connection, keys, platform }: { connection: MirrorConnection; keys: PublicSigningKey; platform: Platform },
): Promise<SignedProgramArchive> {
  const { program, constraint } = requested
  const site = PROGRAM_RELEASES_PATH + program.site
  const exact = findExactVersionInConstraint(constraint)
  const version =
    exact && satisfiesConstraint(exact, constraint) ? exact : await chooseVersion(requested, connection, platform)
  for (const conflict of listProgramVersionConflicts(requested, version)) printNotice(`warning: ${conflict}`)
  const name = `${program.name} ${version}`
  const directory = site + programReleaseDirectory(program, version)
  const sumsPath = directory + programChecksumsName(program, version)
  const sums = await connection.fetch(sumsPath)
  const signature = await connection.fetch(sumsPath + program.signatureSuffixes[0])
  const rules = { now: new Date(), expiredKeys: 'accept' } as const
  const { keyId } = await verifyOpenPgpSignature(sums, signature, [keys], rules).catch((error: unknown) => {
    if (!hasErrorCode(error, 'SIGNATURE_INVALID')) throw error
    const remedy = `If the signing key has changed, upgrade Terramirror, or name the key with --${program.name}-keys or TERRAMIRROR_${program.name.toUpperCase()}_KEYS. Do not take that key from the mirror`
    const message = `the checksums of ${name} from the mirror have no valid signature by a trusted key: ${error.fields.reason}. ${remedy}`
    throw new MirrorError('SIGNATURE_INVALID', message, error.fields, error)
  })
  const filename = programArchiveName(program, version, platform)
  const digest = parseSha256Sums(sums).find(filename)
  if (digest !== undefined) return { program, version, filename, path: directory + filename, digest, keyId }
  const message = `${name} is not published for ${formatPlatform(platform)}: its signed checksums have no ${filename}`
  throw new MirrorError('CHECKSUM_MISSING', message, { filename })
}

/** The newest match that the mirror has for this platform. Otherwise the newest match, whose download reports why. */
async function chooseVersion(
  { program, constraint, text, source }: ProgramToInstall,
  connection: MirrorConnection,
  platform: Platform,
): Promise<Version> {
  const site = PROGRAM_RELEASES_PATH + program.site
  const { headers, body } = await connection.fetchWithHeaders(site)
  if (headers['terramirror-cache'] === 'stale')
    printNotice(
      `warning: the mirror cannot get the current versions of ${program.name}, so a newer release may be missing`,
    )
  const versions = sortVersions(parseVersionsFromHtmlLinks(body.toString()))
  const matching = versions.filter((version) => satisfiesConstraint(version, constraint)).reverse()
  for (const version of matching.slice(0, MAX_CANDIDATES)) {
    // A tag may precede its files or signature, and a sealed mirror lists a version that it has for any platform.
    const files = await connection.fetch(site + programReleaseDirectory(program, version)).catch((error: unknown) => {
      if (!hasErrorCode(error, 'UPSTREAM_STATUS')) throw error
      if (!NOT_OFFERED.includes(error.fields.detail ?? '')) throw error
    })
    if (files?.includes(`${programArchiveName(program, version, platform)}"`)) return version
    printNotice(
      `warning: skipping ${program.name} ${version}, which the mirror does not offer for ${formatPlatform(platform)}`,
    )
  }
  if (matching[0] !== undefined) return matching[0]
  const missing = `the mirror offers no version of ${program.name} that matches "${text}"${source ? ` (${source})` : ''}`
  const signed = intersectConstraints([constraint, parseVersionConstraint(`>= ${FIRST_SIGNED_TERRAGRUNT}`)])
  if (program.name === 'terragrunt' && lowestPossibleVersion(constraint) && !lowestPossibleVersion(signed))
    throw new CommandError(
      `${missing}; releases before ${FIRST_SIGNED_TERRAGRUNT} are not signed, so they cannot be verified. Use a newer release, or install this one in another way`,
    )
  const last = versions.at(-1)
  const newest = `its newest is ${last ?? 'unknown'}${last && isPrerelease(last) ? ', which must be named exactly' : ''}. A policy hides versions, and a sealed mirror has only cached ones`
  throw new CommandError(`${missing}; ${newest}`)
}
