import { isDeepStrictEqual } from 'node:util'
import { listExcludedPatterns } from '../terraform/protocol/ban-reason.ts'
import { isGlobSuperset } from '../terraform/protocol/glob.ts'
import type { PolicyRules } from './policy-schema.ts'

const TYPES = ['providers', 'modules', 'git', 'programs'] as const
const ALL = { exclude: [] }
const UNRESTRICTED: PolicyRules = {
  ...Object.fromEntries(TYPES.map((type) => [type, ALL])),
  versions: [],
  minimumAge: 0,
  minimumAgeFor: [],
  ageFromFirstSeen: false,
  preReleases: true,
  signers: [],
  enforce: true,
}

/** True for a named policy that blocks its callers. */
export function isDenyAllPolicy(rules: PolicyRules): boolean {
  return TYPES.every((type) => rules[type] === undefined)
}

/** True if the named policy `wide` certainly allows all that `narrow` allows. Undefined means no named policy. */
export function isPolicySuperset(wide: PolicyRules | undefined, narrow: PolicyRules | undefined): boolean {
  if (!wide?.enforce) return true
  const rules = narrow?.enforce ? narrow : UNRESTRICTED
  if (isDenyAllPolicy(rules)) return true
  return Object.values(compareRules(wide, rules)).every(Boolean)
}

/** True if whatever matches one of `narrow` certainly matches one of `wide`. */
export function isPatternListSuperset(wide: readonly string[], narrow: readonly string[]): boolean {
  return narrow.every((pattern) => wide.some((other) => isGlobSuperset(other, pattern)))
}

/** For each rule, whether that of `wide` allows all that `narrow` allows. */
function compareRules(wide: PolicyRules, narrow: PolicyRules): Record<Exclude<keyof PolicyRules, 'enforce'>, boolean> {
  const coversAges = waitsAtMostAsLong(wide, narrow)
  return {
    providers: coversSelection(wide.providers, narrow.providers),
    modules: coversSelection(wide.modules, narrow.modules),
    git: coversSelection(wide.git, narrow.git),
    programs: coversSelection(wide.programs, narrow.programs),
    versions: isSubset(listConstraints(wide), listConstraints(narrow)),
    minimumAge: coversAges,
    minimumAgeFor: coversAges,
    ageFromFirstSeen: !wide.ageFromFirstSeen || narrow.ageFromFirstSeen,
    preReleases: wide.preReleases || !narrow.preReleases,
    signers: isSubset(wide.signers, narrow.signers),
  }
}

/** Without the reasons, which do not change what a policy allows. */
function listConstraints({ versions }: PolicyRules): unknown[] {
  return versions.map(({ pattern, constraint }) => ({ pattern, constraint }))
}

function coversSelection(wide: PolicyRules['git'], narrow: PolicyRules['git']): boolean {
  if (narrow === undefined) return true
  if (wide === undefined || !isSupersetIgnoringCase(listExcludedPatterns(narrow), listExcludedPatterns(wide)))
    return false
  return wide.include === undefined || isSupersetIgnoringCase(wide.include, narrow.include ?? ['**'])
}

function isSupersetIgnoringCase(wide: readonly string[], narrow: readonly string[]): boolean {
  const toLowerCase = (pattern: string) => pattern.toLowerCase()
  return isPatternListSuperset(wide.map(toLowerCase), narrow.map(toLowerCase))
}

function waitsAtMostAsLong(wide: PolicyRules, narrow: PolicyRules): boolean {
  if (isDeepStrictEqual(wide.minimumAgeFor, narrow.minimumAgeFor)) return narrow.minimumAge >= wide.minimumAge
  const listAges = ({ minimumAge, minimumAgeFor }: PolicyRules) => [minimumAge, ...minimumAgeFor.map(({ age }) => age)]
  return Math.min(...listAges(narrow)) >= Math.max(...listAges(wide))
}

function isSubset(some: readonly unknown[], all: readonly unknown[]): boolean {
  return some.every((rule) => all.some((other) => isDeepStrictEqual(rule, other)))
}
