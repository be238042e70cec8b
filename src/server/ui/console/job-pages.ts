import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import { type Job, type JobItem, JobItemOutcome, type UncoveredDependency } from '../../../admin-api/jobs.ts'
import { describeVerifiedItem, summarizeVerification } from '../../../admin-api/verify-summary.ts'
import { CATALOG_PAGE_SIZE } from '../../operations/catalog/catalog.ts'
import { paginateJobs } from '../../operations/jobs/background-job-service.ts'
import { JOB_RETENTION_NOTE } from '../../operations/jobs/ended-jobs.ts'
import type { HtmlMarkup } from '../code-block.ts'
import {
  type HtmlContent,
  readPageCursor,
  renderBreakableName,
  renderForwardOnlyPager,
  renderHtmlTable,
  renderPageHeading,
  renderSection,
  renderStatusBadge,
  updateQueryString,
} from '../elements.ts'
import { formatAsSentence, formatCountWithNoun, formatDayAndTime, formatDuration } from '../format.ts'
import type { ConsoleAction } from './action.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  hasWriteRole,
  type RenderedConsolePage,
  renderItemLink,
  renderPostForm,
  stripDefaultOrigin,
} from './console-page.ts'
import { renderLogMessageAsHtml } from './message.ts'
import { renderWarmForm } from './warm-form-fields.ts'

const VERBS = { warm: 'Warm', verify: 'Verify' }
const JOBS_PER_PAGE = 20

/** Running and finished jobs, and the form that starts one. */
export async function renderJobListPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { operations, url, now } = context
  const onlyFailed = url.searchParams.get('result') === 'failed'
  // One listing, so that a job that ends meanwhile is shown exactly once. The mirror keeps only a few hundred jobs.
  const { items } = await operations.jobs.list({ limit: Number.POSITIVE_INFINITY })
  const { items: finished, next } = paginateJobs(
    items.filter((job) => !isRunning(job)),
    { ...readPageCursor(url), limit: JOBS_PER_PAGE, ...(onlyFailed && { succeeded: false }) },
  )
  const link = (job: DeepReadonly<Job>) =>
    html`<a href="${buildConsoleUrl('job', { id: job.id })}">${renderBreakableName(nameJob(context, job))}</a>`
  const running = items
    .filter(isRunning)
    .map(
      (job) =>
        html`<p><strong>${link(job)}</strong><br><span class="soft">${describeStart(job, now)}</span></p>${progress(job, now)}`,
    )
  const list = renderHtmlTable('Finished jobs, newest first', finished, [
    { title: 'Job', cell: link },
    { title: 'Started by', style: 'starter', cell: renderStarter },
    { title: 'Result', style: 'verdict', cell: result },
    {
      title: 'Items',
      style: 'short',
      cell: (job) => `${job.outcomes.done + job.outcomes.held} of ${job.progress.total}`,
    },
    { title: 'Finished', style: 'short', cell: ({ finishedAt }) => finishedAt && formatDayAndTime(finishedAt, now) },
    { title: 'Took', style: 'number', cell: (job) => job.startedAt && formatDuration(elapsedMs(job, now)) },
  ])
  const warmButton = hasWriteRole(context) && html`<a class="button" href="#text">Warm the cache</a>`
  const filter = renderResultFilter(url, 'Jobs by result', { name: 'result', current: onlyFailed ? 'failed' : '' }, [
    ['', 'All'],
    ['failed', 'Failed or cancelled'],
  ])
  const finishedJobs = finished.length === 0 ? html`<p class="soft">There are no such jobs.</p>` : list
  const retention = html`<p class="soft">${formatAsSentence(JOB_RETENTION_NOTE)}</p>`
  const main = html`${renderPageHeading('Jobs', undefined, warmButton)}
<div data-live="jobs">${running.length > 0 && renderSection('Running', formatCountWithNoun(running.length, 'job'), running)}
${renderSection('Finished', retention, html`${filter}${finishedJobs}${renderForwardOnlyPager(url, next)}`)}</div>
${hasWriteRole(context) && renderSection('Warm the cache', 'Fetches packages before anyone needs them.', renderWarmForm(context))}`
  return { title: 'Jobs', tab: 'Jobs', main }
}

/** One job: its progress, what it did not cover, its warnings and its items. */
export async function renderJobPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { operations, url, now } = context
  const job = await operations.jobs.get(jobIdIn(url.searchParams))
  const outcome = JobItemOutcome.safeParse(url.searchParams.get('outcome')).data
  const { items, next } = await operations.jobs.items(job.id, {
    ...readPageCursor(url),
    limit: CATALOG_PAGE_SIZE,
    ...(outcome && { outcome }),
  })
  const cancel = renderPostForm(
    context,
    'cancel',
    html`<input type="hidden" name="id" value="${job.id}"><button>Cancel job</button>`,
  )
  const warmFilters = [
    ['done', `Fetched ${job.outcomes.done}`],
    ['held', `Already cached ${job.outcomes.held}`],
  ] as const
  const filterBar = renderResultFilter(url, 'Items by result', { name: 'outcome', current: outcome ?? '' }, [
    ['', `All ${job.progress.total}`],
    ['failed', `Failed ${countJobFailures(job)}`],
    ...(job.kind === 'warm' ? warmFilters : []),
  ])
  const outcomes = {
    done: renderStatusBadge('good', 'Fetched'),
    held: renderStatusBadge('open', job.kind === 'warm' ? 'Already cached' : 'Skipped'),
    notPublished: renderStatusBadge('warning', 'Not published'),
    refused: renderStatusBadge('bad', 'Rejected'),
    failed: renderStatusBadge('bad', 'Failed'),
  }
  const stateOf = (item: DeepReadonly<JobItem>): HtmlContent => {
    if (job.kind === 'verify' && item.outcome === 'done') return renderVerifiedItem(item)
    if (item.outcome !== null) return outcomes[item.outcome]
    if (!isRunning(job)) return 'Skipped'
    return item.bytes > 0 ? 'In progress' : 'Waiting'
  }
  const list = renderHtmlTable('Items of this job', items, [
    { title: 'Item', cell: ({ item }) => renderItemLink(context, item) },
    {
      title: 'Result',
      cell: (item) =>
        html`${stateOf(item)} ${item.reason && html`<small>${renderLogMessageAsHtml(item.reason)} <code>${item.code}</code></small>`}`,
    },
    {
      title: 'Size',
      style: 'number',
      cell: ({ totalBytes }) => totalBytes !== undefined && prettyBytes(totalBytes),
    },
  ])
  const title = nameJob(context, job)
  const unlisted = outcome === undefined && next === undefined && (await renderUnlistedItems(context, job))
  const none = html`<p class="soft">There are no such items.</p>`
  const matchingItems = items.length === 0 ? unlisted || none : html`${list}${unlisted}`
  const main = html`<div class="head"><div><p class="up"><a href="jobs">Jobs</a></p><h1 class="job">${renderBreakableName(title)}</h1><p class="soft">${describeStart(job, now)}</p></div>
<div data-live="cancel">${isRunning(job) && hasWriteRole(context) && cancel}</div></div>
<div data-live="progress">${stateSection(job, now)}
${notCovered(job)}${warnings(job)}</div>
<div data-live="items">${renderSection('Items', '', html`${filterBar}${matchingItems}${renderForwardOnlyPager(url, next)}`)}</div>`
  return { title, tab: 'Jobs', main }
}

/** Needs no confirmation, because the items that the job has fetched stay cached. */
export const cancelJobConsoleAction: ConsoleAction = {
  auditName: 'cancelJob',
  async run({ operations }, form, change) {
    await change.begin(jobIdIn(form))
    return buildConsoleUrl('job', { id: (await operations.jobs.cancel(change.target)).id })
  },
}

export function countJobFailures({ outcomes }: DeepReadonly<Job>): number {
  return outcomes.failed + outcomes.refused + outcomes.notPublished
}

/** The bucket of a fleet has only the items that have a result. Only the replica that runs a job knows the others. */
async function renderUnlistedItems({ operations }: ConsolePageContext, job: DeepReadonly<Job>): Promise<HtmlContent> {
  const { done, total } = job.progress
  if (operations.replica === undefined || done === total) return false
  const unlisted = total - (await operations.jobs.items(job.id, { limit: total })).items.length
  if (unlisted <= 0) return false
  const count = formatCountWithNoun(unlisted, 'item')
  const text = isRunning(job)
    ? `Another replica runs this job, so an item is listed here once it has a result. Still to come: ${count}.`
    : `The job ended without a result for ${count}.`
  return html`<p class="soft">${text}</p>`
}

/** Links that set the query parameter `name`. Each option is a value and its label. */
function renderResultFilter(
  url: URL,
  title: string,
  { name, current }: { name: string; current: string },
  options: readonly (readonly [string, string])[],
): HtmlMarkup {
  const links = options.map(
    ([value, label]) =>
      html`<a href="${updateQueryString(url, { [name]: value })}"${value === current && html` aria-current="true"`}>${label}</a>`,
  )
  return html`<nav class="filter" aria-label="${title}">${links}</nav>`
}

function renderVerifiedItem(item: DeepReadonly<JobItem>): HtmlMarkup {
  const label = describeVerifiedItem(item).replace(/^./, (first) => first.toUpperCase())
  return renderStatusBadge(item.reason === undefined ? 'good' : 'warning', label)
}

function nameJob(context: ConsolePageContext, { kind, subject = 'the cache' }: DeepReadonly<Job>): string {
  return `${VERBS[kind]} ${stripDefaultOrigin(context, subject)}`
}

function renderStarter({ startedBy }: DeepReadonly<Job>): HtmlContent {
  if (startedBy === undefined) return false
  return startedBy === null ? 'The mirror' : renderBreakableName(startedBy)
}

function describeStart({ startedBy, createdAt }: DeepReadonly<Job>, now: number): string {
  const by = startedBy === undefined ? '' : ` by ${startedBy ?? 'the mirror'}`
  return `Started${by}: ${formatDayAndTime(createdAt, now)}`
}

function isRunning({ state }: DeepReadonly<Job>): boolean {
  return state === 'queued' || state === 'running'
}

function elapsedMs({ startedAt, finishedAt }: DeepReadonly<Job>, now: number): number {
  return startedAt === undefined ? 0 : (finishedAt === undefined ? now : Date.parse(finishedAt)) - Date.parse(startedAt)
}

function stateSection(job: DeepReadonly<Job>, now: number): HtmlMarkup {
  if (!isRunning(job)) return renderSection('Result', '', html`<p>${result(job)}</p>`)
  return renderSection(job.state === 'queued' ? 'Queued' : 'Running', '', progress(job, now))
}

function progress(job: DeepReadonly<Job>, now: number): HtmlMarkup {
  const { done, total, bytes, totalBytes } = job.progress
  const seconds = elapsedMs(job, now) / 1_000
  // Sizes become known only when downloads start, so they cannot be the measure of a large job.
  const share = Math.min(totalBytes ? bytes / totalBytes : 1, (done + 1) / (total + 1))
  const speed = seconds >= 1 && html`<span>${prettyBytes(bytes / seconds)}/s</span>`
  return html`<div class="live" data-running><progress max="1" value="${total === 0 ? 0 : share.toFixed(3)}" aria-label="Progress"></progress>
<p class="row soft"><span>${done} of ${formatCountWithNoun(total, 'item')}</span> <span>${prettyBytes(bytes)}</span> ${speed}</p>
<noscript><p><a href="">Reload</a> to see the progress.</p></noscript></div>`
}

function result(job: DeepReadonly<Job>): HtmlMarkup {
  if (job.state === 'cancelled') return renderStatusBadge('open', 'Cancelled')
  const [failed, uncovered] = [countJobFailures(job), job.coverage?.notCoveredCount]
  const warned = job.coverage?.warnings?.length
  const counts = [
    failed && `${failed} failed`,
    uncovered && `${uncovered} not covered`,
    warned && formatCountWithNoun(warned, 'warning'),
  ]
  const gaps = counts.filter(Boolean).join(', ')
  const badge = job.succeeded
    ? renderStatusBadge(gaps ? 'warning' : 'good', 'Succeeded')
    : renderStatusBadge('bad', 'Failed')
  return html`${badge} <small>${job.reason ? formatAsSentence(job.reason) : (summarizeVerification(job) ?? gaps)}</small>`
}

function notCovered({ coverage }: DeepReadonly<Job>): HtmlContent {
  if (!coverage?.notCoveredCount) return false
  const list = renderFindings('What init needs but this job did not fetch', coverage.notCovered)
  return renderSection('Not covered', `${coverage.notCovered.length} of ${coverage.notCoveredCount}`, list)
}

function warnings({ coverage }: DeepReadonly<Job>): HtmlContent {
  if (coverage?.warnings === undefined) return false
  const list = renderFindings('Warnings of this job', coverage.warnings)
  return renderSection('Warnings', 'They do not fail the job.', list)
}

function renderFindings(caption: string, findings: readonly UncoveredDependency[]): HtmlContent {
  return renderHtmlTable(caption, findings, [
    { title: 'Where', cell: ({ file, line }) => `${file || 'The request'}${line ? `:${line}` : ''}` },
    { title: 'Why', cell: ({ reason }) => formatAsSentence(reason) },
    { title: 'What to do', cell: ({ remedy }) => formatAsSentence(remedy) },
  ])
}

function jobIdIn(form: URLSearchParams): string {
  return (form.get('id') ?? '').slice(0, 64)
}
