import { createInvalidInputError, type MirrorError, parseOrUndefined } from '../../base/errors.ts'
import { type Hostname, parseHostname } from './hostname.ts'

/**
 * The address of a module: the origin registry's host, a namespace, a name and a target system. Namespace and name keep
 * their letter case, because origins may distinguish it. Two spellings are therefore two addresses.
 */
export interface ModuleAddress {
  readonly hostname: Hostname
  readonly namespace: string
  readonly name: string
  /** Lower-case letters and digits, e.g. `aws`. */
  readonly targetSystem: string
}

/** The parts of a path, percent-decoded. */
export type ModuleAddressSegments = { readonly [K in keyof ModuleAddress]: string }

const MAX_PART_LENGTH = 64
/** Terraform's grammar for a namespace or name of a registry module (`terraform-registry-address`). */
const NAME = /^[0-9A-Za-z](?:[0-9A-Za-z_-]{0,62}[0-9A-Za-z])?$/
const TARGET_SYSTEM = /^[0-9a-z]{1,64}$/

/**
 * Parses the four parts of a module's address by Terraform's grammar.
 * @throws MirrorError `HOSTILE_INPUT` (also for every bad host), `INVALID_ADDRESS`
 */
export function parseModuleAddress(parts: ModuleAddressSegments): ModuleAddress {
  const hostname = parseHostname(parts.hostname)
  return {
    hostname,
    namespace: parsePart('namespace', parts.namespace, NAME),
    name: parsePart('name', parts.name, NAME),
    targetSystem: parsePart('target system', parts.targetSystem, TARGET_SYSTEM),
  }
}

/**
 * Parses `registry.terraform.io/hashicorp/consul/aws`; the inverse of `formatModuleAddress`. The host is required.
 * @throws MirrorError `HOSTILE_INPUT`, `INVALID_ADDRESS`
 */
export function parseModuleAddressText(text: string): ModuleAddress {
  const [hostname, namespace, name, targetSystem, ...rest] = text.split('/', 5)
  if (!hostname || !namespace || !name || !targetSystem || rest.length > 0) {
    throw invalid(text, 'expected HOST/NAMESPACE/NAME/SYSTEM')
  }
  return parseModuleAddress({ hostname, namespace, name, targetSystem })
}

/** The address with exactly these parts, as in records. Undefined if they are not a valid address in canonical form. */
export function parseModuleAddressIfCanonical(parts: ModuleAddressSegments): ModuleAddress | undefined {
  return parseOrUndefined(() => {
    const address = parseModuleAddress(parts)
    return address.hostname === parts.hostname ? address : undefined
  })
}

/** Formats `registry.terraform.io/hashicorp/consul/aws`, for people, logs and map keys. */
export function formatModuleAddress({ hostname, namespace, name, targetSystem }: ModuleAddress): string {
  return `${hostname}/${namespace}/${name}/${targetSystem}`
}

function parsePart(what: string, text: string, grammar: RegExp): string {
  if (grammar.test(text)) return text
  const hostile = text.length > 2 * MAX_PART_LENGTH || text === '.' || text === '..' || /[\p{Cc}/\\]/u.test(text)
  if (hostile)
    throw hostileInputError(text, `a module's ${what} must be a short name, without slashes or control characters`)
  throw invalid(
    text,
    what === 'target system'
      ? 'a target system is made of lower-case letters and digits'
      : `a module's ${what} is made of letters, digits, dashes and underscores, and starts and ends with a letter or digit`,
  )
}

function hostileInputError(text: string, reason: string): MirrorError {
  return createInvalidInputError('HOSTILE_INPUT', 'a module address', text, reason)
}

function invalid(text: string, reason: string): MirrorError {
  return createInvalidInputError('INVALID_ADDRESS', 'a module address', text, reason)
}
