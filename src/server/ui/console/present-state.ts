import { html } from 'hono/html'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { ExplainFinding } from '../../../admin-api/explain.ts'
import type { HtmlMarkup } from '../code-block.ts'
import type { HtmlContent } from '../elements.ts'
import { type ConsolePageContext, renderItemLink } from './console-page.ts'
import { getWorstExplainFindingSeverity } from './explanation-steps.ts'
import { renderLogMessageAsHtml } from './message.ts'
import { listPolicyRemedies, REMEDY_BY_ERROR_CODE } from './remedies.ts'

/** Explains, from the mirror's present state, why a client did not find something in a list. */

export interface ExplainedCause {
  readonly content: HtmlMarkup
  /** False if the manual may have more to say. */
  readonly isCertain: boolean
}

type Findings = readonly DeepReadonly<ExplainFinding>[]

/** `name` has an optional version or ref. `ifMissing` is shown first, unless the item is hidden or offered. */
export async function explainPresentState(
  context: ConsolePageContext,
  name: string,
  ifMissing: HtmlContent = false,
): Promise<ExplainedCause> {
  const [address = '', version] = name.split(' ')
  const explanation = await context.operations.explain.explain(address, version)
  // Without a version, a partial finding is about other versions than the one that is needed.
  const findings = explanation.findings.filter(({ isPartial }) => version !== undefined || !isPartial)
  const sealed = isSealed(context, address)
  const exists = version !== undefined && isOffered(findings, sealed)
  // A version that no caller can get is missing, whatever one team's policy says about it.
  const hiding = findings.filter(({ rule, isPartial }) => rule !== undefined && (exists || !isPartial))
  if (hiding.length > 0) {
    const reasons = hiding.map(({ text }) => `it is hidden by ${text}`)
    return { content: renderState(context, name, reasons, listPolicyRemedies(hiding)), isCertain: true }
  }
  if (exists) return describeResolved(context, name)
  const details = findings.filter(({ about }) => ['list', 'ref', 'origin'].includes(about)).map(({ text }) => text)
  // The summary of a missing ref would not say that the repository is cached.
  const summary = findings.some(({ about }) => about === 'ref') ? [] : [explanation.summary.replace(name, 'it')]
  const state = renderState(context, name, [...summary, ...details], sealed ? [REMEDY_BY_ERROR_CODE.NOT_CACHED] : [])
  return { content: html`${ifMissing}${state}`, isCertain: false }
}

/** `name` is a provider with its version. */
export async function explainMissingPlatform(
  context: ConsolePageContext,
  name: string,
  platform = 'its platform',
): Promise<ExplainedCause> {
  const [address = '', version] = name.split(' ')
  const { findings } = await context.operations.explain.explain(address, version)
  const sealed = isSealed(context, address)
  const usable = findings
    .filter(({ part, verdict }) => part?.kind === (sealed ? 'archive' : 'platform') && verdict === 'ok')
    .map(({ part }) => part?.name)
  if (usable.includes(platform)) return describeResolved(context, `${name} ${platform}`)
  const has = usable.length === 0 ? 'for no platform' : `only for ${usable.join(', ')}`
  const problems = findings.filter(({ part, code }) => part?.name === platform && code !== undefined)
  const sentences = [
    `the client needs it for ${platform}, and the mirror has it ${has}`,
    ...problems.map(({ text }) => text),
  ]
  const content = renderState(context, name, sentences, sealed ? [REMEDY_BY_ERROR_CODE.NOT_CACHED] : [])
  return { content, isCertain: false }
}

function isOffered(findings: Findings, sealed: boolean): boolean {
  if (getWorstExplainFindingSeverity(findings) === 'bad') return false
  const isCached = findings.some(
    ({ about, part, verdict }) => ['archive', 'ref'].includes(part?.kind ?? about) && verdict === 'ok',
  )
  const isListed = findings.some(({ about, verdict }) => about === 'list' && ['ok', 'stale'].includes(verdict))
  return isCached || (isListed && !sealed)
}

function describeResolved(context: ConsolePageContext, name: string): ExplainedCause {
  const advice = 'If it fails again, check which mirror or sidecar the client uses.'
  const content = html`<p>Resolved: the mirror offers ${renderItemLink(context, name)} now. Have the caller run <code>init</code> again. ${advice}</p>`
  return { content, isCertain: true }
}

function renderState(context: ConsolePageContext, name: string, sentences: string[], remedies: string[]): HtmlMarkup {
  return html`<p>${renderItemLink(context, name)}: ${sentences.map((each) => html`${renderLogMessageAsHtml(each)} `)}</p>
${remedies.map((remedy) => html`<p>${remedy}</p>`)}`
}

function isSealed({ catalog }: ConsolePageContext, address: string): boolean {
  return catalog.isSealed(catalog.buildEntry(address, []))
}
