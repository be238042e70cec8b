import {
  compareVersions,
  parseModuleVersion,
  sortVersions,
  type Version,
} from '../../../terraform/protocol/versions/version.ts'
import { isViolationEnforced, type PolicyViolation } from '../../policy/policy.ts'

const MAX_RANGES_PER_RULE = 10

/** Versions that follow each other in a version list, and that one setting hides. */
interface HiddenRange {
  readonly rule: string
  readonly newest: Version
  oldest: Version
}

/**
 * Names the versions that each rule hides, newest first, as in `5.90.0, 1.0.0 to 4.67.0 (policy.versions)`. Ranges keep
 * a single ban visible beside hundreds of old versions. Undefined if nothing is hidden.
 */
export function describeHiddenVersions(
  violations: ReadonlyMap<Version, readonly PolicyViolation[]>,
): string | undefined {
  if (![...violations.values()].flat().some(isViolationEnforced)) return undefined
  const ranges: HiddenRange[] = []
  let open: HiddenRange[] = []
  for (const version of sortVersions(violations.keys()).reverse()) {
    const enforced = violations.get(version)?.filter(isViolationEnforced) ?? []
    const rules = new Set(enforced.map(({ policy, rule }) => `${policy}.${rule}`))
    open = open.filter(({ rule }) => rules.delete(rule))
    for (const range of open) range.oldest = version
    const started = Array.from(rules, (rule) => ({ rule, newest: version, oldest: version }))
    open.push(...started)
    ranges.push(...started)
  }
  const byRule = Map.groupBy(ranges, ({ rule }) => rule)
  return Array.from(byRule, ([rule, all]) => {
    const named = all.map(({ newest, oldest }) => (newest === oldest ? newest : `${oldest} to ${newest}`))
    const more = all.length > MAX_RANGES_PER_RULE ? ' and some older versions' : ''
    return `${named.slice(0, MAX_RANGES_PER_RULE).join(', ')}${more} (${rule})`
  }).join('; ')
}

/** Reads a text of `describeHiddenVersions`. The result gives the rules that the text names for a version. */
export function parseHiddenVersions(text: string): (version: Version) => string[] {
  const ranges = [...text.matchAll(/([^;(]+) \((\S+)\)/g)].flatMap(([, named = '', rule = '']) =>
    named.split(',').flatMap((range): HiddenRange[] => {
      const [oldest, newest = oldest] = range.split(' ').flatMap((word) => parseModuleVersion(word) ?? [])
      return oldest && newest ? [{ rule, oldest, newest }] : []
    }),
  )
  return (version) =>
    ranges
      .filter(({ oldest, newest }) => compareVersions(oldest, version) <= 0 && compareVersions(version, newest) <= 0)
      .map(({ rule }) => rule)
}
