import { createInvalidInputError, MirrorError, parseOrUndefined } from '../../base/errors.ts'
import { foldCaseForIdn, type Hostname, parseHostname } from './hostname.ts'

/** The address of a provider: the origin registry's host, a namespace and a type, all lower case. */
export interface ProviderAddress {
  readonly hostname: Hostname
  readonly namespace: string
  readonly type: string
}

type AddressParts = { readonly [K in keyof ProviderAddress]: string }

const MAX_PART_LENGTH = 128
/** Letters and digits of any script, with single dashes or underscores between them. */
const PART = /^[\p{L}\p{Nd}][\p{L}\p{M}\p{Nd}_-]*$/u
/** The namespace of addresses from before Terraform 0.13. */
const LEGACY_NAMESPACE = '-'

/**
 * Parses the three percent-decoded parts of an address, in any letter case. Namespace and type follow Terraform's
 * `ParseProviderPart`: letters and digits of any script, single inner dashes, and (since Terraform 1.16) underscores.
 * They may have 128 characters, because real clients accept more than the 63 of a host label.
 * @throws MirrorError `HOSTILE_INPUT` (also for every bad host), `INVALID_ADDRESS`
 */
export function parseProviderAddress(parts: AddressParts): ProviderAddress {
  const hostname = parseHostname(parts.hostname)
  assertHarmless('namespace', parts.namespace)
  const type = parsePart('type', parts.type)
  if (parts.namespace === LEGACY_NAMESPACE) throw legacyAddress(hostname, type)
  return { hostname, namespace: parsePart('namespace', parts.namespace), type }
}

/**
 * Parses `registry.terraform.io/hashicorp/aws`; the inverse of `formatProviderAddress`. The host is never left out.
 * @throws MirrorError `HOSTILE_INPUT`, `INVALID_ADDRESS`
 */
export function parseProviderAddressText(text: string): ProviderAddress {
  const [hostname, namespace, type, ...rest] = text.split('/', 4)
  if (hostname === undefined || namespace === undefined || type === undefined || rest.length > 0) {
    throw invalid(text, 'expected HOST/NAMESPACE/TYPE')
  }
  return parseProviderAddress({ hostname, namespace, type })
}

/** The address with exactly these parts, as in records. Undefined if they are invalid or not canonical. */
export function parseProviderAddressIfCanonical(parts: AddressParts): ProviderAddress | undefined {
  return parseOrUndefined(() => {
    const address = parseProviderAddress(parts)
    const same = address.hostname === parts.hostname && address.namespace === parts.namespace
    return same && address.type === parts.type ? address : undefined
  })
}

/** Prints `registry.terraform.io/hashicorp/aws`: the form for people, logs and map keys. */
export function formatProviderAddress(address: ProviderAddress): string {
  return `${address.hostname}/${address.namespace}/${address.type}`
}

function parsePart(name: 'namespace' | 'type', text: string): string {
  assertHarmless(name, text)
  const part = foldCaseForIdn(text)
  const plain = part.normalize('NFKC') === part
  if (
    plain &&
    PART.test(part) &&
    !part.includes('--') &&
    !part.endsWith('-') &&
    countCodePoints(part) <= MAX_PART_LENGTH
  ) {
    return part
  }
  throw invalid(text, `a provider's ${name} is made of letters, digits, single dashes and underscores`)
}

/** Rejects input that no client sends by mistake. Checks the length first, to bound the work. */
function assertHarmless(name: 'namespace' | 'type', text: string): void {
  if (text.length > 2 * MAX_PART_LENGTH || countCodePoints(text) > MAX_PART_LENGTH) {
    throw hostileInputError(text, `a provider's ${name} has at most ${MAX_PART_LENGTH} characters`)
  }
  if (/[\p{Cc}/\\]/u.test(text))
    throw hostileInputError(text, `a provider's ${name} must not contain control characters or slashes`)
  if (text === '.' || text === '..') throw hostileInputError(text, `a provider's ${name} must not be a path`)
}

function countCodePoints(text: string): number {
  return Array.from(text).length
}

function legacyAddress(hostname: Hostname, type: string): MirrorError<'INVALID_ADDRESS'> {
  const input = `${hostname}/${LEGACY_NAMESPACE}/${type}`
  const reason = 'a legacy address without a namespace'
  const hint =
    `if a state of Terraform 0.12 or older has it, run \`terraform state replace-provider ${input} ${hostname}/NAMESPACE/${type}\` ` +
    'with the real namespace (hashicorp for the official providers)'
  return new MirrorError('INVALID_ADDRESS', `${input} is ${reason}; ${hint}`, { input, reason, hint })
}

function hostileInputError(text: string, reason: string): MirrorError {
  return createInvalidInputError('HOSTILE_INPUT', 'a provider address', text, reason)
}

function invalid(text: string, reason: string): MirrorError {
  return createInvalidInputError('INVALID_ADDRESS', 'a provider address', text, reason)
}
