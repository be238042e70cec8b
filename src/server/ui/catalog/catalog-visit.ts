import type { BrowseVisit } from '../../http/routes/page-routes.ts'
import type { CatalogKind } from '../../operations/catalog/cached-address.ts'
import type { Catalog, Viewer } from '../../operations/catalog/catalog.ts'
import type { Site } from '../public-frame.ts'

/** Everything that a page of the catalog depends on. */
export interface CatalogVisit extends Pick<BrowseVisit, 'url' | 'report'> {
  readonly site: Site
  readonly catalog: Catalog
  readonly viewer: Viewer
  /** False if only the public registries are listed. */
  readonly listsAll: boolean
  readonly now: number
}

/** How each kind is named in the path, in the navigation, and in headings. */
export const SECTIONS = {
  provider: { path: 'providers', label: 'Providers', title: 'Providers' },
  module: { path: 'modules', label: 'Modules', title: 'Modules' },
  repository: { path: 'repositories', label: 'Git', title: 'Git repositories' },
  program: { path: 'programs', label: 'Programs', title: 'Programs' },
} as const satisfies Record<CatalogKind, object>

export const CATALOG_KINDS = Object.keys(SECTIONS) as readonly CatalogKind[]

/** The URL of the list of a kind, or of one address in it. */
export function catalogLink({ site }: CatalogVisit, kind: CatalogKind, address?: string): string {
  const rest = address === undefined ? '' : `/${address.replace('git::https://', '')}`
  return `${site.root}browse/${SECTIONS[kind].path}${rest}`
}

/** What to do about something that a sealed mirror does not list. */
export function sealedAdvice({ site }: CatalogVisit): string {
  return site.hasInHouse
    ? 'In-house providers and modules work even if they are not listed. Ask the people who run this mirror to import others.'
    : 'Ask the people who run this mirror to import what you need.'
}
