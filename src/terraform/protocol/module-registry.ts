import type { JsonObject } from '../../base/json.ts'
import type { Version } from './versions/version.ts'

/*
 * The documents of the module registry protocol that this mirror serves. `module-versions.ts` and `module-location.ts` read
 * those of origins.
 */

/** What the protocol says about a module. */
export interface DescribedModule {
  readonly versions: readonly Version[]
  /** See `ModuleVersions.source`. */
  readonly source: string | undefined
}

/**
 * Builds the `versions` document of one module, with its versions in the given order. Clients read nothing else. Tools that
 * propose updates link to `source`.
 */
export function moduleVersionsDocument({ versions, source }: DescribedModule): JsonObject {
  const list = versions.map((version) => ({ version }))
  return { modules: [{ ...(source === undefined ? {} : { source }), versions: list }] }
}
