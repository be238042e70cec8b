import { isMirrorError, parseOrUndefined, VERIFICATION_ERROR_CODES } from '../../../base/errors.ts'
import {
  parseModuleVersionConstraint,
  parseVersionConstraint,
  satisfiesConstraint,
} from '../../../terraform/protocol/versions/version-constraint.ts'
import { findHttpStatusOfCode } from '../../http/responses/error-response.ts'
import type { ActivityHistory, RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import {
  type CatalogItem,
  getCatalogItemPlatform,
  getVersionOfCatalogItem,
  isCatalogItemCached,
} from '../../operations/catalog/catalog-entry.ts'
import { explainUnderRule, findHidingRule, findPolicyOfRule } from '../../operations/explain/explain-request.ts'
import { type ConsoleItem, readConsoleItemFromForm } from './console-item.ts'
import { awaitPagePart, type ConsolePageContext } from './console-page.ts'
import { findStandingFailure } from './recorded-failure.ts'

/** What has become of a setting that hid an item. */
export type RuleState = { readonly violations: readonly string[] } | { readonly ending: string }

/** `violations` is what `explain` says about that setting, if it still hides the item. */
export async function checkHidingRule(
  { operations }: ConsolePageContext,
  name: string,
  rule: string,
): Promise<RuleState> {
  const { findings } = await explainUnderRule(name, rule, operations.explain.explain)
  // For an address, a partial finding is about some of its versions. For a version, it is about some callers.
  const hiding = findings.filter((each) => each.rule !== undefined && (name.includes(' ') || !each.isPartial))
  const violations = hiding.filter((each) => each.rule === rule).map(({ text }) => text)
  if (violations.length > 0) return { violations }
  const others = [...new Set(hiding.map((each) => `“${each.rule}”`))]
  if (others.length > 0) return { ending: `That rule has ended, but it is still hidden by ${others.join(' and ')}.` }
  const policy = findPolicyOfRule(rule)
  if (policy !== undefined && !operations.accessRules.read().named.has(policy))
    return { ending: 'That policy no longer exists. Have the caller try again.' }
  return { ending: 'Resolved: that rule no longer hides it.' }
}

/** Says how the cause of a rejection has ended. Undefined if it has not ended, or if that cannot be checked. */
export async function findResolution(
  context: ConsolePageContext,
  rejection: RejectedRequestSummary,
  history: ActivityHistory,
): Promise<string | undefined> {
  if (rejection.item === '') return undefined
  try {
    return await awaitPagePart('item', check(context, rejection, history))
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return undefined
  }
}

async function check(
  context: ConsolePageContext,
  rejection: RejectedRequestSummary,
  history: ActivityHistory,
): Promise<string | undefined> {
  const { item, code } = rejection
  const rule = findHidingRule(rejection)
  if (rule !== undefined) {
    const state = await checkHidingRule(context, item, rule)
    return 'ending' in state ? state.ending : undefined
  }
  const subject = await readConsoleItemFromForm(context, new URLSearchParams({ q: item }))
  if (VERIFICATION_ERROR_CODES.some((each) => each === code)) {
    const explanation = await context.operations.explain.explain(subject.address, subject.version)
    if (findStandingFailure(explanation, subject, history) !== undefined) return undefined
    return 'Resolved: its files have been verified, accepted or forgotten since.'
  }
  const status = findHttpStatusOfCode(code) ?? 0
  const endsOnceCached = status >= 500 || (status === 404 && code !== 'ORIGIN_NOT_ALLOWED')
  if (!endsOnceCached) return undefined
  return (await wasCachedSince(context, rejection, subject)) ? 'Resolved: it has been cached since.' : undefined
}

async function wasCachedSince(
  { operations }: ConsolePageContext,
  rejection: RejectedRequestSummary,
  { kind, address, cached }: ConsoleItem,
): Promise<boolean> {
  const { code, constraint, lastAt } = rejection
  // A sealed mirror did not have the item then, so its presence is proof.
  const isNew = ({ cachedAt }: { cachedAt: number }) => code === 'NOT_CACHED' || cachedAt > lastAt
  const items = cached.items.filter(isCatalogItemCached).filter(isNew)
  if (kind !== 'repository') return items.some((item) => isNeeded(item, rejection))
  if (items.length === 0 || constraint === undefined) return items.length > 0
  const { findings } = await operations.explain.explain(address, constraint)
  const wasUpdated = findings.some(({ about, at = '' }) => about === 'repository' && Date.parse(at) > lastAt)
  return wasUpdated && findings.some(({ about, verdict }) => about === 'ref' && verdict === 'ok')
}

function isNeeded(item: CatalogItem, { constraint: text, platform }: RejectedRequestSummary): boolean {
  if (platform !== undefined && getCatalogItemPlatform(item) !== platform) return false
  if (text === undefined) return true
  const parse = getCatalogItemPlatform(item) === '' ? parseModuleVersionConstraint : parseVersionConstraint
  const constraint = parseOrUndefined(() => parse(text))
  return constraint !== undefined && satisfiesConstraint(getVersionOfCatalogItem(item), constraint)
}
