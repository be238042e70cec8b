import type { CatalogOrManualPageRequest } from '../../http/routes/page-routes.ts'
import type { Catalog, CatalogPermissions } from '../../operations/catalog/catalog.ts'
import type { CatalogKind } from '../../operations/catalog/catalog-entry.ts'
import type { PublicSiteInfo } from '../public-layout.ts'

/** Everything that a page of the catalog depends on. */
export interface CatalogPageContext extends Pick<CatalogOrManualPageRequest, 'url' | 'report'> {
  readonly site: PublicSiteInfo
  readonly catalog: Catalog
  readonly viewer: CatalogPermissions
  /** False if only the public registries are listed. */
  readonly listsAll: boolean
  readonly now: number
}

/** How each kind is named in the path, in the navigation, and in headings. */
export const CATALOG_SECTIONS = {
  provider: { path: 'providers', label: 'Providers', title: 'Providers' },
  module: { path: 'modules', label: 'Modules', title: 'Modules' },
  repository: { path: 'repositories', label: 'Git', title: 'Git repositories' },
  program: { path: 'programs', label: 'Programs', title: 'Programs' },
} as const satisfies Record<CatalogKind, object>

export const CATALOG_KINDS = Object.keys(CATALOG_SECTIONS) as readonly CatalogKind[]

/** The URL of the list of a kind, or of one address in it. */
export function buildCatalogUrl({ site }: CatalogPageContext, kind: CatalogKind, address?: string): string {
  const rest = address === undefined ? '' : `/${address.replace('git::https://', '')}`
  return `${site.root}browse/${CATALOG_SECTIONS[kind].path}${rest}`
}

/** What to do about something that a sealed mirror does not list. */
export function getSealedMirrorAdvice({ site }: CatalogPageContext): string {
  return site.hasInHouse
    ? 'In-house providers and modules work even if they are not listed. Ask the people who run this mirror to import others.'
    : 'Ask the people who run this mirror to import what you need.'
}
