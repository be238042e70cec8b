import { decodePercent } from '../../../base/net/basic-login.ts'

/** What someone typed to name an item. */
export interface NameQuery {
  /** Normalized with `normalizeAddressForSearch`. */
  readonly name: string
  /** `name` without its host, if it has one. */
  readonly path: string
  /** What followed the name after `@` or a space. */
  readonly version: string | undefined
}

/** Reads an address, a part of one, or a module source, in any letter case. */
export function parseNameQuery(text: string): NameQuery {
  const [, source = '', version] = /^(\S*?)(?:(?:\s+|@(?=v?\d[^/:]*$))(.*))?$/s.exec(text.trim()) ?? []
  const name = comparableName(source)
  return { name, path: pathOf(name), version }
}

/** `host/path` in lowercase, for a full address and for all spellings of a git URL. */
export function comparableName(address: string): string {
  return decodePercent(address.replace(/\?.*/s, ''))
    .toLowerCase()
    .replace(/^(?:git::)?(?:[a-z]+:\/\/\/?)?(?:[^/@]+@)?/, '')
    .replace(/^([^/:]+):(?!\d+(?:\/|$))/, '$1/')
    .replace(/:443\//, '/')
    .replace(/(?:\.git)?(?:\/\/.*|\/)?$/s, '')
}

/** Takes a result of `normalizeAddressForSearch`. */
export function pathOf(name: string): string {
  return name.replace(/^[^/]*[.:][^/]*\//, '')
}

/** The address in the name of an item, without the version. */
export function addressOf(item: string): string {
  return item.split(' ', 1)[0] ?? ''
}
