import { html } from 'hono/html'
import type { Fixed } from '../../../admin-api/common.ts'
import { type Job, type JobItem, JobOutcome } from '../../../admin-api/jobs.ts'
import { PAGE_SIZE } from '../../operations/catalog/catalog.ts'
import type { Markup } from '../code-block.ts'
import { badge, type Content, forwardPager, heading, positionIn, section, table, withQuery } from '../elements.ts'
import { formatCount, formatDuration, formatMoment, formatSentence } from '../format.ts'
import { formatSize } from '../state-line.ts'
import type { Action } from './action.ts'
import { type ConsolePage, type ConsoleVisit, consoleLink, itemLink, mayChange, postForm } from './console-visit.ts'
import { message } from './message.ts'
import { warmForm } from './warm-form.ts'

const NAMES = { warm: 'Warm the cache', verify: 'Verify the cache' }
const JOBS_PER_PAGE = 20

/** Running and finished jobs, and the form that starts one. */
export async function jobsPage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { operations, url, now } = visit
  const { items, next } = await operations.jobs.list({ ...positionIn(url), limit: JOBS_PER_PAGE })
  const link = ({ id, kind }: Fixed<Job>) => html`<a href="${consoleLink('job', { id })}">${NAMES[kind]}</a>`
  const running = items
    .filter(isRunning)
    .map(
      (job) =>
        html`<p><strong>${link(job)}</strong> <span class="soft">${formatMoment(job.createdAt, now)}</span></p>${progress(job, now)}`,
    )
  const finished = items.filter((job) => !isRunning(job))
  const list = table('Finished jobs, newest first', finished, [
    { title: 'Job', cell: link },
    { title: 'Result', cell: result },
    { title: 'Items', cell: (job) => `${job.outcomes.done + job.outcomes.held} of ${job.progress.total}` },
    { title: 'Finished', style: 'short', cell: ({ finishedAt }) => finishedAt && formatMoment(finishedAt, now) },
    { title: 'Took', style: 'number', cell: (job) => job.startedAt && formatDuration(elapsedMs(job, now)) },
  ])
  const main = html`${heading('Jobs', undefined, mayChange(visit) && html`<a class="button" href="#text">Warm the cache</a>`)}
<div data-live="jobs">${running.length > 0 && section('Running', formatCount(running.length, 'job'), running)}
${section('Finished', '', html`${finished.length === 0 ? html`<p class="soft">No job has finished yet.</p>` : list}${forwardPager(url, next)}`)}</div>
${mayChange(visit) && section('Warm the cache', 'Fetches packages before anyone needs them.', warmForm(visit))}`
  return { title: 'Jobs', tab: 'Jobs', main }
}

/** One job: its progress, what it did not cover, and its items. */
export async function jobPage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { operations, url, now } = visit
  const job = await operations.jobs.get(jobIdIn(url.searchParams))
  const outcome = JobOutcome.safeParse(url.searchParams.get('outcome')).data
  const { items, next } = await operations.jobs.items(job.id, {
    ...positionIn(url),
    limit: PAGE_SIZE,
    ...(outcome && { outcome }),
  })
  const cancel = postForm(
    visit,
    'cancel',
    html`<input type="hidden" name="id" value="${job.id}"><button>Cancel job</button>`,
  )
  const [doneWord, heldWord] = job.kind === 'warm' ? ['Fetched', 'Already cached'] : ['Done', 'Intact']
  const filters = [
    ['', `All ${job.progress.total}`],
    ['failed', `Failed ${countFailures(job)}`],
    ['done', `${doneWord} ${job.outcomes.done}`],
    ['held', `${heldWord} ${job.outcomes.held}`],
  ].map(
    ([value = '', label]) =>
      html`<a href="${withQuery(url, { outcome: value })}"${value === (outcome ?? '') && html` aria-current="true"`}>${label}</a>`,
  )
  const outcomes = {
    done: badge('good', doneWord),
    held: badge('open', heldWord),
    notPublished: badge('warning', 'Not published'),
    refused: badge('bad', 'Rejected'),
    failed: badge('bad', 'Failed'),
  }
  const stateOf = (item: Fixed<JobItem>): Content =>
    item.outcome !== null
      ? outcomes[item.outcome]
      : !isRunning(job)
        ? 'Skipped'
        : item.bytes > 0
          ? 'In progress'
          : 'Waiting'
  const list = table('Items of this job', items, [
    { title: 'Item', cell: ({ item }) => itemLink(visit, item) },
    {
      title: 'Result',
      cell: (item) =>
        html`${stateOf(item)} ${item.reason && html`<small>${message(item.reason)} <code>${item.code}</code></small>`}`,
    },
    { title: 'Size', style: 'number', cell: ({ totalBytes }) => totalBytes !== undefined && formatSize(totalBytes) },
  ])
  const main = html`<div class="head"><div><p class="up"><a href="jobs">Jobs</a></p><h1>${NAMES[job.kind]}</h1><p class="soft">Started: ${formatMoment(job.createdAt, now)}</p></div>
<div data-live="cancel">${isRunning(job) && mayChange(visit) && cancel}</div></div>
<div data-live="progress">${isRunning(job) ? section(job.state === 'queued' ? 'Queued' : 'Running', '', progress(job, now)) : section('Result', '', html`<p>${result(job)}</p>`)}
${notCovered(job)}</div>
<div data-live="items">${section('Items', '', html`<nav class="filter" aria-label="Items by result">${filters}</nav>${items.length === 0 ? html`<p class="soft">There are no such items.</p>` : list}${forwardPager(url, next)}`)}</div>`
  return { title: NAMES[job.kind], tab: 'Jobs', main }
}

/** Needs no confirmation, because the items that the job has fetched stay cached. */
export const cancelJob: Action = {
  auditName: 'cancelJob',
  async run({ operations }, form, change) {
    change.target = jobIdIn(form)
    return consoleLink('job', { id: (await operations.jobs.cancel(change.target)).id })
  },
}

export function countFailures({ outcomes }: Fixed<Job>): number {
  return outcomes.failed + outcomes.refused + outcomes.notPublished
}

function isRunning({ state }: Fixed<Job>): boolean {
  return state === 'queued' || state === 'running'
}

function elapsedMs({ startedAt, finishedAt }: Fixed<Job>, now: number): number {
  return startedAt === undefined ? 0 : (finishedAt === undefined ? now : Date.parse(finishedAt)) - Date.parse(startedAt)
}

function progress(job: Fixed<Job>, now: number): Markup {
  const { done, total, bytes, totalBytes } = job.progress
  const seconds = elapsedMs(job, now) / 1_000
  // Sizes become known only when downloads start, so they cannot be the measure of a large job.
  const share = Math.min(totalBytes ? bytes / totalBytes : 1, (done + 1) / (total + 1))
  return html`<div class="live" data-running><progress max="1" value="${total === 0 ? 0 : share.toFixed(3)}" aria-label="Progress"></progress>
<p class="row soft"><span>${done} of ${formatCount(total, 'item')}</span> <span>${formatSize(bytes)}</span> ${seconds >= 1 && html`<span>${formatSize(bytes / seconds)}/s</span>`}</p>
<noscript><p><a href="">Reload</a> to see the progress.</p></noscript></div>`
}

function result(job: Fixed<Job>): Markup {
  if (job.state === 'cancelled') return badge('open', 'Cancelled')
  if (job.state === 'failed')
    return html`${badge('bad', 'Failed')} <small>${job.reason && formatSentence(job.reason)}</small>`
  if (countFailures(job) > 0) return badge('bad', `${countFailures(job)} failed`)
  return job.coverage?.notCoveredCount
    ? badge('warning', `${job.coverage.notCoveredCount} not covered`)
    : badge('good', 'Done')
}

function notCovered({ coverage }: Fixed<Job>): Content {
  if (!coverage?.notCoveredCount) return false
  const list = table('What init needs but this job did not fetch', coverage.notCovered, [
    { title: 'Where', cell: ({ file, line }) => `${file}${line ? `:${line}` : ''}` },
    { title: 'Why', cell: ({ reason }) => formatSentence(reason) },
    { title: 'What to do', cell: ({ remedy }) => formatSentence(remedy) },
  ])
  return section('Not covered', `${coverage.notCovered.length} of ${coverage.notCoveredCount}`, list)
}

function jobIdIn(form: URLSearchParams): string {
  return (form.get('id') ?? '').slice(0, 64)
}
