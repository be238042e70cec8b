import { MirrorError } from '../../../base/errors.ts'
import { redactInput } from '../../../base/redaction.ts'
import {
  ADDRESS_SYNTAX_BY_ITEM_KIND,
  formatItemAddress,
  formatItemName,
  parseFullItemAddress,
} from '../../../terraform/protocol/item-address.ts'
import { parsePlatform } from '../../../terraform/protocol/platform.ts'
import {
  formatRepositoryAddress,
  hasGitSourcePrefix,
  parseRepositoryFromGitSource,
} from '../../../terraform/protocol/repository-address.ts'

/**
 * Normalizes what an operator pins: the name of an item (`HOST/NAMESPACE/TYPE VERSION OS_ARCH` or
 * `HOST/NAMESPACE/NAME/SYSTEM VERSION`), or a shorter form of it, which stands for all platforms or versions; or the
 * name of a git repository.
 * @throws MirrorError `HOSTILE_INPUT`, `INVALID_ADDRESS`
 */
export function normalizePinnedItemName(text: string): string {
  const [address = '', version, platform, ...rest] = text.trim().split(/ +/, 4)
  if (hasGitSourcePrefix(address)) {
    if (version !== undefined) throw invalidItemError(text, 'a git repository is pinned as a whole')
    return formatRepositoryAddress(parseRepositoryFromGitSource(address))
  }
  if (address.includes('://')) throw invalidItemError(text, 'a git repository is git::https://HOST/PATH')
  const item = parseFullItemAddress(address)
  if (rest.length > 0 || (platform !== undefined && !ADDRESS_SYNTAX_BY_ITEM_KIND[item.kind].hasPlatforms))
    throw invalidItemError(text, 'it has too many parts')
  if (version === undefined) return formatItemAddress(item)
  const canonical = ADDRESS_SYNTAX_BY_ITEM_KIND[item.kind].parseVersion(version)
  if (canonical === undefined) throw invalidItemError(text, `${JSON.stringify(version)} is not a version`)
  return formatItemName({
    ...item,
    version: canonical,
    platform: platform === undefined ? undefined : parsePlatform(platform),
  })
}

/** The key for comparing pins and items. Repository names that differ only in case share one copy. */
export function toPinKey(item: string): string {
  return hasGitSourcePrefix(item) ? item.toLowerCase() : item
}

/** The key of an item's address, without its version and platform. */
export function toPinAddressKey(item: string): string {
  return toPinKey(item.split(' ', 1)[0] ?? '')
}

/** The keys of all pins that protect an item: its name and every shorter form. */
export function getCoveringPinKeys(item: string): string[] {
  const parts = toPinKey(item).split(' ')
  return parts.map((_, index) => parts.slice(0, index + 1).join(' '))
}

function invalidItemError(text: string, reason: string): MirrorError<'INVALID_ADDRESS'> {
  const input = redactInput(text)
  const message = `not the name of an item: ${JSON.stringify(input)}: ${reason}`
  const hint = 'write HOST/NAMESPACE/TYPE VERSION OS_ARCH, or HOST/NAMESPACE/NAME/SYSTEM VERSION for a module'
  return new MirrorError('INVALID_ADDRESS', message, { input, reason, hint })
}
