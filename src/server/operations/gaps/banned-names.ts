import { parseOrUndefined } from '../../../base/errors.ts'
import {
  ADDRESS_SYNTAX_BY_ITEM_KIND,
  formatItemAddress,
  formatItemName,
  type ItemKind,
  parseFullItemAddress,
} from '../../../terraform/protocol/item-address.ts'
import {
  formatRepositoryAddress,
  hasGitSourcePrefix,
  parseRepositoryModuleCall,
  type RepositoryAddress,
} from '../../../terraform/protocol/repository-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import {
  findExactVersionInConstraint,
  lowestPossibleVersion,
} from '../../../terraform/protocol/versions/version-constraint.ts'
import type { CallerPolicyFilter } from '../../mirror/view.ts'
import { parseVersionConstraintToWarm } from '../warm/requested-version.ts'

const PLATFORM_OR_DIRECTORY = /^\w[^\W_]*_\w+$|^\/\//

export function isRepositoryBanned(filter: CallerPolicyFilter | undefined, address: RepositoryAddress): boolean {
  return filter?.evaluateRepository(address).some(({ isBan }) => isBan) ?? false
}

/**
 * Takes the name of a pin or of a job's item, which can have a constraint. If it is banned, returns its address and any
 * exact version. A range is banned only with its whole address.
 */
export function findBannedName(filter: CallerPolicyFilter | undefined, name: string): string | undefined {
  if (filter === undefined) return undefined
  const [source = '', ...words] = name.split(' ')
  if (hasGitSourcePrefix(source)) {
    const address = parseOrUndefined(() => parseRepositoryModuleCall(source))?.address
    return address && isRepositoryBanned(filter, address) ? formatRepositoryAddress(address) : undefined
  }
  const item = parseOrUndefined(() => parseFullItemAddress(source))
  if (item === undefined) return undefined
  const version = findExactVersion(joinConstraint(words), item.kind)
  if (!filter.isBanned({ ...item, version })) return undefined
  return version === undefined ? formatItemAddress(item) : formatItemName({ ...item, version })
}

/** Like `findBannedName`, but also returns a range if every version in it is banned. */
export function findBannedNameOrRange(filter: CallerPolicyFilter | undefined, name: string): string | undefined {
  const banned = findBannedName(filter, name)
  if (banned !== undefined || filter === undefined) return banned
  const [source = '', ...words] = name.split(' ')
  const item = parseOrUndefined(() => parseFullItemAddress(source))
  if (item === undefined || !filter.allowsAddress(item)) return undefined
  const range = parseOrUndefined(() => parseVersionConstraintToWarm(joinConstraint(words), item.kind))
  if (range === undefined || findExactVersionInConstraint(range.constraint) !== undefined) return undefined
  const isSatisfiable = lowestPossibleVersion(range.constraint) !== undefined
  return isSatisfiable && filter.narrowConstraint(item, range.constraint) === undefined ? name : undefined
}

function joinConstraint(words: readonly string[]): string {
  return words.filter((word) => !PLATFORM_OR_DIRECTORY.test(word)).join(' ')
}

function findExactVersion(text: string, kind: ItemKind): Version | undefined {
  const version = ADDRESS_SYNTAX_BY_ITEM_KIND[kind].parseVersion(text)
  if (version !== undefined) return version
  const wanted = parseOrUndefined(() => parseVersionConstraintToWarm(text, kind))
  return wanted && findExactVersionInConstraint(wanted.constraint)
}
