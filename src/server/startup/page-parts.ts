import { PROJECT_FOLDER } from '../../base/runtime/project-folder.ts'
import { Manual } from '../http/manual.ts'
import type { PageParts, Pages } from '../http/page-routes.ts'
import type { PageSources } from './pages.ts'

/** Creates what the routes of the public pages need. The pages themselves load when the first one is requested. */
export async function createPageParts(sources: PageSources): Promise<PageParts> {
  const { config, identity } = sources
  const manual = await Manual.open(PROJECT_FOLDER)
  let pages: Promise<Pages> | undefined
  return {
    pages: () => (pages ??= import('./pages.ts').then(({ createPages }) => createPages(sources, manual))),
    manual,
    authorityPem: () => identity?.authorityPem?.(),
    readAuthorityBundle: async () => identity?.readAuthorityBundle?.(),
    publicUrl: config.publicUrl,
  }
}
