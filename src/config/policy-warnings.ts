import { isDeepStrictEqual } from 'node:util'
import {
  type AddressPattern,
  intersectAddressPatterns,
  parseAddressPattern,
} from '../terraform/protocol/address-pattern.ts'
import { expandExclusion, listExcludedPatterns } from '../terraform/protocol/ban-reason.ts'
import { DEFAULT_REGISTRIES } from '../terraform/protocol/default-registry.ts'
import { isGlobSuperset } from '../terraform/protocol/glob.ts'
import { detectItemKind } from '../terraform/protocol/item-address.ts'
import { matchConfiguredOrigin } from '../terraform/protocol/origin-key.ts'
import { findMirroredProgramByAddress } from '../terraform/protocol/programs.ts'
import { isDenyAllPolicy } from './policy-comparison.ts'
import { type PolicyRules, parsePolicyAddressPattern } from './policy-schema.ts'
import type { Config } from './schema.ts'
import type { ReportAccessMistake, SettingPath } from './schema-path.ts'

const { terraform: TERRAFORM, tofu: OPENTOFU } = DEFAULT_REGISTRIES

export const VERSION_RULE_FORMS =
  'HOST/NAMESPACE/TYPE is a provider, HOST/NAMESPACE/NAME/SYSTEM is a module, and git repositories have no version rules'

const PATTERN_SETTINGS = [
  ['providers', 'include'],
  ['providers', 'exclude'],
  ['modules', 'include'],
  ['modules', 'exclude'],
  ['versions'],
  ['minimumAgeFor'],
  ['signers'],
]

/** One entry of a setting in `PATTERN_SETTINGS`. `value` is undefined in a list. */
interface WrittenPattern {
  readonly text: string
  readonly value: unknown
  readonly version: string | undefined
  readonly pattern: AddressPattern
  readonly isHostless: boolean
}

/**
 * Reports rules that are valid, but do less than they seem to. `written` is the unparsed settings, because only they
 * show which patterns have no host. If the caller `addsOrigins` later, an unknown registry need not be a typo.
 */
export function reportIneffectivePolicyRules(
  config: Config,
  written: unknown,
  report: ReportAccessMistake,
  addsOrigins = false,
): void {
  const review = (path: SettingPath, rules: PolicyRules): void => {
    const reportBelow: ReportAccessMistake = (below, message, isUnsafe) =>
      report([...path, ...below], message, isUnsafe && rules.enforce)
    for (const setting of PATTERN_SETTINGS) {
      const patterns = listWrittenPatterns(valueAt(written, path), setting)
      reviewRegistryHosts(rules, setting, patterns, { origins: config.origins, addsOrigins }, reportBelow)
      if (isServed(config.origins, TERRAFORM) && isServed(config.origins, OPENTOFU))
        reviewHostless(rules, setting, patterns, reportBelow)
    }
    reviewVersionRules(rules, { isNamed: path[0] === 'policies' }, reportBelow)
    reviewGitHosts(rules, config, reportBelow)
    reviewMinimumAge(rules, config, reportBelow)
  }
  if (config.policy) review(['policy'], config.policy)
  for (const [name, rules] of Object.entries(config.policies)) {
    const path = ['policies', name]
    review(path, rules)
    if (!isDenyAllPolicy(rules) || isDeepStrictEqual(valueAt(written, path), {})) continue
    report(
      path,
      `its callers can use nothing, because a named policy denies by default; add "providers: {}", "modules: {}", "git: {}" or "programs: {}" to allow that type, or write "${name}: {}" to block them`,
      false,
    )
  }
}

function listWrittenPatterns(policy: unknown, setting: SettingPath): WrittenPattern[] {
  const written = valueAt(policy, setting) ?? {}
  const isList = Array.isArray(written)
  const entries = isList
    ? written.map((text): [string, unknown] => [expandExclusion<string>(text).pattern, undefined])
    : Object.entries(written)
  return entries.flatMap(([text, value]) => {
    const [address = '', version] = text.split(/ +v?/)
    const kind = setting[0] === 'modules' ? 'module' : 'provider'
    const pattern = isList ? parseAddressPattern(address, kind) : parsePolicyAddressPattern(address)
    if (pattern === undefined || findMirroredProgramByAddress(pattern)) return []
    return { text, value, version, pattern, isHostless: address.split('/').length < pattern.split('/').length }
  })
}

function reviewRegistryHosts(
  rules: PolicyRules,
  setting: SettingPath,
  patterns: readonly WrittenPattern[],
  { origins, addsOrigins }: { origins: Config['origins']; addsOrigins: boolean },
  report: ReportAccessMistake,
): void {
  for (const { pattern, isHostless } of patterns) {
    const [host = ''] = pattern.split('/')
    if (isServed(origins, host)) continue
    const isPublic = host === TERRAFORM || host === OPENTOFU
    const mayMeanOtherHost = isHostless || !(isPublic || addsOrigins)
    const hint = isHostless ? '; a pattern without a host means that registry, and the host * means any' : ''
    const isUnsafe = mayMeanOtherHost && wouldRestrictAt('*', rules, setting, pattern)
    report(setting.slice(0, 1), explainUnknownHost(pattern, 'origins', hint), isUnsafe)
  }
}

/** Finds rules for items that the policy denies anyway. Most often, a module's pattern lacks a part. */
function reviewVersionRules(rules: PolicyRules, { isNamed }: { isNamed: boolean }, report: ReportAccessMistake): void {
  if (isNamed && isDenyAllPolicy(rules)) return
  for (const pattern of new Set(rules.versions.map((rule) => rule.pattern))) {
    if (findMirroredProgramByAddress(pattern)) continue
    const section = detectItemKind(pattern) === 'provider' ? 'providers' : 'modules'
    const selection = rules[section]
    const overlaps = (other: AddressPattern) => intersectAddressPatterns(other, pattern) !== undefined
    const isAllowed = selection === undefined ? !isNamed : (selection.include?.some(overlaps) ?? true)
    if (isAllowed) continue
    const remedy = `allow them in "${section}", or correct the pattern: ${VERSION_RULE_FORMS}`
    report(['versions'], `${pattern} matches nothing, because this policy allows no such ${section}; ${remedy}`, false)
  }
}

function reviewGitHosts({ git }: PolicyRules, config: Config, report: ReportAccessMistake): void {
  const [include, exclude] = [git?.include ?? [], listExcludedPatterns(git)]
  const servesGit = Object.keys(config.git).length > 0
  for (const pattern of [...include, ...exclude]) {
    const [host = ''] = pattern.split('/')
    if (isServed(config.git, host)) continue
    report(['git'], explainUnknownHost(pattern, 'git'), servesGit && exclude.includes(pattern))
  }
}

function explainUnknownHost(pattern: string, section: string, hint = ''): string {
  const [host] = pattern.split('/')
  return `${pattern} matches nothing, because ${host} is not in "${section}"${hint}; add the host there, correct it, or remove the pattern`
}

/** The remedy names OpenTofu's registry, because `*` would extend an allowlist or exception to private registries. */
function reviewHostless(
  rules: PolicyRules,
  setting: SettingPath,
  patterns: readonly WrittenPattern[],
  report: ReportAccessMistake,
): void {
  // The registries can have different builds of a provider, signed with different keys.
  const isSigners = setting[0] === 'signers'
  const coversOpenTofu = ({ pattern, version, value }: WrittenPattern): boolean =>
    patterns.some(
      (other) =>
        isGlobSuperset(other.pattern, withHost(pattern, OPENTOFU)) &&
        other.version === version &&
        (isSigners || isSameRule(other.value, value) || other.pattern === withHost(pattern, OPENTOFU)),
    )
  const lacking = patterns.filter((each) => each.isHostless && !coversOpenTofu(each))
  if (lacking[0] === undefined) return
  const lines = lacking.map(({ text, value }) =>
    value === undefined
      ? `"${OPENTOFU}/${text}"`
      : `"${OPENTOFU}/${text}": ${isSigners ? '[KEY]' : formatValue(value)}`,
  )
  const effect =
    setting[1] === 'include'
      ? 'OpenTofu cannot get these items from the mirror'
      : 'this rule does not apply to OpenTofu'
  const key = isSigners ? ' with the ID of the key that signs these providers in that registry' : ''
  report(
    setting,
    `a pattern without a host means ${TERRAFORM}, so ${effect}; add \`${lines.join(', ')}\`${key}, or name the host if you mean only that registry, as in "${TERRAFORM}/${lacking[0].text}"`,
    lacking.some(({ pattern }) => wouldRestrictAt(OPENTOFU, rules, setting, pattern)),
  )
}

/** Ignores the reasons of version rules. */
function isSameRule(a: unknown, b: unknown): boolean {
  const listValues = (value: unknown) => [value].flat().map((each) => valueAt(each, ['constraint']) ?? each)
  return isDeepStrictEqual(listValues(a), listValues(b))
}

function formatValue(value: unknown): string {
  return JSON.stringify(typeof value === 'object' ? value : String(value))
}

/** True if the policy might allow less if the pattern in this setting had another host. */
function wouldRestrictAt(host: string, rules: PolicyRules, setting: SettingPath, pattern: AddressPattern): boolean {
  if (setting[1] === 'include') return false
  const overlaps = (other: AddressPattern) => intersectAddressPatterns(other, withHost(pattern, host)) !== undefined
  const { include } = (pattern.split('/').length === 3 ? rules.providers : rules.modules) ?? {}
  if (include !== undefined && !include.some(overlaps)) return false
  if (setting[0] !== 'minimumAgeFor') return true
  const otherAges = rules.minimumAgeFor.filter((rule) => overlaps(rule.pattern)).map(({ age }) => age)
  const shortestWait = Math.min(rules.minimumAge, ...otherAges)
  return rules.minimumAgeFor.some((rule) => rule.pattern === pattern && rule.age > shortestWait)
}

function reviewMinimumAge(rules: PolicyRules, { policy, policies, parent }: Config, report: ReportAccessMistake): void {
  const hasAge = ({ minimumAge, minimumAgeFor }: PolicyRules) =>
    minimumAge > 0 || minimumAgeFor.some(({ age }) => age > 0)
  const admitsUndated = (each: PolicyRules) => hasAge(each) && !each.ageFromFirstSeen
  if (rules.ageFromFirstSeen && !hasAge(rules)) {
    const isNeededElsewhere = [policy, ...Object.values(policies)].some((each) => each?.enforce && admitsUndated(each))
    report(['ageFromFirstSeen'], 'has no effect; set it in the policy that has the minimum age', isNeededElsewhere)
  }
  const isModuleRule = ({ pattern }: { pattern: AddressPattern }) => pattern.split('/').length === 4
  const forModules = { ...rules, minimumAgeFor: rules.minimumAgeFor.filter(isModuleRule) }
  if (parent && admitsUndated(forModules))
    report(
      [],
      "a minimum age misses new modules, because a parent does not pass on their dates; move it to the sidecar's policy at the parent, or add ageFromFirstSeen: true",
      true,
    )
}

function withHost(pattern: AddressPattern, host: string): AddressPattern {
  return pattern.replace(/^[^/]+/, host) as AddressPattern
}

function isServed(section: object, host: string): boolean {
  return host === '*' || matchConfiguredOrigin(Object.keys(section), host) !== undefined
}

function valueAt(settings: unknown, path: SettingPath): unknown {
  return path.reduce((parent, key) => Object(parent)[key], settings)
}
