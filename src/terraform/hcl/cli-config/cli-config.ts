import { isMirrorError } from '../../../base/errors.ts'
import type { TerraformOrTofu } from '../../protocol/client-configuration.ts'
import { HclFileError } from '../hcl-file-error.ts'
import { parseProviderSource } from '../provider-source.ts'
import { type Hcl1File, parseHcl1 } from './hcl1-syntax.ts'
import type { Hcl1Item, Hcl1Object } from './hcl1-tree.ts'
import {
  checkHcl1Boolean,
  decodeHcl1Object,
  decodeHcl1String,
  type Hcl1MapEntry,
  readHcl1Map,
  readHcl1String,
  readHcl1StringList,
  type StringWithLine,
} from './hcl1-values.ts'

/** The CLI configuration (`.terraformrc`, `.tofurc`), as Terraform and OpenTofu understand it. */
export interface ParsedCliConfig {
  readonly pluginCache: StringWithLine | undefined
  /** Clients use the first block, and report any others as errors. */
  readonly installations: readonly ProviderInstallationBlock[]
  readonly hosts: readonly HostBlock[]
  readonly credentials: readonly CredentialsBlock[]
  readonly hasCredentialsHelper: boolean
  /** Errors that clients report and skip. They still use the rest of the file. */
  readonly faults: readonly HclFileError[]
}

export interface ProviderInstallationBlock {
  readonly line: number
  readonly methods: readonly InstallationMethod[]
  /** The `dev_overrides`: a directory for each provider. */
  readonly overrides: ReadonlyMap<string, StringWithLine>
}

/** A source of providers in a `provider_installation` block. */
export interface InstallationMethod {
  readonly kind: 'direct' | 'filesystem_mirror' | 'network_mirror' | 'oci_mirror'
  readonly line: number
  /** The `url` of a network mirror, the `path` of a filesystem mirror; empty for `direct`. */
  readonly location: StringWithLine
  readonly include: readonly StringWithLine[]
  readonly exclude: readonly StringWithLine[]
}

/** `host "HOST"`. */
export interface HostBlock {
  readonly label: string
  readonly line: number
  /** URLs, by the name of the service. */
  readonly services: ReadonlyMap<string, StringWithLine>
}

/** `credentials "HOST"`. */
export interface CredentialsBlock {
  readonly label: string
  readonly line: number
  readonly token: string | undefined
}

/** Settings that only Terraform has. OpenTofu ignores them. */
const TERRAFORM_FLAGS = ['disable_checkpoint', 'disable_checkpoint_signature']
const TERRAFORM_MAPS = ['providers', 'provisioners']
const LOCATION_ARGUMENTS = {
  direct: '',
  filesystem_mirror: 'path',
  network_mirror: 'url',
  oci_mirror: 'repository_template',
}

/**
 * Parses a CLI configuration by the rules of `client`, because some settings exist in only one client.
 * @throws HclFileError if clients would ignore the whole file, with the line at which they stop
 */
export function parseCliConfig(text: string, client: TerraformOrTofu): ParsedCliConfig {
  const file = parseHcl1(text)
  const { root } = file
  checkHcl1Boolean(root, 'plugin_cache_may_break_dependency_lock_file')
  if (client === 'terraform') {
    for (const name of TERRAFORM_FLAGS) checkHcl1Boolean(root, name)
    for (const name of TERRAFORM_MAPS) readHcl1Map(root, name)
  }
  const [helper, secondHelper] = readHcl1Map(root, 'credentials_helper').map(readHelper)
  const settings = {
    pluginCache: readHcl1String(root, 'plugin_cache_dir'),
    hosts: readHcl1Map(root, 'host').map(readHost),
    credentials: readHcl1Map(root, 'credentials').map(readCredentials),
    hasCredentialsHelper: helper !== undefined,
  }
  const faults: HclFileError[] = file.end === undefined ? [] : [file.end]
  if (secondHelper !== undefined)
    faults.push(new HclFileError('clients accept only one credentials_helper block', secondHelper.line))
  return { ...settings, installations: new InstallationReader(file, client, faults).read(), faults }
}

function readHost(entry: Hcl1MapEntry): HostBlock {
  const services = readHcl1Map(decodeHcl1Object(entry), 'services').flatMap(({ text: name, value, line }) =>
    value.kind === 'text' ? [[name, { text: value.text, line }] as const] : [],
  )
  return { label: entry.text, line: entry.line, services: new Map(services) }
}

function readCredentials(entry: Hcl1MapEntry): CredentialsBlock {
  const { items } = decodeHcl1Object(entry)
  const block = items.find(({ value }) => value.kind === 'object')
  if (block !== undefined) {
    throw new HclFileError(
      `Terraform crashes because ${block.keys[0]} is a block: credentials may only have arguments`,
      block.line,
    )
  }
  const token = items.findLast(({ keys }) => keys[0] === 'token')?.value
  return { label: entry.text, line: entry.line, token: token?.kind === 'text' ? token.text : undefined }
}

function readHelper(entry: Hcl1MapEntry): Hcl1MapEntry {
  readHcl1StringList(decodeHcl1Object(entry), 'args')
  return entry
}

/** Clients read `provider_installation` by stricter rules, but skip only its invalid parts. */
class InstallationReader {
  readonly #file: Hcl1File
  readonly #client: TerraformOrTofu
  readonly #faults: HclFileError[]

  constructor(file: Hcl1File, client: TerraformOrTofu, faults: HclFileError[]) {
    this.#file = file
    this.#client = client
    this.#faults = faults
  }

  read(): ProviderInstallationBlock[] {
    const installations: ProviderInstallationBlock[] = []
    for (const item of this.#file.root.items) {
      if (item.keys[0] !== 'provider_installation') continue
      this.#collectFaults(() => installations.push(this.#readInstallation(item, this.#readBlock(item))))
    }
    return installations
  }

  #collectFaults(read: () => unknown): void {
    try {
      read()
    } catch (error) {
      if (!(error instanceof HclFileError)) throw error
      this.#faults.push(error)
    }
  }

  #readInstallation({ line, keys }: Hcl1Item, body: Hcl1Object): ProviderInstallationBlock {
    const [, label] = keys
    if (label !== undefined && this.#file.isJson && body.items.length > 0) {
      throw new HclFileError(`${label} must be a list: "${label}": [{ … }]`, line)
    }
    const methods: InstallationMethod[] = []
    const overrides = new Map<string, StringWithLine>()
    for (const item of body.items) {
      this.#collectFaults(() => {
        const inner = this.#readBlock(item)
        const [kind = ''] = item.keys
        if (kind !== 'dev_overrides') methods.push(this.#readMethod(kind, inner, item.line))
        else if (methods.length > 0)
          throw new HclFileError('dev_overrides must come before all other methods', item.line)
        else this.#readOverrides(inner, overrides)
      })
    }
    return { line, methods, overrides }
  }

  #readMethod(kind: string, body: Hcl1Object, line: number): InstallationMethod {
    if (!isMethodKind(kind) || (kind === 'oci_mirror' && this.#client === 'terraform')) {
      const known = 'direct, filesystem_mirror, network_mirror and dev_overrides'
      throw new HclFileError(`unknown installation method ${kind}: ${this.#client} knows ${known}`, line)
    }
    const location = readHcl1String(body, LOCATION_ARGUMENTS[kind]) ?? { text: '', line }
    if (kind !== 'direct' && location.text === '')
      throw new HclFileError(`${kind} has no ${LOCATION_ARGUMENTS[kind]}`, line)
    return {
      kind,
      line,
      location,
      include: readHcl1StringList(body, 'include'),
      exclude: readHcl1StringList(body, 'exclude'),
    }
  }

  #readOverrides({ items }: Hcl1Object, overrides: Map<string, StringWithLine>): void {
    const entries = items.map((item) => [item.keys[0] ?? '', decodeHcl1String(item, item.keys[0] ?? '')] as const)
    for (const [name, directory] of entries) {
      this.#collectFaults(() => {
        checkProvider(name, directory.line)
        overrides.set(name, directory)
      })
    }
  }

  /** JSON has no blocks, so an object is enough there. A method must be in a list, or clients misread it. */
  #readBlock({ isAssigned, keys, value, line }: Hcl1Item): Hcl1Object {
    const { isJson } = this.#file
    const [name = ''] = keys
    if (value.kind !== 'object' || (isAssigned && !isJson)) {
      throw new HclFileError(
        isJson ? `${name} must be an object` : `${name} is a block: write ${name} { … } without =`,
        line,
      )
    }
    if (keys.length > 1 && !isJson) this.#faults.push(new HclFileError(`${name} takes no label`, line))
    return value
  }
}

function checkProvider(name: string, line: number): void {
  // Unlike registries, clients reject underscores.
  if (name.includes('_'))
    throw new HclFileError(`${JSON.stringify(name)} is not a provider: names have no underscores`, line)
  try {
    parseProviderSource(name)
  } catch (error) {
    throw isMirrorError(error) ? new HclFileError(error.message, line) : error
  }
}

function isMethodKind(kind: string): kind is InstallationMethod['kind'] {
  return Object.hasOwn(LOCATION_ARGUMENTS, kind)
}
