import { z } from 'zod'
import { parseOrUndefined } from '../../base/errors.ts'
import { type AddressPattern, parseAddressPattern } from '../../terraform/protocol/address-pattern.ts'
import {
  expandExclusion,
  listExcludedPatterns,
  MAX_BAN_REASON_LENGTH,
  normalizeBanReason,
} from '../../terraform/protocol/ban-reason.ts'
import { findMirroredProgramByAddress } from '../../terraform/protocol/programs.ts'
import {
  formatVersionConstraint,
  parseVersionConstraint,
} from '../../terraform/protocol/versions/version-constraint.ts'
import type { Policy } from './policy.ts'

/** Printing a constraint fills in its numbers and spaces, so it can outgrow the limit of the configuration. */
const MAX_CONSTRAINT_LENGTH = 16_000

const addressPatternSchema = z.custom<AddressPattern>(
  (text) =>
    typeof text === 'string' && (parseAddressPattern(text, 'provider') ?? parseAddressPattern(text, 'module')) === text,
)
const constraintSchema = z.string().refine((text) => parseOrUndefined(() => parseConstraint(text)) !== undefined)
const repositoryPatternSchema = z.string().regex(/^\P{C}+$/u)

const EXCLUDE_LISTS = ['providers', 'modules', 'git', 'programs'] as const

/** `rule` is `versions`, or the key of an `exclude` list. */
const BanReason = z.object({
  rule: z.string(),
  pattern: z.string(),
  constraint: z.string().optional(),
  reason: z.string(),
})
type BanReason = z.infer<typeof BanReason>

/**
 * The bans of one mirror or fleet at one time: `versions` and the `exclude` lists of its enforced global policy. Keys
 * of a later release are kept, so that the list is passed on unchanged.
 */
export const BanList = z.looseObject({
  mirror: z.uuid(),
  /** Comparable only with other times of the same mirror. */
  exportedAt: z.iso.datetime(),
  versions: z.array(z.object({ pattern: addressPatternSchema, constraint: constraintSchema })),
  exclude: z.object({
    providers: z.array(addressPatternSchema),
    modules: z.array(addressPatternSchema),
    git: z.array(repositoryPatternSchema),
    programs: z.array(addressPatternSchema),
  }),
  /**
   * A list of `BanReason`. It is beside the rules, because 2.0.0 drops unknown keys inside them. It is checked only
   * when it is read, because an unreadable reason must not stop a ban.
   */
  reasons: z.unknown().optional(),
})
export type BanList = z.infer<typeof BanList>

export type BanRules = Pick<BanList, 'versions' | 'exclude' | 'reasons'>

/** Empty if there is no policy, or if it only reports. */
export function extractBanRules(configured: Omit<Policy, 'name'> | undefined): BanRules {
  const policy = configured?.enforce ? configured : undefined
  const { versions = [], providers, modules, git, programs } = policy ?? {}
  const written = versions.map((rule) => ({ ...rule, constraint: formatVersionConstraint(rule.constraint) }))
  const reasons = [
    ...written.map((entry) => ({ rule: 'versions', ...entry })),
    ...EXCLUDE_LISTS.flatMap((rule) =>
      (policy?.[rule]?.exclude ?? []).map((entry) => ({ rule, ...expandExclusion<string>(entry) })),
    ),
  ].filter(({ reason }) => reason !== undefined)
  return {
    versions: written.map(({ pattern, constraint }) => ({ pattern, constraint })),
    exclude: {
      providers: listExcludedPatterns(providers),
      modules: listExcludedPatterns(modules),
      git: listExcludedPatterns(git),
      programs: listExcludedPatterns(programs),
    },
    ...(reasons.length > 0 && { reasons }),
  }
}

export function hasBans({ versions, exclude }: BanRules): boolean {
  return versions.length > 0 || Object.values(exclude).some((patterns) => patterns.length > 0)
}

/** The policy that hides what the list bans, and nothing else. */
export function toBanPolicy(list: BanList): Policy {
  const { mirror, exportedAt, versions, exclude } = list
  const keyOf = ({ rule, pattern, constraint }: Omit<BanReason, 'reason'>) =>
    JSON.stringify([rule, pattern, constraint])
  const reasons = Map.groupBy(readReasons(list), keyOf)
  // Each reason is used once, so that a repeated rule without a reason stays without one.
  const takeReason = (entry: Omit<BanReason, 'reason'>) => reasons.get(keyOf(entry))?.shift()?.reason
  const select = <Pattern extends string>(rule: string, patterns: readonly Pattern[]) => ({
    exclude: patterns.map((pattern) => {
      const reason = takeReason({ rule, pattern })
      return reason === undefined ? pattern : { pattern, reason }
    }),
  })
  return {
    name: 'importedBans',
    importedFrom: { mirror, exportedAt },
    providers: select('providers', exclude.providers),
    modules: select('modules', exclude.modules),
    git: select('git', exclude.git),
    programs: select('programs', exclude.programs),
    versions: versions.map(({ pattern, constraint }) => {
      const reason = takeReason({ rule: 'versions', pattern, constraint })
      return { pattern, constraint: parseConstraint(constraint), ...(reason && { reason }) }
    }),
    minimumAge: 0,
    minimumAgeFor: [],
    preReleases: true,
    signers: [],
    enforce: true,
  }
}

/** The newest list of each mirror, in the order of their IDs. Of two lists with the same time, the first one stays. */
export function selectNewestBanLists(lists: readonly BanList[]): BanList[] {
  const newest = new Map<string, BanList>()
  for (const list of lists) {
    const known = newest.get(list.mirror)
    if (known === undefined || Date.parse(list.exportedAt) > Date.parse(known.exportedAt)) newest.set(list.mirror, list)
  }
  return [...newest.values()].sort((a, b) => (a.mirror < b.mirror ? -1 : 1))
}

/** A phrase for each pattern, under a key that stays the same when its constraint changes. */
export function describeBanRules({ versions, exclude: { git, ...addresses } }: BanRules): Map<string, string> {
  const phrases = new Map<string, string>()
  for (const [pattern, rules] of Map.groupBy(versions, (rule) => rule.pattern)) {
    const constraints = rules.map(({ constraint }) => `"${constraint}"`).join(' and ')
    phrases.set(pattern, `${formatPattern(pattern)} must satisfy ${constraints}`)
  }
  const excluded = [...Object.values(addresses).flat().map(formatPattern), ...git.map((pattern) => `git::${pattern}`)]
  for (const pattern of excluded) phrases.set(`exclude ${pattern}`, `${pattern} is excluded`)
  return phrases
}

/** The quoted reasons of each pattern, under the keys of `describeBanRules`. */
export function describeBanReasons(rules: BanRules): Map<string, string> {
  const byKey = Map.groupBy(readReasons(rules), ({ rule, pattern }) => {
    if (rule === 'versions') return pattern
    return `exclude ${rule === 'git' ? `git::${pattern}` : formatPattern(pattern)}`
  })
  return new Map(Array.from(byKey, ([key, group]) => [key, group.map(({ reason }) => `"${reason}"`).join(' and ')]))
}

/** Another mirror has written them, so the limits of the configuration are applied again. */
function readReasons({ reasons }: BanRules): BanReason[] {
  return (Array.isArray(reasons) ? reasons : []).flatMap((each) => {
    const entry = BanReason.safeParse(each).data
    const reason = normalizeBanReason(entry?.reason.slice(0, MAX_BAN_REASON_LENGTH) ?? '')
    return entry === undefined || reason === '' ? [] : { ...entry, reason }
  })
}

function formatPattern(pattern: string): string {
  return findMirroredProgramByAddress(pattern)?.name ?? pattern
}

function parseConstraint(text: string) {
  return parseVersionConstraint(text, { maxLength: MAX_CONSTRAINT_LENGTH })
}
