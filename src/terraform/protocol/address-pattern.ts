import { parseOrUndefined } from '../../base/errors.ts'
import { parseHostname } from './hostname.ts'
import { parseModuleAddress } from './module-address.ts'
import { findMirroredProgramByAddress } from './programs.ts'
import { parseProviderAddress } from './provider-address.ts'

declare const patternBrand: unique symbol

/**
 * A set of providers (`HOST/NAMESPACE/TYPE`) or modules (`HOST/NAMESPACE/NAME/SYSTEM`), in lower case. A `*` part
 * matches any name.
 */
export type AddressPattern = string & { readonly [patternBrand]: true }

/** What a pattern without a host means, as in Terraform's own configuration. */
const DEFAULT_HOST = 'registry.terraform.io'

/** Parses the syntax of a client's `include` and `exclude`. Undefined if the text is not a pattern of this kind. */
export function parseAddressPattern(text: string, kind: 'provider' | 'module'): AddressPattern | undefined {
  const given = text.split('/')
  const length = kind === 'provider' ? 3 : 4
  const parts = given.length === length - 1 ? [DEFAULT_HOST, ...given] : given
  if (parts.length !== length) return undefined
  const [host = '', namespace = '', name = '', targetSystem = ''] = parts.map((part) => (part === '*' ? 'any' : part))
  // Without this, a module's pattern among the providers would name a host that does not exist, and match nothing.
  if (parts[0] !== '*' && !/[.:]|^localhost$/.test(host)) return undefined
  return parseOrUndefined(() => {
    const hostname = parseHostname(parts[0] === '*' ? DEFAULT_HOST : host)
    const address =
      kind === 'provider'
        ? parseProviderAddress({ hostname, namespace, type: name })
        : parseModuleAddress({ hostname, namespace, name, targetSystem })
    const names = 'type' in address ? [address.type] : [address.name, address.targetSystem]
    const canonical = [hostname, address.namespace, ...names].map((part, index) => (parts[index] === '*' ? '*' : part))
    return canonical.join('/').toLowerCase() as AddressPattern
  })
}

/**
 * Matches the full address of a provider or module. Ignores case, as most registries do, so that another spelling
 * cannot bypass an exclusion. No wildcard matches a program, because it is not a provider.
 */
export function matchesAddressPattern(pattern: AddressPattern, address: string): boolean {
  if (findMirroredProgramByAddress(address) !== undefined) return pattern === address
  const expected = pattern.split('/')
  const parts = address.toLowerCase().split('/')
  return parts.length === expected.length && expected.every((part, index) => part === '*' || part === parts[index])
}

/** The addresses that are in both sets; undefined if there are none. Both patterns are of the same kind. */
export function intersectAddressPatterns(a: AddressPattern, b: AddressPattern): AddressPattern | undefined {
  const others = b.split('/')
  const parts = a.split('/').map((part, index) => (part === '*' ? others[index] : part))
  const both = parts.join('/') as AddressPattern
  return matchesAddressPattern(b, both) ? both : undefined
}
