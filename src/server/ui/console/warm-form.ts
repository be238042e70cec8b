import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import { findWarmPlanFailure } from '../../../admin-api/job-failure.ts'
import type { WarmDryRunResponse } from '../../../admin-api/warm.ts'
import { endSentence } from '../../../base/end-sentence.ts'
import { describeWarm } from '../../admin/warm-routes.ts'
import { TARGET_WORDS } from '../../operations/audit/audit-target.ts'
import { type HtmlContent, renderErrorNotice, renderPageHeading } from '../elements.ts'
import { formatCountWithNoun } from '../format.ts'
import { type ConsoleAction, renderConfirmationPage } from './action.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  type RenderedConsolePage,
  stripDefaultOrigin,
} from './console-page.ts'
import { readWarmForm, renderWarmForm, withWarmListLines } from './warm-form-fields.ts'

type WarmPlan = DeepReadonly<WarmDryRunResponse>

const MAX_LISTED = 20
/** A link would lose the pasted text. */
const CANCEL_BUTTON = html`<button formaction="warm-preview" name="edit">Cancel</button>`

/** The preview is a dry run. If it is canceled, or cannot go on, the form comes back with its text. */
export const warmCacheConsoleAction: ConsoleAction = {
  auditName: 'warm',
  async preview(context, form) {
    if (form.has('edit')) return renderFormPage(context, form)
    try {
      const plan = await context.operations.warm.plan({ ...readWarmForm(form), dryRun: true }, context.signal)
      return renderPlanPage(context, form, plan)
    } catch (error) {
      const problem = context.report(withWarmListLines(error, form))
      return { ...renderFormPage(context, form, renderErrorNotice(problem)), status: problem.status }
    }
  },
  async run({ operations }, form, change) {
    const request = readWarmForm(form)
    await change.begin(describeWarm(request) ?? 'nothing', { platforms: request.platforms })
    const { id } = await operations.warm.start({ ...request, strict: true }, change)
    change.target += TARGET_WORDS.job + id
    return buildConsoleUrl('job', { id })
  },
}

function renderFormPage(context: ConsolePageContext, form: URLSearchParams, notice?: HtmlContent): RenderedConsolePage {
  const title = 'Warm the cache'
  return { title, tab: 'Jobs', main: html`${renderPageHeading(title)}${notice}${renderWarmForm(context, form)}` }
}

function renderPlanPage(context: ConsolePageContext, form: URLSearchParams, plan: WarmPlan): RenderedConsolePage {
  const { fetch = [], held = [] } = Object.groupBy(plan.items, ({ outcome }) => outcome)
  const failures = listFailures(context, plan)
  const warnings = (plan.coverage?.warnings ?? []).map(({ reason, remedy }) => `Warning: ${reason}. ${remedy}`)
  const hidden = plan.items
    .filter(({ isHidden }) => isHidden)
    .map(({ item, reason }) => endSentence(`Clients cannot install ${stripDefaultOrigin(context, item)}: ${reason}`))
  const problems = [...failures, ...hidden, ...warnings]
  const shownProblems = problems.slice(0, MAX_LISTED)
  if (problems.length > MAX_LISTED) shownProblems.push(`There are ${problems.length - MAX_LISTED} more problems.`)

  if (fetch.length + held.length === 0 && failures.length > 0) {
    const list = shownProblems.map((problem) => html`<li>${problem}</li>`)
    const notice = html`<div class="notice" role="alert"><p>None of this can be fetched.</p><ul>${list}</ul></div>`
    return { ...renderFormPage(context, form, notice), status: 422 }
  }

  const unreadModules = fetch.filter(({ hasUnknownDependencies }) => hasUnknownDependencies).length
  const count = `${formatCountWithNoun(fetch.length, 'item')}${unreadModules > 0 ? ' and any dependencies' : ''}`
  const willFail = findWarmPlanFailure(plan, { strict: true }) !== undefined
  const canSucceed = held.length > 0 && !willFail
  // A job that succeeds ends the alert about the last one, even if it fetches nothing.
  const button = fetch.length > 0 ? `Fetch ${count}` : canSucceed && 'Run it anyway'
  return renderConfirmationPage(context, {
    title: fetch.length === 0 ? 'There is nothing to fetch' : `Fetch ${count}?`,
    effects: [
      ...fetch.slice(0, MAX_LISTED).map(({ item }) => `Fetches ${stripDefaultOrigin(context, item)}.`),
      fetch.length > MAX_LISTED && `Fetches ${fetch.length - MAX_LISTED} more.`,
      unreadModules > 0 &&
        `Also fetches the providers and modules that ${formatCountWithNoun(unreadModules, 'uncached module')} may need. They are not counted here, because only the download shows them.`,
      fetch.length > 0 && describeSize(plan, fetch.length),
      held.length > 0 && `Already cached: ${formatCountWithNoun(held.length, 'item')}.`,
      ...shownProblems,
      willFail && fetch.length > 0 && html`<strong>The job will fail</strong>, but what it fetches stays cached.`,
    ],
    action: 'warm',
    fields: [...form].filter(([name]) => name !== 'csrf'),
    button,
    back: CANCEL_BUTTON,
  })
}

function listFailures(context: ConsolePageContext, { items, coverage }: WarmPlan): string[] {
  const failed = items.filter(({ outcome }) => outcome !== 'fetch' && outcome !== 'held')
  const uncovered = (coverage?.notCovered ?? []).filter(({ item }) => item === undefined)
  return [
    ...failed.map(({ item, reason }) => `${stripDefaultOrigin(context, item)} cannot be fetched: ${reason}`),
    ...uncovered.map(({ reason, remedy }) => `Not covered: ${reason}. ${remedy}`),
  ]
}

function describeSize({ bytes, unknownSizes }: WarmPlan, count: number): string {
  if (unknownSizes === count) return 'The sizes are not known yet.'
  return `Downloads ${unknownSizes > 0 ? 'at least ' : ''}${prettyBytes(bytes)}.`
}
