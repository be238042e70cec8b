import { sortVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import { isViolationEnforced, type PolicyViolation } from '../../policy/policy.ts'

const MAX_RANGES_PER_RULE = 10

/**
 * Names the versions that each rule hides, newest first, as in `5.90.0, 1.0.0 to 4.67.0 (policy.versions)`. Ranges keep
 * a single ban visible beside hundreds of old versions. Undefined if nothing is hidden.
 */
export function describeHiddenVersions(
  violations: ReadonlyMap<Version, readonly PolicyViolation[]>,
): string | undefined {
  if (![...violations.values()].flat().some(isViolationEnforced)) return undefined
  const ranges: { rule: string; newest: Version; oldest: Version }[] = []
  for (const version of sortVersions(violations.keys()).reverse()) {
    const violation = violations.get(version)?.find(isViolationEnforced)
    const rule = violation ? `${violation.policy}.${violation.rule}` : ''
    const last = ranges.at(-1)
    if (last?.rule === rule) last.oldest = version
    else ranges.push({ rule, newest: version, oldest: version })
  }
  const byRule = Map.groupBy(
    ranges.filter(({ rule }) => rule !== ''),
    ({ rule }) => rule,
  )
  return Array.from(byRule, ([rule, all]) => {
    const named = all.map(({ newest, oldest }) => (newest === oldest ? newest : `${oldest} to ${newest}`))
    return `${named.slice(0, MAX_RANGES_PER_RULE).join(', ')}${all.length > MAX_RANGES_PER_RULE ? ' and some older versions' : ''} (${rule})`
  }).join('; ')
}
