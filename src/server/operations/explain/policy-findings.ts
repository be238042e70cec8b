import type { ExplainFinding, ExplainResult } from '../../../admin-api/explain.ts'
import { endSentence } from '../../../base/end-sentence.ts'
import { listFirst } from '../../../base/list-first.ts'
import {
  formatPolicyViolation,
  isAboutAddress,
  isViolationEnforced,
  type PolicyViolation,
} from '../../policy/policy.ts'

const MAX_NAMED_POLICIES = 10

/** What one named policy has against an item, without the violations of the global policy. */
export interface NamedPolicyViolations {
  readonly policy: string
  readonly violations: readonly PolicyViolation[]
}

/** `versions` names the versions that have this violation. */
export function violationToFinding(violation: PolicyViolation, versions?: string): ExplainFinding {
  const reason = `${formatPolicyViolation(violation)}${versions === undefined ? '' : ` (${versions})`}`
  if (!violation.enforced)
    return { about: 'policy', verdict: 'ok', text: endSentence(`It would be hidden by ${reason}`) }
  return {
    about: 'policy',
    verdict: 'hidden',
    text: endSentence(reason),
    rule: `${violation.policy}.${violation.rule}`,
  }
}

/**
 * Adds the named policies that hide an item. Most policies leave out the items of other teams, so the summary names
 * only those that include the address.
 */
export function addNamedPolicies(explanation: ExplainResult, named: readonly NamedPolicyViolations[]): ExplainResult {
  const hiding = named
    .map(({ policy, violations }) => ({ policy, violations: violations.filter(isViolationEnforced) }))
    .filter(({ violations }) => violations.length > 0)
  const outside = hiding.filter(({ violations }) => violations.some((each) => isAboutAddress(each) && !each.isBan))
  const inside = hiding.filter((each) => !outside.includes(each))
  const added = inside
    .flatMap(({ violations }) => violations)
    .map((violation): ExplainFinding => ({ ...violationToFinding(violation), isPartial: true }))
  if (outside.length > 0)
    added.push({ about: 'policy', verdict: 'ok', text: `It is not included in ${namePolicies(outside)}.` })
  const caveat = inside.length === 0 ? '' : ` It is hidden from callers with ${namePolicies(inside)}.`
  const { summary, findings } = explanation
  const end = findings.findLastIndex(({ about }) => about === 'policy') + 1
  return { ...explanation, summary: summary + caveat, findings: findings.toSpliced(end, 0, ...added) }
}

function namePolicies(policies: readonly NamedPolicyViolations[]): string {
  const names = policies.map(({ policy }) => policy)
  return `the ${names.length === 1 ? 'policy' : 'policies'} ${listFirst(names, MAX_NAMED_POLICIES)}`
}
