import { tryOrUndefined } from '../../base/errors.ts'
import { replaceVersionAtSignWithSpace } from '../../terraform/protocol/item-address.ts'
import { hasGitSourcePrefix, parseRepositoryModuleCall } from '../../terraform/protocol/repository-address.ts'

interface NamedItem {
  readonly address: string
  readonly version?: string | undefined
}

/** Moves an inline version, as in `hashicorp/aws@5.100.0` or a git source's `ref`, from `address` to `version`. */
export function splitVersionFromAddress<T extends NamedItem>(named: T): T {
  if (named.version !== undefined) return named
  const isRepository = hasGitSourcePrefix(named.address)
  if (!isRepository && named.address.includes('://')) return named
  const [, address = named.address, written] =
    /^(\S+)\s+(\S+)$/.exec(replaceVersionAtSignWithSpace(named.address)) ?? []
  const version = written ?? (isRepository ? tryOrUndefined(() => parseRepositoryModuleCall(address))?.ref : undefined)
  return version === undefined ? named : { ...named, address, version }
}
