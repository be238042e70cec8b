import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import { toPinKey } from '../pins/pinned-item.ts'

/**
 * An import does not change the record of an item that is already cached, so its time is stored in `ItemUsageTracker`,
 * whose data a fleet shares. The prefix distinguishes it from a client's request.
 */

const IMPORT_PREFIX = 'import of '

/** The name under which `ItemUsageTracker` records the imports of a version or a repository. */
export function toLastImportTimeKey(version: string): string {
  return IMPORT_PREFIX + toPinKey(version)
}

/** The version to which a package belongs. Any other name is returned as it is. */
export function stripPlatformFromName(name: string): string {
  return name.split(' ', 2).join(' ')
}

/**
 * Returns a predicate for the names in `ItemUsageTracker` that are still needed. Repositories are not in the inventory,
 * so all their names are kept.
 */
export function createLiveUsageKeyPredicate(inventory: {
  has(name: string): boolean
  all(): readonly { readonly name: string }[]
}): (name: string) => boolean {
  const imports = new Set(inventory.all().map(({ name }) => toLastImportTimeKey(stripPlatformFromName(name))))
  return (name) => inventory.has(name) || imports.has(name) || hasGitSourcePrefix(name.replace(IMPORT_PREFIX, ''))
}
