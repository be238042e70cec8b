import type { DataSetPlatformArchive, DataSetProviderFile } from './data-set.ts'

/**
 * A reference model of the registry data that a real client can use, based on observed client behavior. It uses nothing
 * from `src/terraform/protocol`, which it is meant to check.
 */

/** A version that a client could choose. */
export interface InstallableVersion {
  /** As the data writes it. */
  readonly spelling: string
  readonly protocols: readonly string[]
  /** By `OS_ARCH`. */
  readonly targets: ReadonlyMap<string, DataSetPlatformArchive>
}

/** A version of the data that no client could choose, and why. */
export interface UninstallableVersion {
  readonly spelling: string
  readonly reason: 'no version by the rules of clients' | 'the same version is listed twice'
}

/** A platform of a version of the data that no client could get, and why. */
export interface UninstallablePlatform {
  readonly spelling: string
  readonly platform: string
  readonly reason:
    | 'of a string that is no version'
    | 'a later entry for the same version and platform has replaced it'
    | 'no file name or no digest that clients could compare'
}

export interface InstallableVersionsReport {
  /** By canonical version, which is the form that clients request. */
  readonly versions: ReadonlyMap<string, InstallableVersion>
  readonly leftOutVersions: readonly UninstallableVersion[]
  readonly leftOutPlatforms: readonly UninstallablePlatform[]
}

/** A version has one download response for each platform. If a version is listed twice, the later entry wins. */
export function findInstallableVersions({ versions: entries }: DataSetProviderFile): InstallableVersionsReport {
  const versions = new Map<string, InstallableVersion & { targets: Map<string, DataSetPlatformArchive> }>()
  const leftOutVersions: UninstallableVersion[] = []
  const leftOutPlatforms: UninstallablePlatform[] = []
  for (const { version: spelling, protocols, targets } of entries) {
    const canonical = toCanonicalVersion(spelling)
    const before = versions.get(canonical ?? '')
    const usable = before ?? { spelling, protocols, targets: new Map() }
    if (canonical === undefined) leftOutVersions.push({ spelling, reason: 'no version by the rules of clients' })
    else if (before !== undefined) leftOutVersions.push({ spelling, reason: 'the same version is listed twice' })
    else versions.set(canonical, usable)
    for (const target of targets) {
      const reason = add(target, canonical === undefined ? undefined : usable.targets)
      if (reason !== undefined) leftOutPlatforms.push({ spelling, platform: platformOf(target), reason })
    }
  }
  return { versions, leftOutVersions, leftOutPlatforms }
}

/** Adds a platform, or says why it, or the one that it replaces, is left out. */
function add(
  target: DataSetPlatformArchive,
  targets: Map<string, DataSetPlatformArchive> | undefined,
): UninstallablePlatform['reason'] | undefined {
  if (targets === undefined) return 'of a string that is no version'
  if (!isUsable(target)) return 'no file name or no digest that clients could compare'
  const replaces = targets.has(platformOf(target))
  targets.set(platformOf(target), target)
  return replaces ? 'a later entry for the same version and platform has replaced it' : undefined
}

/** Clients also accept a version that lists no protocols. */
export function hasSupportedPluginProtocol(protocols: readonly string[]): boolean {
  return protocols.length === 0 || protocols.some((protocol) => ['5', '6'].includes(protocol.split('.')[0] ?? ''))
}

/** The form that clients print: three numbers without leading zeros. Undefined if clients reject the version. */
export function toCanonicalVersion(text: string): string | undefined {
  const [beforePlus = '', ...builds] = text.split('+')
  const dash = beforePlus.indexOf('-')
  const core = dash < 0 ? beforePlus : beforePlus.slice(0, dash)
  const pre = dash < 0 ? undefined : beforePlus.slice(dash + 1)
  const numbers = core.split('.')
  if (numbers.length > 3 || !numbers.every(isNumber) || builds.length > 1) return undefined
  if (pre !== undefined && !pre.split('.').every(isIdentifier)) return undefined
  if (!builds.every((build) => build.split('.').every(isIdentifier))) return undefined
  while (numbers.length < 3) numbers.push('0')
  return [
    numbers.map((number) => BigInt(number).toString()).join('.'),
    ...(pre === undefined ? [] : ['-', pre]),
    ...builds.map((build) => `+${build}`),
  ].join('')
}

/** True if the platform, file name and digest are valid. */
function isUsable({ os, arch, filename, shasum }: DataSetPlatformArchive): boolean {
  return os !== '' && arch !== '' && filename !== '' && shasum.length === 64 && isHex(shasum)
}

function platformOf({ os, arch }: DataSetPlatformArchive): string {
  return `${os}_${arch}`
}

function isNumber(text: string): boolean {
  return text !== '' && [...text].every((character) => '0123456789'.includes(character))
}

function isIdentifier(text: string): boolean {
  return text !== '' && [...text].every((character) => isNumber(character) || /[a-z-]/i.test(character))
}

function isHex(text: string): boolean {
  return Buffer.from(text, 'hex').length * 2 === text.length
}
