import { html } from 'hono/html'
import { AUTHENTICATION_ERROR_CODES } from '../../../base/errors.ts'
import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { renderEmptyState, renderHtmlTable, renderSection } from '../elements.ts'
import { type ClientErrorClues, findRejectionsOfClientError } from './client-error.ts'
import { type ConsolePageContext, renderItemLink } from './console-page.ts'
import { renderRejectedRequestsTable } from './rejections.ts'

const MAX_ITEMS = 20

/** Shows the rejections and items that a client's error is about. The text is not repeated, as it may have a token. */
export function renderClientErrorMatches(
  context: ConsolePageContext,
  clues: ClientErrorClues,
  rejections: readonly RejectedRequestSummary[],
): HtmlMarkup {
  const renderTable = (rows: readonly RejectedRequestSummary[]) =>
    renderRejectedRequestsTable(context, rows, { isDetailed: true })
  const hasItems = clues.addresses.length > 0
  const items = hasItems && renderSection('Items', '', renderNamedItems(context, clues))
  const matches = findRejectionsOfClientError(clues, rejections)
  if (matches.length > 0) {
    const basis = hasItems ? '' : 'Matched by the kind of error, for any item'
    return html`${renderSection('Rejected requests', basis, renderTable(matches))}${items}`
  }
  const advice = adviseWithoutMatch(clues)
  const caveat = 'If the client used a sidecar, the cause may be in the sidecar’s log.'
  return html`${renderEmptyState('No rejected request matches', html`<p class="soft">${advice} ${caveat}</p>`)}${items}
${rejections.length > 0 && renderSection('Recent rejections', 'They may be unrelated', renderTable(rejections))}`
}

function adviseWithoutMatch({ addresses, terms }: ClientErrorClues): string {
  if (AUTHENTICATION_ERROR_CODES.some((code) => terms.has(code)))
    return 'The error seems to be about credentials. Check that the client sends a valid token for the mirror’s host.'
  const pasteAll = 'If the text is only part of the error, paste all of it.'
  if (addresses.length === 0) return `The text names no item or error code that is in the history. ${pasteAll}`
  return `A client that finds no matching version or ref in the mirror’s list makes no request that could be rejected. If that is the error, search for the address with the version or ref that the client needs. Rejected tokens are listed under “Access”, without an item. ${pasteAll}`
}

function renderNamedItems(context: ConsolePageContext, { addresses, ref }: ClientErrorClues): HtmlMarkup {
  const repositories = addresses.filter(hasGitSourcePrefix)
  const refOwner = ref !== undefined && repositories.length === 1 && repositories[0]
  const names = addresses.slice(0, MAX_ITEMS).map((address) => (address === refOwner ? `${address} ${ref}` : address))
  return renderHtmlTable('Items that the error names', names, [
    { title: 'Address', cell: (name) => renderItemLink(context, name) },
  ])
}
