import type { Hostname } from './hostname.ts'
import { formatPlatform, type Platform, tryParsePlatform } from './platform.ts'
import { formatProviderAddress, type ProviderAddress } from './provider-address.ts'
import { parseVersion, type Version } from './versions/version.ts'
import { ANY_VERSION, parseVersionConstraint, type VersionConstraint } from './versions/version-constraint.ts'

export const PROGRAM_NAMES = ['terraform', 'tofu', 'terragrunt'] as const
export type ProgramName = (typeof PROGRAM_NAMES)[number]

/** Where a mirror serves programs, below its base URL. The vendor's host and path follow. */
export const PROGRAM_RELEASES_PATH = 'releases/'

export const FIRST_SIGNED_TERRAGRUNT = '0.98.0' as Version

/** A command line program, and how its vendor publishes it. */
export interface MirroredProgram {
  /** The name of its command. */
  readonly name: ProgramName
  /** Its name in `.tool-versions`, and in its own version file. */
  readonly toolName: string
  /** The mirror caches its releases as it would those of a provider with this address. No registry has this host. */
  readonly address: ProviderAddress
  /** The host and path below which each version has a directory. */
  readonly site: string
  /** What precedes the version in the name of that directory. */
  readonly tagPrefix: '' | 'v'
  /** The host and path of the vendor's public key. */
  readonly keyPath: string
  /** False if the vendor publishes the bare executable. */
  readonly isZipped: boolean
  /** Appended to the name of `SHA256SUMS` to name its OpenPGP signature. The usual suffix is first. */
  readonly signatureSuffixes: readonly [string, ...string[]]
  /** The same for the files of cosign. */
  readonly cosignSuffixes: readonly string[]
}

export const MIRRORED_PROGRAMS: Readonly<Record<ProgramName, MirroredProgram>> = {
  terraform: {
    name: 'terraform',
    toolName: 'terraform',
    address: { hostname: 'releases.hashicorp.com' as Hostname, namespace: 'hashicorp', type: 'terraform' },
    site: 'releases.hashicorp.com/terraform/',
    tagPrefix: '',
    keyPath: 'www.hashicorp.com/.well-known/pgp-key.txt',
    isZipped: true,
    signatureSuffixes: ['.sig', '.72D7468F.sig'],
    cosignSuffixes: [],
  },
  tofu: {
    name: 'tofu',
    toolName: 'opentofu',
    address: { hostname: 'get.opentofu.org' as Hostname, namespace: 'opentofu', type: 'tofu' },
    site: 'github.com/opentofu/opentofu/releases/download/',
    tagPrefix: 'v',
    keyPath: 'get.opentofu.org/opentofu.asc',
    isZipped: true,
    signatureSuffixes: ['.gpgsig'],
    cosignSuffixes: ['.sig', '.pem'],
  },
  terragrunt: {
    name: 'terragrunt',
    toolName: 'terragrunt',
    address: { hostname: 'terragrunt.gruntwork.io' as Hostname, namespace: 'gruntwork-io', type: 'terragrunt' },
    site: 'github.com/gruntwork-io/terragrunt/releases/download/',
    tagPrefix: 'v',
    keyPath: 'gruntwork.io/.well-known/pgp-key.txt',
    isZipped: false,
    signatureSuffixes: ['.gpgsig'],
    cosignSuffixes: ['.sig', '.pem', '.sigstore.json'],
  },
}

const ALL = Object.values(MIRRORED_PROGRAMS)
const BY_ADDRESS = new Map(ALL.map((program) => [formatProviderAddress(program.address), program]))

/** The hosts of the programs' release sites and keys. */
export const PROGRAM_SITE_HOSTS = ALL.flatMap(({ site, keyPath }) => [site, keyPath].map((url) => url.split('/')[0]))

/** The program with this name, as people write it. */
export function findMirroredProgramByName(name: string): MirroredProgram | undefined {
  return ALL.find((program) => program.name === name || program.toolName === name)
}

/** The program that is cached under this full address. */
export function findMirroredProgramByAddress(address: string): MirroredProgram | undefined {
  return BY_ADDRESS.get(address)
}

/** The program whose address has this host. */
export function findMirroredProgramByHost(hostname: string): MirroredProgram | undefined {
  return ALL.find(({ address }) => address.hostname === hostname)
}

/** The directory of a version, relative to the site. */
export function programReleaseDirectory({ tagPrefix }: MirroredProgram, version: string): string {
  return `${tagPrefix}${version}/`
}

export function programChecksumsName({ name, isZipped }: MirroredProgram, version: string): string {
  return isZipped ? `${name}_${version}_SHA256SUMS` : 'SHA256SUMS'
}

/** The one file that is mirrored for a platform. */
export function programArchiveName({ name, isZipped }: MirroredProgram, version: string, platform: Platform): string {
  if (isZipped) return `${name}_${version}_${formatPlatform(platform)}.zip`
  return executableName(`${name}_${formatPlatform(platform)}`, platform)
}

export function executableName(name: string, { os }: Platform): string {
  return os === 'windows' ? `${name}.exe` : name
}

/** The inverse of `programArchiveName`. Returns undefined for any other file. */
export function parseProgramArchivePlatform(
  program: MirroredProgram,
  version: string,
  filename: string,
): Platform | undefined {
  const platform = tryParsePlatform(/_([a-z0-9]+_[a-z0-9]+)(?:\.zip|\.exe)?$/.exec(filename)?.[1] ?? '')
  return platform && programArchiveName(program, version, platform) === filename ? platform : undefined
}

/** Parses a version with all three numbers, and perhaps the `v` of a release tag. */
export function parseExactProgramVersion(text: string): Version | undefined {
  const version = parseVersion(text.replace(/^v/, ''))
  return version === text.replace(/^v/, '') ? version : undefined
}

/**
 * As in version managers and setup actions, `1.15` and `1.15.x` mean the newest 1.15, not 1.15.0. Other text is
 * unchanged.
 */
export function partialVersionToConstraint(text: string): string {
  return text.replace(/^v?(\d+(?:\.\d+)?)(?:\.[x*])?$/, '~> $1.0')
}

/**
 * Parses an exact version, a series, a range or `latest`.
 * @throws MirrorError `CONSTRAINT_INVALID`
 */
export function parseProgramConstraint(text: string): VersionConstraint {
  return text === 'latest'
    ? ANY_VERSION
    : parseVersionConstraint(parseExactProgramVersion(text) ?? partialVersionToConstraint(text))
}

/** Splits a path that begins with a vendor's host. Missing parts are undefined. */
export function parseProgramReleasePath(
  path: string,
): { program: MirroredProgram; version: Version | undefined; filename: string | undefined } | undefined {
  const program = ALL.find(({ site }) => `${path}/`.startsWith(site))
  if (program === undefined) return undefined
  const [directory, filename, ...rest] = path.slice(program.site.length).split('/').filter(Boolean)
  const version = parseExactProgramVersion(directory ?? '')
  const isValid = directory === undefined || (version && programReleaseDirectory(program, version) === `${directory}/`)
  return isValid && rest.length === 0 ? { program, version, filename } : undefined
}

/** The versions that a page links to. Other numbers, such as the version of the server, do not count. */
export function parseVersionsFromHtmlLinks(page: string): Version[] {
  const names = Array.from(page.matchAll(/href="(?:[^"]{0,300}\/)?([^"/]{1,128})\/?"/gi), ([, name = '']) => name)
  return names.flatMap((name) => parseExactProgramVersion(name) ?? [])
}
