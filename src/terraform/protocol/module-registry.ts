import type { JsonObject } from '../../base/json.ts'
import type { Version } from './versions/version.ts'

/**
 * The responses that this mirror serves in the module registry protocol. `module-versions.ts` and `module-location.ts`
 * parse the responses of origins.
 */

export interface ModuleVersionsResponseInput {
  readonly versions: readonly Version[]
  /** See `ModuleVersionList.source`. */
  readonly source: string | undefined
}

/** Keeps the versions in the given order. Clients read nothing else, but update tools link to `source`. */
export function buildModuleVersionsResponse({ versions, source }: ModuleVersionsResponseInput): JsonObject {
  const list = versions.map((version) => ({ version }))
  return { modules: [{ ...(source === undefined ? {} : { source }), versions: list }] }
}
