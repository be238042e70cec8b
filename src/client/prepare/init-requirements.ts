import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { relative, resolve, sep } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { scanWithinBudget } from '../../terraform/hcl/budgeted-scan.ts'
import {
  createRequirementScan,
  type FileAndLine,
  type InitRequirements,
  type RemoteModuleCall,
} from '../../terraform/hcl/requirement-scan.ts'
import { scanRootModule } from '../../terraform/hcl/root-module.ts'
import { DEFAULT_REGISTRIES, findClientByDefaultRegistry } from '../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { parseFullItemAddress } from '../../terraform/protocol/item-address.ts'
import { formatModuleAddress } from '../../terraform/protocol/module-address.ts'
import { parseModuleSource, parseRegistrySource } from '../../terraform/protocol/module-source.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import {
  formatRepositoryAddress,
  mayReadCredentialsAsName,
  parseRepositoryModuleCall,
} from '../../terraform/protocol/repository-address.ts'
import { parseModuleVersion, parseVersion } from '../../terraform/protocol/versions/version.ts'
import {
  formatVersionConstraint,
  parseModuleVersionConstraint,
  parseVersionConstraint,
  satisfiesConstraint,
} from '../../terraform/protocol/versions/version-constraint.ts'
import { DEFAULT_GIT_REF } from '../../terraform/protocol/warm-source.ts'
import type { ExecSession } from '../exec/session.ts'
import type { ExecFailedInitRequirement } from '../exec/traffic-recorder.ts'
import { createLocalSourceTree } from './declared-providers.ts'
import type { ParsedInitCommand } from './init-command.ts'
import { type InstalledModule, listInstalledModules } from './installed-items.ts'
import { openInstalledModule } from './installed-module-files.ts'
import { type InstalledProvider, listInstalledProviders } from './installed-providers.ts'
import { findUnrecordedModuleDirectory } from './module-directory.ts'
import { CURRENT_PLATFORM } from './prepare-provider.ts'
import { ProviderInstallationSources } from './provider-sources.ts'
import { createOriginalFileLocator } from './terragrunt-originals.ts'

const READ_LIMIT_MS = 2_000
const MAX_LOCATIONS = 3

interface RequirementParts {
  /** Its `TF_CLI_CONFIG_FILE` names the redirected configuration. */
  readonly env: NodeJS.ProcessEnv
  readonly session: Pick<ExecSession, 'loadResult' | 'settings'>
}

/**
 * The requirements of an `init` that has just failed: the providers of the root and of all installed modules, and the
 * modules that it still had to choose.
 * @throws the abort reason, or a timeout
 */
export async function readFailedInitRequirements(
  init: ParsedInitCommand,
  parts: RequirementParts,
  signal: AbortSignal,
): Promise<ExecFailedInitRequirement[]> {
  const { client, directory, dataDirectory } = init
  const { env, session } = parts
  const registry = DEFAULT_REGISTRIES[client]
  const tree = createLocalSourceTree(init, env)
  const limit = AbortSignal.any([signal, AbortSignal.timeout(READ_LIMIT_MS)])
  const scan = createRequirementScan({ client, defaultOrigin: registry, signal: limit, key: '' })
  const root = { tree, path: '' }
  await scanWithinBudget(root, scan, () => scanRootModule(root, scan))

  const installed = await listInstalledModules(init.dataDirectory)
  const copied =
    init.fromModule && moduleCallToInitRequirement({ source: init.fromModule, version: undefined }, registry)
  const modules: ExecFailedInitRequirement[] = copied ? [copied] : []
  // Following a call appends the calls of its module.
  for (const call of scan.requirements.calls) {
    const module = moduleCallToInitRequirement(call, registry)
    const recorded = installed.find((each) => isInstalledFor(call, each, registry))?.Dir
    const found =
      (await findUnrecordedModuleDirectory(call, { address: module?.address, dataDirectory, session })) ?? recorded
    if (found !== undefined) {
      const path = relative(directory, resolve(directory, found)).replaceAll(sep, '/')
      const called = openInstalledModule(init, { tree, path })
      if (called !== undefined) await call.follow(called, { ...scan, key: call.key })
    }
    // An outdated `modules.json` may name what is gone.
    const isInstalled = recorded !== undefined && !init.isUpgrade && existsSync(resolve(directory, recorded))
    if (module !== undefined && !isInstalled) modules.push({ ...module, ...formatLocations([call]) })
  }
  // The client may have got these elsewhere, such as from a filesystem mirror. A hash is checked only after unpacking.
  const present = init.isUpgrade ? [] : await listInstalledProviders(init.dataDirectory)
  const { settled = [], providers = [] } = Object.groupBy(
    init.installsProviders ? listProviders(scan.requirements) : [],
    (needed) => (needed.hashes?.length || !present.some((each) => fulfills(each, needed)) ? 'providers' : 'settled'),
  )
  const locateOriginal = await createOriginalFileLocator(directory, env)
  const locate = (requirement: ExecFailedInitRequirement): ExecFailedInitRequirement => ({
    ...requirement,
    places: requirement.places?.map(locateOriginal) ?? [],
  })
  const required = scan.requirements.providers.map(({ source }) => formatProviderAddress(source))
  // A client ignores what the other client has locked.
  const own = providers.filter(
    ({ address }) =>
      required.includes(address) ||
      (findClientByDefaultRegistry(parseFullItemAddress(address).address.hostname) ?? client) === client,
  )
  const next = modules.length === 0 ? [] : await filterProvidersNeedingMirror(own.map(locate), init, parts)
  // An installed version must still be in its source's list, from which a ban removes it.
  const listed = await filterProvidersNeedingMirror(settled, init, parts)
  return [...modules.map((requirement) => ({ ...requirement, next })), ...providers, ...listed].map(locate)
}

/** Filters providers down to those that the client can get only from the mirror. */
export async function filterProvidersNeedingMirror(
  providers: readonly ExecFailedInitRequirement[],
  init: ParsedInitCommand,
  { env, session }: RequirementParts,
): Promise<ExecFailedInitRequirement[]> {
  const text = await readFile(env.TF_CLI_CONFIG_FILE ?? '', 'utf8').catch(() => '')
  const sources = new ProviderInstallationSources(init, text, session.settings)
  return providers.flatMap((requirement) => {
    const { kind, address } = parseFullItemAddress(requirement.address)
    return kind === 'provider' && sources.needsMirror(address, env) ? { ...requirement, hashes: [] } : []
  })
}

/** Undefined unless it is a registry module or a repository. */
export function moduleCallToInitRequirement(
  { source, version = '' }: Pick<RemoteModuleCall, 'source' | 'version'>,
  registry: Hostname,
): ExecFailedInitRequirement | undefined {
  const parsed = tryOrUndefined(() => parseRegistrySource(source, registry))
  if (parsed?.kind === 'registry')
    return { address: formatModuleAddress(parsed.address), version, directory: parsed.subfolder }
  // The address goes to the mirror, which logs it.
  if (mayReadCredentialsAsName(source)) return undefined
  const call = parseRepositoryModuleCall(source)
  return (
    call && {
      address: formatRepositoryAddress(call.address),
      version: call.ref ?? DEFAULT_GIT_REF,
      directory: call.subfolder,
    }
  )
}

function isInstalledFor(
  call: RemoteModuleCall,
  { Source, Version = '' }: InstalledModule,
  registry: Hostname,
): boolean {
  // The client records the source in its full form.
  const normalize = (source: string) =>
    tryOrUndefined(() => JSON.stringify(parseModuleSource(source, registry))) ?? source
  if (normalize(Source).toLowerCase() !== normalize(call.source).toLowerCase()) return false
  const version = parseModuleVersion(Version)
  return (
    call.version === undefined ||
    (!!version && satisfiesConstraint(version, parseModuleVersionConstraint(call.version)))
  )
}

function fulfills(
  { source, version: text, platform }: InstalledProvider,
  requirement: ExecFailedInitRequirement,
): boolean {
  const version = parseVersion(text)
  if (source !== requirement.address || platform !== CURRENT_PLATFORM || version === undefined) return false
  return requirement.version === '' || satisfiesConstraint(version, parseVersionConstraint(requirement.version))
}

/** With `-upgrade`, the reader keeps the lock file out of `locked`. */
function listProviders({ providers, locked }: InitRequirements): ExecFailedInitRequirement[] {
  const required = Map.groupBy(providers, ({ source }) => formatProviderAddress(source))
  const entries = new Map(locked.map((entry) => [formatProviderAddress(entry.address), entry]))
  return [...new Set([...required.keys(), ...entries.keys()])].flatMap((address) => {
    const uses = required.get(address) ?? []
    const limiting = uses.filter(({ constraint }) => constraint !== undefined)
    const text = [...new Set(limiting.map(({ constraint }) => constraint))].join(', ')
    const constraint = tryOrUndefined(() => parseVersionConstraint(text))
    // OpenTofu keeps the versions that Terraform locked for HashiCorp's providers, but not their hashes.
    const terraformEntry = entries.get(
      address.replace(`${DEFAULT_REGISTRIES.tofu}/hashicorp/`, `${DEFAULT_REGISTRIES.terraform}/hashicorp/`),
    )
    const entry = entries.get(address) ?? (terraformEntry && { ...terraformEntry, hashes: [] })
    const requirement = { address, platform: CURRENT_PLATFORM }
    if (entry === undefined) {
      const version = constraint === undefined ? '' : formatVersionConstraint(constraint)
      return { ...requirement, version, ...formatLocations(limiting.length > 0 ? limiting : uses) }
    }
    // The client itself explains a lock file that is outdated.
    if (constraint !== undefined && !satisfiesConstraint(entry.version, constraint)) return []
    // A `zh:` hash comes with those of all other platforms.
    const hashes = entry.hashes.some((hash) => hash.startsWith('zh:')) ? [] : entry.hashes
    return { ...requirement, version: entry.version, hashes, ...formatLocations([entry]) }
  })
}

function formatLocations(all: readonly FileAndLine[]): Pick<ExecFailedInitRequirement, 'places'> {
  return { places: [...new Set(all.map(({ file, line }) => `${file}:${line}`))].slice(0, MAX_LOCATIONS) }
}
