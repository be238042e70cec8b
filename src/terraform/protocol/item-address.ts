import { createInvalidInputError, hasErrorCode } from '../../base/errors.ts'
import type { Hostname } from './hostname.ts'
import { formatModuleAddress, type ModuleAddress, parseModuleAddressText } from './module-address.ts'
import { formatPlatform, type Platform } from './platform.ts'
import { findMirroredProgramByName } from './programs.ts'
import { formatProviderAddress, type ProviderAddress, parseProviderAddressText } from './provider-address.ts'
import { parseModuleVersion, parseVersion, throwInvalidVersion, type Version } from './versions/version.ts'

/** The address type of each kind of versioned item. Add a kind here, then follow the compiler's errors. */
export interface AddressByItemKind {
  provider: ProviderAddress
  module: ModuleAddress
}

export type ItemKind = keyof AddressByItemKind

export type ItemAddress<K extends ItemKind = ItemKind> = {
  [P in K]: { readonly kind: P; readonly address: AddressByItemKind[P] }
}[K]

/** An address, possibly narrowed to one version, and to one platform of that version. */
export type ItemSelector = ItemAddress & {
  readonly version?: Version | undefined
  readonly platform?: Platform | undefined
}

/** One version, or one platform of it. */
export type ItemVersion = ItemSelector & { readonly version: Version }

interface Syntax<K extends ItemKind> {
  /** The `CachedItemQuery` field for each segment of an address, in order. Each kind has a different number of them. */
  readonly segments: readonly ('origin' | 'namespace' | 'name' | 'type')[]
  readonly hasPlatforms: boolean
  readonly parse: (text: string) => AddressByItemKind[K]
  readonly format: (address: AddressByItemKind[K]) => string
  readonly parseVersion: (text: string) => Version | undefined
}

/** How the full address of each kind is written. */
export const ADDRESS_SYNTAX_BY_ITEM_KIND: { readonly [K in ItemKind]: Syntax<K> } = {
  provider: {
    segments: ['origin', 'namespace', 'type'],
    hasPlatforms: true,
    parse: parseProviderAddressText,
    format: formatProviderAddress,
    parseVersion,
  },
  module: {
    segments: ['origin', 'namespace', 'name', 'type'],
    hasPlatforms: false,
    parse: parseModuleAddressText,
    format: formatModuleAddress,
    parseVersion: parseModuleVersion,
  },
}

export const ITEM_KINDS = Object.keys(ADDRESS_SYNTAX_BY_ITEM_KIND) as readonly ItemKind[]

/** One implementation of `T` for every kind. */
export type HandlersByItemKind<T> = { readonly [K in ItemKind]: { at(address: AddressByItemKind[K]): T } }

/** The implementation for an item's kind, bound to its address. */
export function dispatchByItemKind<T, K extends ItemKind>(
  handlers: HandlersByItemKind<T>,
  { kind, address }: ItemAddress<K>,
): T {
  return handlers[kind].at(address)
}

/** Detects the kind from a name that begins with a full address. Does not validate the segments. */
export function detectItemKind(name: string): ItemKind | undefined {
  const { length } = name.split('/', 6)
  return ITEM_KINDS.find((kind) => ADDRESS_SYNTAX_BY_ITEM_KIND[kind].segments.length === length)
}

/**
 * The inverse of `formatItemAddress`.
 * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`
 */
export function parseFullItemAddress(text: string): ItemAddress {
  const parseAs = <K extends ItemKind>(kind: K): ItemAddress<K> => ({
    kind,
    address: ADDRESS_SYNTAX_BY_ITEM_KIND[kind].parse(text),
  })
  try {
    // If no kind fits, the provider parser reports the expected form.
    return parseAs(detectItemKind(text) ?? 'provider')
  } catch (error) {
    // An error quotes one segment, which may be a part of a password with a slash.
    if (!/@[^@]*\//.test(text) || !hasErrorCode(error, 'INVALID_ADDRESS', 'HOSTILE_INPUT')) throw error
    throw createInvalidInputError(error.code, 'an address', text, 'it must not contain credentials')
  }
}

/**
 * Parses text that must be a version of this kind.
 * @throws MirrorError `INVALID_ADDRESS`
 */
export function parseItemVersionOrThrow(kind: ItemKind, text: string): Version {
  return ADDRESS_SYNTAX_BY_ITEM_KIND[kind].parseVersion(text) ?? throwInvalidVersion(text)
}

/** The full address, with its host. */
export function formatItemAddress<K extends ItemKind>({ kind, address }: ItemAddress<K>): string {
  return ADDRESS_SYNTAX_BY_ITEM_KIND[kind].format(address)
}

/** `registry.terraform.io/hashicorp/aws 5.100.0 linux_amd64`, or as much of it as the selector has. */
export function formatItemName(selector: ItemSelector): string {
  const { version, platform } = selector
  return [formatItemAddress(selector), version, platform && formatPlatform(platform)].filter(Boolean).join(' ')
}

/**
 * Parses a provider (`hashicorp/aws`) or module (`terraform-aws-modules/vpc/aws`), with an optional host. The name of a
 * program stands for the address under which it is cached.
 * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`
 */
export function parseItemAddress(text: string, defaultHost: Hostname): ItemAddress {
  const program = findMirroredProgramByName(text)
  if (program !== undefined) return { kind: 'provider', address: program.address }
  const full = addressIncludesHost(text) ? text : `${defaultHost}/${text}`
  if (detectItemKind(full) !== undefined) return parseFullItemAddress(full)
  const forms = 'expected [HOST/]NAMESPACE/TYPE, or [HOST/]NAMESPACE/NAME/SYSTEM for a module'
  const reason = /:\/\/|\.git$/.test(text) ? `${forms}; a git repository is git::https://HOST/PATH` : forms
  throw createInvalidInputError('INVALID_ADDRESS', 'an address', text, reason)
}

/** True if the text of an address begins with a host, or implies one as the name of a program does. */
export function addressIncludesHost(text: string): boolean {
  if (findMirroredProgramByName(text) !== undefined) return true
  const parts = text.split('/', 5)
  // Only hosts have dots or colons, so three segments are never ambiguous.
  return parts.length === 4 || (parts.length === 3 && /[.:]/.test(parts[0] ?? ''))
}

/**
 * Turns `ADDRESS@VERSION` into `ADDRESS VERSION`. Any other `@` stays, because it may end a password that error
 * messages must redact.
 */
export function replaceVersionAtSignWithSpace(text: string): string {
  return text.replace(/^([^\s/:@]+(?:(?::\d+)?\/[^\s:@]+)?)@(?=v?\d[^/@]*$)/, '$1 ')
}
