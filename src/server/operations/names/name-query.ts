import { percentDecode } from '../../../base/net/basic-auth.ts'

/** What someone typed to name an item. */
export interface ItemNameSearchTerm {
  /** Normalized with `normalizeAddressForSearch`. */
  readonly name: string
  /** `name` without its host, if it has one. */
  readonly path: string
  /** What followed the name after `@` or a space. */
  readonly version: string | undefined
}

/** Reads an address, a part of one, or a module source, in any letter case. */
export function parseItemNameSearchTerm(text: string): ItemNameSearchTerm {
  const [, source = '', version] = /^(\S*?)(?:(?:\s+|@(?=v?\d[^/:@]*$))(.*))?$/s.exec(text.trim()) ?? []
  const name = normalizeAddressForSearch(source)
  // The second word may be the rest of a password.
  return { name, path: stripAddressHost(name), version: version?.replace(/^.*@/s, '…@') }
}

/** `host/path` in lowercase, for a full address and for all spellings of a git URL. */
export function normalizeAddressForSearch(address: string): string {
  return percentDecode(address.replace(/\?.*/s, ''))
    .toLowerCase()
    .replace(/^(?:git::)?(?:[a-z]+:\/\/\/?)?(?:[^/@]+@)?/, '')
    .replace(/^([^/:]+):(?!\d+(?:\/|$))/, '$1/')
    .replace(/:443\//, '/')
    .replace(/(?:\.git)?(?:\/\/.*|\/)?$/s, '')
}

/** Takes a result of `normalizeAddressForSearch`. */
export function stripAddressHost(name: string): string {
  return name.replace(/^[^/.:]*[.:][^/]*\//, '')
}

/** The address in the name of an item, without the version. */
export function getAddressFromItemName(item: string): string {
  return item.split(' ', 1)[0] ?? ''
}
