import { html } from 'hono/html'
import { parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import { parseRepositoryFromGitSource } from '../../../terraform/protocol/repository-address.ts'
import { formatVersionConstraint } from '../../../terraform/protocol/versions/version-constraint.ts'
import type { CatalogKind } from '../../operations/catalog/catalog-entry.ts'
import type { HtmlMarkup } from '../code-block.ts'
import type { CatalogPageContext } from './catalog-page-context.ts'

/** The reason why an address is banned as a whole, if the visitor may read it. The address need not exist. */
export function findAddressBanReason(
  { viewer: { filter } }: CatalogPageContext,
  kind: CatalogKind,
  address: string,
): string | undefined {
  if (filter === undefined || address === '') return undefined
  if (kind !== 'repository') return filter.findDisclosedBan(parseFullItemAddress(address))?.banReason
  return filter.findDisclosedRepositoryBan(parseRepositoryFromGitSource(address))?.banReason
}

/** One line for each rule about versions that has a reason. The address need not exist. */
export function renderVersionBans({ viewer: { filter } }: CatalogPageContext, address: string): HtmlMarkup[] {
  return (filter?.listDisclosedVersionRules(parseFullItemAddress(address)) ?? []).map(
    ({ constraint, reason }) =>
      html`<p class="notice">Versions must satisfy <code>${formatVersionConstraint(constraint)}</code>: ${reason}</p>`,
  )
}
