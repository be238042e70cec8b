import { isMirrorError } from '../../base/errors.ts'
import { displayHostname } from '../protocol/hostname.ts'
import { formatProviderAddress, type ProviderAddress } from '../protocol/provider-address.ts'
import { parseVersion, type Version } from '../protocol/versions/version.ts'
import { formatVersionConstraint, parseVersionConstraint } from '../protocol/versions/version-constraint.ts'
import { type HclAttribute, type HclBlock, type HclBody, type HclExpression, isExpressionKind } from './hcl-body.ts'
import { HclFileError, toInvalidHclFileError } from './hcl-file-error.ts'
import { parseHcl } from './hcl-syntax.ts'
import { isBuiltinProvider, parseProviderSource } from './provider-source.ts'

/** One provider of a `.terraform.lock.hcl`. */
export interface LockedProvider {
  readonly address: ProviderAddress
  readonly version: Version
  /** The configuration's constraints when the version was chosen, as written. */
  readonly constraints: string | undefined
  /** `zh:`, `h1:` and schemes not known yet, as written. */
  readonly hashes: readonly string[]
  /** Where its block begins, from 1. */
  readonly line: number
}

export const LOCK_FILE_NAME = '.terraform.lock.hcl'

/** Even a configuration with hundreds of modules has only a few dozen. */
const MAX_PROVIDERS = 2_000
const ARGUMENTS: ReadonlySet<string> = new Set(['version', 'constraints', 'hashes'])

/**
 * Parses the text of a lock file. `file` is its name in errors.
 * @throws MirrorError `CONFIGURATION_FILE_INVALID` with file, line and reason, for what Terraform rejects too
 */
export async function parseLockFile(text: string, file = LOCK_FILE_NAME): Promise<LockedProvider[]> {
  return withFileName(file, () => readLockedProviders(parseHcl(text)))
}

/**
 * Parses a lock file that says what to warm or pin. Terraform ignores a `module` block there, but whoever added a
 * module call expects it to count.
 * @throws MirrorError `CONFIGURATION_FILE_INVALID` as for `parseLockFile`, or for a module call
 */
export async function parseLockFileOfRequest(text: string, file: string): Promise<LockedProvider[]> {
  return withFileName(file, () => {
    const body = parseHcl(text)
    const call = body.blocks.find(isModuleCall)
    if (call === undefined) return readLockedProviders(body)
    const reason = 'Module call in a lock file: a lock file has only providers; warm the module block separately'
    throw new HclFileError(reason, call.line)
  })
}

/** Some tools lock modules in blocks with `hashes`, which no call has. */
function isModuleCall({ type, body: { attributes } }: HclBlock): boolean {
  return type === 'module' && attributes.has('source') && !attributes.has('hashes')
}

function withFileName(file: string, read: () => LockedProvider[]): LockedProvider[] {
  try {
    return read()
  } catch (error) {
    throw error instanceof HclFileError ? toInvalidHclFileError(file, error) : error
  }
}

/**
 * Returns the providers of a lock file in order. It is as strict as Terraform, so that `warm` does not succeed for a
 * file that clients reject.
 * @throws HclFileError for the first error
 */
export function readLockedProviders(body: HclBody): LockedProvider[] {
  for (const [name, { nameLine }] of body.attributes) {
    throw new HclFileError(`Unsupported argument: ${name} is not expected here`, nameLine)
  }
  const providers = new Map<string, LockedProvider>()
  for (const block of body.blocks) {
    if (block.type !== 'provider' && block.type !== 'module') throw unsupportedBlock(block)
    const [label, ...extra] = block.labels
    if (label === undefined) throw new HclFileError(`Missing name for ${block.type}`, block.line)
    if (extra.length > 0) throw new HclFileError(`Extraneous label for ${block.type}`, block.line)
    // Terraform reserves `module` blocks for future use, and ignores their contents.
    if (block.type === 'module') continue
    const address = parseAddress(label, block.line)
    const provider = readProvider(address, block)
    const name = formatProviderAddress(address)
    const earlier = providers.get(name)
    if (earlier !== undefined) {
      throw new HclFileError(`Duplicate provider lock: ${name} is already locked at line ${earlier.line}`, block.line)
    }
    providers.set(name, provider)
    if (providers.size > MAX_PROVIDERS)
      throw new HclFileError(`Too large: more than ${MAX_PROVIDERS} providers`, block.line)
  }
  return [...providers.values()]
}

function unsupportedBlock({ type, line }: HclBlock): HclFileError {
  return new HclFileError(`Unsupported block type: blocks of type ${type} are not expected here`, line)
}

function parseAddress(text: string, line: number): ProviderAddress {
  const invalid = (reason: string) => new HclFileError(`Invalid provider source address: ${reason}`, line)
  let address: ProviderAddress
  try {
    address = parseProviderSource(text)
  } catch (error) {
    if (isMirrorError(error)) throw invalid(error.message)
    throw error
  }
  if (isBuiltinProvider(address)) throw invalid(`${text} is a part of Terraform and has no version of its own`)
  const canonical = `${displayHostname(address.hostname)}/${address.namespace}/${address.type}`
  if (text === canonical) return address
  throw new HclFileError(
    `Non-normalized provider source address: it must be written ${JSON.stringify(canonical)}`,
    line,
  )
}

function readProvider(address: ProviderAddress, { body, line }: HclBlock): LockedProvider {
  for (const block of body.blocks) throw unsupportedBlock(block)
  for (const [name, { nameLine }] of body.attributes) {
    if (!ARGUMENTS.has(name)) {
      throw new HclFileError(`Unsupported argument: ${name} is not expected here`, nameLine)
    }
  }
  const version = body.attributes.get('version')
  if (version === undefined || version.value === null) {
    throw new HclFileError('Missing required argument: a provider lock has a version', version?.line ?? line)
  }
  return {
    address,
    version: readVersion(version),
    constraints: readConstraints(body.attributes.get('constraints')),
    hashes: readHashes(body.attributes.get('hashes')),
    line,
  }
}

function readVersion(attribute: HclAttribute): Version {
  const text = readText(attribute.value, attribute.line)
  const version = parseVersion(text)
  if (version === text) return version
  const reason =
    version === undefined ? `${quote(text)} is not a version` : `it must be written ${JSON.stringify(version)}`
  throw new HclFileError(`Invalid provider version number: ${reason}`, attribute.line)
}

function readConstraints(attribute: HclAttribute | undefined): string | undefined {
  if (attribute === undefined) return undefined
  const text = readText(attribute.value, attribute.line)
  if (text === '') return undefined
  const invalid = (reason: string) =>
    new HclFileError(`Invalid provider version constraints: ${reason}`, attribute.line)
  let canonical: string
  try {
    canonical = formatVersionConstraint(parseVersionConstraint(text))
  } catch (error) {
    if (isMirrorError(error)) throw invalid(error.message)
    throw error
  }
  if (text !== canonical) throw invalid(`they must be written ${JSON.stringify(canonical)}`)
  return text
}

function readHashes(attribute: HclAttribute | undefined): readonly string[] {
  if (attribute === undefined) return []
  const { value, line } = attribute
  if (!isExpressionKind(value, 'list')) throw new HclFileError('Invalid expression: a list of hashes is expected', line)
  if (value.items.length === 0) throw new HclFileError('Invalid provider hash set: it is empty; leave it out', line)
  const hashes = new Set<string>()
  for (const item of value.items) {
    const text = readText(item.value, item.line)
    // `h1:invalid` is accepted: a hash that matches nothing does not make the file invalid.
    if (text.indexOf(':') < 1) {
      throw new HclFileError(`Invalid provider hash string: ${quote(text)} does not begin with its scheme`, item.line)
    }
    hashes.add(text)
  }
  return [...hashes]
}

/** Terraform converts numbers and booleans to strings. */
function readText(value: HclExpression, line: number): string {
  if (typeof value === 'string') return value
  if (typeof value === 'number' || typeof value === 'boolean') return String(value)
  if (value === null || isExpressionKind(value, 'list') || isExpressionKind(value, 'object')) {
    throw new HclFileError('Unsuitable value type: a string is expected', line)
  }
  throw new HclFileError('Variables not allowed: this needs evaluation', line)
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 80))
}
