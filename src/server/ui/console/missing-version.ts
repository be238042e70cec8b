import { html } from 'hono/html'
import { parseOrUndefined } from '../../../base/errors.ts'
import { parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import {
  findExactVersionInConstraint,
  lowestPossibleVersion,
  parseVersionConstraint,
  satisfiesConstraint,
  type VersionConstraint,
} from '../../../terraform/protocol/versions/version-constraint.ts'
import { parseHiddenVersions } from '../../mirror/visibility/hidden-versions.ts'
import type { ActivityHistory, CallerItemUsageSummary } from '../../operations/activity/activity-history.ts'
import { sortActivityByLatestRequest } from '../../operations/activity/activity-log.ts'
import { formatNewestVersions } from '../../operations/kinds/explain-findings.ts'
import { renderHtmlTable } from '../elements.ts'
import { formatDayAndTime } from '../format.ts'
import type { ClientError } from './client-error.ts'
import { type ConsolePageContext, renderCallerLinks, renderItemLink } from './console-page.ts'
import { renderLogMessageAsHtml } from './message.ts'
import { type ExplainedCause, explainPresentState } from './present-state.ts'
import { getPolicyRemedy } from './remedies.ts'
import { checkHidingRule } from './resolution.ts'

/** The versions that one setting kept out of some callers' lists. */
interface Hiding {
  readonly rule: string
  /** Ascending. */
  readonly versions: readonly Version[]
  /** The most recent first. */
  readonly lists: readonly CallerItemUsageSummary[]
}

/** Explains why a client found no version of a provider or module that it could use. */
export async function explainMissingVersion(
  context: ConsolePageContext,
  address: string,
  error: ClientError,
  history: ActivityHistory,
): Promise<ExplainedCause> {
  const item = parseFullItemAddress(address)
  const known = await context.operations.explain.listKnownVersions(item)
  const lists = history.lists.filter((list) => list.item === address)
  // The only version in a module's error is the newest one that the client could have used.
  const text = item.kind === 'module' ? undefined : (error.constraint ?? error.versions[0])
  const constraint = text === undefined ? undefined : parseOrUndefined(() => parseVersionConstraint(text))
  if (constraint === undefined) {
    const hidings = findHidings(lists, known, 'some')
    const lead = 'The error does not say which version the client needs.'
    const content =
      hidings.length === 0
        ? html`<p>${lead} No policy has hidden a version from any caller’s latest list.</p>${(await explainPresentState(context, address)).content}`
        : html`<p>${lead} If it is one of these, a policy hid it.</p>${await renderHidings(context, address, hidings)}`
    return { content, isCertain: false }
  }
  const matching = known.filter((version) => satisfiesConstraint(version, constraint))
  const hidings = findHidings(lists, matching, 'all')
  if (hidings.length === 0)
    return await explainUnrecorded(context, address, { text, constraint }, { known, matching }, lists)
  const lead = html`<p>The client needs <code>${text}</code>, and a policy left that out of the version list.</p>`
  return { content: html`${lead}${await renderHidings(context, address, hidings)}`, isCertain: true }
}

/** `needed` says how many of the versions a list must have lacked to make its caller fail. */
function findHidings(
  lists: readonly CallerItemUsageSummary[],
  versions: readonly Version[],
  needed: 'some' | 'all',
): Hiding[] {
  const byText = Map.groupBy(lists, ({ hidden = '' }) => hidden)
  const found = [...byText].flatMap(([text, group]) => {
    const findRules = parseHiddenVersions(text)
    if (needed === 'all' && versions.some((version) => findRules(version).length === 0)) return []
    return versions.flatMap((version) => findRules(version).map((rule) => ({ rule, version, group })))
  })
  return Array.from(
    Map.groupBy(found, ({ rule }) => rule),
    ([rule, entries]) => {
      const hidden = new Set(entries.map(({ version }) => version))
      const groups = new Set(entries.map(({ group }) => group))
      return {
        rule,
        versions: versions.filter((version) => hidden.has(version)),
        lists: sortActivityByLatestRequest([...groups].flat()),
      }
    },
  )
}

async function renderHidings(context: ConsolePageContext, address: string, hidings: readonly Hiding[]) {
  const rows = hidings.map(async (hiding) => {
    const name = `${address} ${hiding.versions.at(-1)}`
    const callers = [...new Set(hiding.lists.map(({ caller, project }) => project || caller))]
    return { ...hiding, name, callers, state: await checkHidingRule(context, name, hiding.rule) }
  })
  return renderHtmlTable('Versions that were hidden from callers', await Promise.all(rows), [
    {
      title: 'What',
      style: 'what',
      cell: ({ name, versions, callers }) =>
        html`${renderItemLink(context, name)} ${versions.length > 1 && html`<small>and ${formatNewestVersions(versions.slice(0, -1))}</small>`} <small>hidden from ${renderCallerLinks(callers)}</small>`,
    },
    { title: 'When', style: 'when', cell: ({ lists }) => formatDayAndTime(lists[0]?.lastAt ?? 0, context.now) },
    {
      title: 'Why',
      cell: ({ rule, state }) =>
        renderLogMessageAsHtml(
          'ending' in state ? `it was hidden by ${rule}` : `it is hidden by ${state.violations.join(' ')}`,
        ),
    },
    {
      title: 'What to do',
      style: 'what',
      cell: ({ rule, state }) => ('ending' in state ? state.ending : getPolicyRemedy(rule)),
    },
  ])
}

/** No caller is recorded from whom the versions were hidden. */
async function explainUnrecorded(
  context: ConsolePageContext,
  address: string,
  { text, constraint }: { text: string | undefined; constraint: VersionConstraint },
  { known, matching }: Record<'known' | 'matching', readonly Version[]>,
  lists: readonly CallerItemUsageSummary[],
): Promise<ExplainedCause> {
  const needs = html`The client needs <code>${text}</code>`
  if (lowestPossibleVersion(constraint) === undefined)
    return {
      content: html`<p>${needs}, which no version can satisfy. The mirror is not the cause.</p>`,
      isCertain: true,
    }
  // A client takes the newest version that it sees.
  const views = [...new Set(lists.map(({ hidden = '' }) => hidden))].map(parseHiddenVersions)
  const isSeen = (version: Version) => views.some((findRules) => findRules(version).length === 0)
  const version = matching.findLast(isSeen) ?? matching.at(-1) ?? findExactVersionInConstraint(constraint)
  const unknown = html`<p>The mirror knows no such version. It knows ${formatNewestVersions(known) || 'none'}.</p>`
  const name = version === undefined ? address : `${address} ${version}`
  const { content, isCertain } = await explainPresentState(context, name, matching.length === 0 && unknown)
  return { content: html`<p>${needs}.</p>${content}`, isCertain }
}
