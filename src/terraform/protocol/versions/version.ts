import SemVer from 'semver/classes/semver.js'
import parse from 'semver/functions/parse.js'
import { MirrorError } from '../../../base/errors.ts'

declare const versionBrand: unique symbol

/**
 * A version in canonical form: `1.2.3`, `1.2.3-beta.1`, `1.2.3+build.5`. The text itself is the value and the map key;
 * build metadata is part of it (`0.2.1+1` and `0.2.1+2` are two versions with two archives). Modules have more
 * forms: see `parseModuleVersion`.
 */
export type Version = string & { readonly [versionBrand]: true }

/**
 * `semver` handles only what follows the core, because it requires three numbers below 2^53. Terraform allows one to
 * three numbers of any length, with or without leading zeros.
 */
const CORE = /^(\d+)(?:\.(\d+))?(?:\.(\d+))?(?=$|[-+]\S+$)/
/**
 * Module versions allow a leading `v`, any count of numbers, and `~`. A pre-release needs its dash only if it starts
 * with a digit.
 */
const MODULE_VERSION =
  /^v?(\d+(?:\.\d+)*)(?:(?:-|(?=[A-Za-z~-]))([0-9A-Za-z~-]+(?:\.[0-9A-Za-z~-]+)*))?(\+[0-9A-Za-z~-]+(?:\.[0-9A-Za-z~-]+)*)?$/
const MAX_LENGTH = 128
/** Accepts the leading zero of `1.0.0-01`, as Terraform does. */
const LOOSE = { loose: true }
const RELEASE = new SemVer('0.0.0')

/**
 * Parses a provider version as clients do: `1.1` is `1.1.0`, and `01.2.3` is `1.2.3`. `v1.0.0`, `latest` and the empty
 * string are invalid.
 */
export function parseVersion(text: string): Version | undefined {
  if (text.length > MAX_LENGTH) return undefined
  const [core, ...numbers] = CORE.exec(text) ?? []
  if (core === undefined) return undefined
  const suffix = text.slice(core.length)
  if (suffix !== '' && !isSuffix(suffix)) return undefined
  return `${numbers.map(canonicalNumber).join('.')}${suffix}` as Version
}

/**
 * Parses a module version into the spelling that clients request: `v1.1` is `1.1.0`, `1.0rc1` is `1.0.0-rc1`, and
 * `1.2.3.4` is unchanged. Text that `parseVersion` accepts gives the same version here.
 */
export function parseModuleVersion(text: string): Version | undefined {
  const [, core, prerelease, build = ''] = (text.length > MAX_LENGTH + 1 ? null : MODULE_VERSION.exec(text)) ?? []
  if (core === undefined) return undefined
  const [major, minor, patch, ...more] = core.split('.')
  const numbers = [major, minor, patch, ...more].map(canonicalNumber).join('.')
  const version = `${numbers}${prerelease === undefined ? '' : `-${prerelease}`}${build}`
  return version.length > MAX_LENGTH ? undefined : (version as Version)
}

/**
 * Parses text that must be a provider version.
 * @throws MirrorError `INVALID_ADDRESS`
 */
export function parseVersionOrThrow(text: string): Version {
  return parseVersion(text) ?? throwInvalidVersion(text)
}

/** @throws MirrorError `INVALID_ADDRESS` */
export function throwInvalidVersion(text: string): never {
  const input = text.slice(0, 80)
  throw new MirrorError('INVALID_ADDRESS', `not a version: ${JSON.stringify(input)}; expected the form 1.2.3`, {
    input,
    reason: 'expected the form 1.2.3',
  })
}

/** True for `-beta.1`, `+build` and both. */
function isSuffix(text: string): boolean {
  const withoutLeadingZeros = text.replace(/(?<=[-.])0+(?=\d)/g, '')
  return parse(`0.0.0${withoutLeadingZeros}`) !== null
}

function canonicalNumber(digits = '0'): string {
  return digits.startsWith('0') ? digits.replace(/^0+(?=\d)/, '') : digits
}

/**
 * A total order: by semver precedence, then by text. The text breaks ties between different build metadata, or
 * `1.0.0-01` and `1.0.0-1`. To sort a list, use `sortVersions`, which parses each version once.
 */
export function compareVersions(a: Version, b: Version): number {
  return a === b ? 0 : compareKeys(sortKey(a), sortKey(b)) || compareValues(a, b)
}

/** As `compareVersions`, but 0 for versions that no constraint can order: `1.0.0`, `1.0.0+build` and `1.0.0.0`. */
export function compareVersionPrecedence(a: Version, b: Version): number {
  return compareKeys(sortKey(a), sortKey(b))
}

/** The versions with the same precedence as `version`. Filters by prefix first, because lists can be long. */
export function findEquivalentVersions(versions: readonly Version[], version: Version): Version[] {
  const start = getVersionNumbers(version).slice(0, 3).join('.')
  return versions.filter((other) => other.startsWith(start) && compareVersionPrecedence(other, version) === 0)
}

/** The numbers before the pre-release and the build metadata. */
export function getVersionNumbers(version: Version): bigint[] {
  return (version.split(/[-+]/, 1)[0] ?? '').split('.').map(BigInt)
}

/** True for `1.2.3-beta.1`, but not for `1.2.3+build-5`. */
export function isPrerelease(version: Version): boolean {
  return /^[^+]*-/.test(version)
}

/** The versions in ascending order. */
export function sortVersions(versions: Iterable<Version>): Version[] {
  return sortByVersion(versions, (version) => version)
}

/** Sorts in ascending order. `breakTie` orders items of equal precedence, by default by their version's text. */
export function sortByVersion<T>(
  items: Iterable<T>,
  versionOf: (item: T) => Version,
  breakTie = (a: T, b: T): number => compareValues(versionOf(a), versionOf(b)),
): T[] {
  return Array.from(items, (item) => ({ item, key: sortKey(versionOf(item)) }))
    .sort((a, b) => compareKeys(a.key, b.key) || breakTie(a.item, b.item))
    .map(({ item }) => item)
}

interface SortKey {
  readonly core: readonly bigint[]
  /** Only its pre-release counts. */
  readonly semver: SemVer
}

function sortKey(version: Version): SortKey {
  const [, prerelease] = /^[\d.]+-([^+]+)/.exec(version) ?? []
  // semver has no tilde. Clients choose a pre-release only by its exact name, so its rank does not affect them.
  const semver = prerelease === undefined ? RELEASE : new SemVer(`0.0.0-${prerelease.replaceAll('~', '-')}`, LOOSE)
  return { core: getVersionNumbers(version), semver }
}

function compareKeys(a: SortKey, b: SortKey): number {
  for (let index = 0; index < Math.max(a.core.length, b.core.length); index++) {
    const order = compareValues(a.core[index] ?? 0n, b.core[index] ?? 0n)
    if (order !== 0) return order
  }
  return a.semver.comparePre(b.semver)
}

function compareValues<T extends string | bigint>(a: T, b: T): number {
  return a < b ? -1 : Number(a > b)
}
