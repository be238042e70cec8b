import { html } from 'hono/html'
import type { HtmlMarkup } from '../code-block.ts'
import { type ConsolePageContext, renderItemLink } from './console-page.ts'
import { renderLogMessageAsHtml } from './message.ts'
import { listPolicyRemedies, REMEDY_BY_ERROR_CODE } from './remedies.ts'

/** What `explain` says about an item that a client did not find in a list. `name` has an optional version or ref. */
export async function renderPresentState(context: ConsolePageContext, name: string): Promise<HtmlMarkup> {
  const [address = '', version] = name.split(' ')
  const { summary, findings } = await context.operations.explain.explain(address, version)
  // Without a version, a partial finding is about other versions than the one that is needed.
  const relevant = findings.filter(({ isPartial }) => version !== undefined || !isPartial)
  const details = relevant.filter(
    ({ about, verdict, isPartial }) => isPartial || (about === 'origin' && verdict !== 'ok') || about === 'list',
  )
  const remedies = listPolicyRemedies(relevant)
  if (remedies.length === 0 && isSealed(context, address)) remedies.push(ifMissing())
  const sentences = [summary.replace(name, 'it'), ...details.map(({ text }) => text)]
  return html`<p>${renderItemLink(context, name)}: ${sentences.map((each) => html`${renderLogMessageAsHtml(each)} `)}</p>
${remedies.map((remedy) => html`<p>${remedy}</p>`)}`
}

/** The platforms for which clients can get a version of a provider, and what is wrong with `platform`. */
export async function renderPlatformState(
  context: ConsolePageContext,
  name: string,
  platform: string | undefined,
): Promise<HtmlMarkup> {
  const [address = '', version] = name.split(' ')
  const { findings } = await context.operations.explain.explain(address, version)
  const sealed = isSealed(context, address)
  const usable = findings.filter(
    ({ part, verdict }) => part?.kind === (sealed ? 'archive' : 'platform') && verdict === 'ok',
  )
  const names = usable.map(({ part }) => part?.name).join(', ') || 'no platform'
  const problems = findings.filter(({ part, code }) => part?.name === platform && code !== undefined)
  return html`<p>${renderItemLink(context, name)}: This ${sealed ? 'sealed mirror has it' : 'mirror has verified it'} for ${names}.
${problems.map(({ text }) => html`${renderLogMessageAsHtml(text)} `)}</p>${sealed && html`<p>${ifMissing()}</p>`}`
}

function isSealed({ catalog }: ConsolePageContext, address: string): boolean {
  return catalog.isSealed(catalog.buildEntry(address, []))
}

function ifMissing(): string {
  return `If it is still missing: ${REMEDY_BY_ERROR_CODE.NOT_CACHED}`
}
