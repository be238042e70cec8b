import { html, raw } from 'hono/html'
import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import type { ActivityHistory, RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import { getAddressFromItemName } from '../../operations/names/name-query.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { type HtmlContent, renderEmptyState, renderHtmlTable, renderSection } from '../elements.ts'
import { renderMarkdown } from '../markdown.ts'
import type { ClientError } from './client-error.ts'
import { type ConsolePageContext, renderItemLink, renderOrErrorNotice } from './console-page.ts'
import { classifyClientError, type FailureKind, findMatchingRejections } from './error-evidence.ts'
import { explainMissingVersion } from './missing-version.ts'
import { type ExplainedCause, explainMissingPlatform, explainPresentState } from './present-state.ts'
import { renderRejectedRequestsTable } from './rejections.ts'

export const MAX_EXPLAINED_ERRORS = 8
const PASTE_ALL = 'If the text is only part of the error, paste all of it.'
const SIDECAR_CAVEAT = 'If the client used a sidecar, the cause may be in the sidecar’s log.'

/** Shows the cause of each error that a client printed. The text is not repeated, as it may have a token. */
export async function renderClientErrors(
  context: ConsolePageContext,
  errors: readonly ClientError[],
  history: ActivityHistory,
): Promise<HtmlMarkup> {
  const shown = errors.slice(0, MAX_EXPLAINED_ERRORS)
  const causes = shown.map(async (error, index) => {
    const content = await renderOrErrorNotice(context, () => renderCause(context, error, history))
    return renderSection(shown.length === 1 ? 'Cause' : `Cause ${index + 1}`, '', content)
  })
  const advice = html`<p class="soft">The text names no item in the history, no error code, and no message from the manual. ${PASTE_ALL}</p>`
  const more = `Only the first ${MAX_EXPLAINED_ERRORS} errors are explained. Paste the others by themselves.`
  const names = [...new Set(shown.flatMap(listNamedItems))]
  const items = renderHtmlTable('Items that the error names', names, [
    { title: 'Address', cell: (name) => renderItemLink(context, name) },
  ])
  return html`${shown.length === 0 ? renderEmptyState('The error is not recognized', advice) : await Promise.all(causes)}
${errors.length > shown.length && html`<p class="note">${more}</p>`}
${await renderOtherRejections(context, shown, history)}
${names.length > 0 && renderSection('Items', '', items)}`
}

async function renderCause(context: ConsolePageContext, error: ClientError, history: ActivityHistory) {
  const kind = classifyClientError(error)
  const manual = renderManualAdvice(context, error)
  if (kind === 'elsewhere') return manual
  if (kind === 'version' || kind === 'platform' || kind === 'ref') {
    const { content, isCertain } = await explainListedItem(context, kind, error, history)
    const isLocked = error.known[0]?.name === 'locked-version-gone'
    const lockAdvice = html`<p>A lock file selects this version. To choose another one, run <code>init -upgrade</code>.</p>`
    return html`${content}${isCertain ? isLocked && lockAdvice : manual}`
  }
  const matches = findMatchingRejections(error, history.rejections)
  if (matches.length === 0)
    return html`${manual}<p class="soft">No rejected request matches. ${PASTE_ALL} ${SIDECAR_CAVEAT}</p>`
  const table = await renderRejectedRequestsTable(context, history, matches, { isDetailed: true })
  const doubt = findDoubt(kind, error, matches)
  return doubt === undefined
    ? table
    : html`${kind !== 'module' && manual}<p>${doubt} These requests are candidates.</p>${table}`
}

/** For an error after which no request was rejected. */
async function explainListedItem(
  context: ConsolePageContext,
  kind: 'version' | 'platform' | 'ref',
  error: ClientError,
  history: ActivityHistory,
): Promise<ExplainedCause> {
  const address = error.addresses.find((each) => hasGitSourcePrefix(each) === (kind === 'ref'))
  if (address === undefined) {
    const content = html`<p>The text names no item that this mirror knows. ${PASTE_ALL} ${SIDECAR_CAVEAT}</p>`
    return { content, isCertain: false }
  }
  if (kind === 'version') return await explainMissingVersion(context, address, error, history)
  if (kind === 'ref') return await explainPresentState(context, [address, error.ref].join(' ').trim())
  return await explainMissingPlatform(context, [address, error.versions[0]].join(' ').trim(), error.platform)
}

/** Why matching rejections may not be those of the client that printed the error. */
function findDoubt(
  kind: FailureKind,
  { addresses }: ClientError,
  matches: readonly RejectedRequestSummary[],
): string | undefined {
  if (kind === 'unknown') return 'The text names an item, but not what went wrong.'
  if (matches.some(({ item }) => item === '')) return 'The error does not say which caller was denied.'
  if (addresses.length > 0) return undefined
  return kind === 'module' ? 'The error does not name the module’s address.' : 'The text names no item.'
}

function renderManualAdvice({ mirrorUrl }: ConsolePageContext, { known }: ClientError): HtmlContent {
  return known.map(({ quotation, advice }) => {
    const linked = advice.replaceAll('](', () => `](${mirrorUrl}docs/`)
    const rendered = renderMarkdown(linked, { isServed: () => false, topLevel: 3, idPrefix: '' })
    return html`<p><code>${quotation}</code></p>${raw(rendered.html)}`
  })
}

/** Those of the same items. If the text is not understood, those of all items. */
async function renderOtherRejections(
  context: ConsolePageContext,
  errors: readonly ClientError[],
  history: ActivityHistory,
): Promise<HtmlContent> {
  const matches = new Set(errors.flatMap((error) => findMatchingRejections(error, history.rejections)))
  const addresses = errors.flatMap((error) => error.addresses)
  const isUnderstood = addresses.length > 0 || errors.some((error) => classifyClientError(error) === 'elsewhere')
  const isNear = ({ item }: RejectedRequestSummary) => addresses.includes(getAddressFromItemName(item))
  const showsAll = !isUnderstood && matches.size === 0
  const others = history.rejections.filter((each) => !matches.has(each) && (showsAll || isNear(each)))
  if (others.length === 0) return false
  const table = await renderRejectedRequestsTable(context, history, others, { isDetailed: true })
  return renderSection('Other rejections', 'They may be unrelated', table)
}

/** The addresses of an error, with the version or ref that the client needed if that is clear. */
function listNamedItems(error: ClientError): readonly string[] {
  const { addresses, versions, constraint, ref, known } = error
  const [address] = addresses
  if (address === undefined || addresses.length > 1) return addresses
  const namesNewest = known[0]?.name === 'module-version-not-found'
  const exact = constraint !== undefined && /^\d\S+$/.test(constraint) ? [constraint] : versions
  const version = exact.length === 1 && !namesNewest ? exact[0] : undefined
  return [[address, hasGitSourcePrefix(address) ? ref : version].join(' ').trim()]
}
