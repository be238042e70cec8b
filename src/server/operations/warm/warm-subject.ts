import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import { pluralize } from '../../../base/plural.ts'
import { redactInput } from '../../../base/redaction.ts'
import { truncateText } from '../../../base/truncate-text.ts'
import { TERRAFORM_CLIS } from '../../../terraform/protocol/client-configuration.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { formatModuleAddress } from '../../../terraform/protocol/module-address.ts'
import { findMirroredProgramByAddress } from '../../../terraform/protocol/programs.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { resolveModuleCallTarget } from './call-target.ts'
import type { ModuleToWarm, ParsedWarmRequest, ProviderToWarm, RepositoryToWarm } from './parsed-warm-request.ts'
import { LATEST_STABLE_VERSION, type VersionConstraintToWarm } from './requested-version.ts'
import { getRequestedTerraformClients, type WarmJobRequest } from './warm-request.ts'

const MAX_NAMES = 2
const MAX_NAME_LENGTH = 100

/**
 * Says what a request is for: `a lock file with hashicorp/aws 5.100.0 for OpenTofu`. The names come from the parsed
 * request, because a source as it was written may have credentials.
 */
export async function describeWarmSubject(
  request: WarmJobRequest,
  parsed: ParsedWarmRequest,
  defaultOrigin: Hostname,
): Promise<string> {
  const clients = getRequestedTerraformClients(request).map((client) => TERRAFORM_CLIS[client])
  const impliedHosts = [defaultOrigin, ...clients.map(({ registry }) => registry)]
  const summarize = (names: readonly string[]) => summarizeNames(names.map((name) => stripHost(name, impliedHosts)))
  const parts = [
    describeConfiguration(request, parsed, summarize(await listRequiredNames(parsed))),
    describeLockFiles(request, summarize(listLockedNames(parsed))),
    summarize(listRequestedNames(parsed)),
  ]
  const what = parts.filter((part) => part !== '').join('; ') || 'nothing'
  const forClients = clients.length === 0 ? '' : ` for ${clients.map(({ name }) => name).join(' and ')}`
  const forPinSet = request.pin === undefined ? '' : ` (pin set ${request.pin})`
  return what + forClients + forPinSet
}

/** Most requests do not have the name of their directory, so a single root is known by what it requires. */
function describeConfiguration(request: WarmJobRequest, { trees }: ParsedWarmRequest, required: string): string {
  if (Object.keys(request.configuration).length === 0) return ''
  const roots = request.configurationRoots ?? [...new Set(trees.flatMap((tree) => ('root' in tree ? tree.root : [])))]
  const paths = summarizeNames(roots.map((path) => path || '.'))
  if (roots.length > 1) return `the directories ${paths}`
  const root = paths === '.' ? 'a configuration' : `the directory ${paths}`
  return required === '' ? root : `${root} with ${required}`
}

function describeLockFiles({ lockFiles }: WarmJobRequest, locked: string): string {
  if (lockFiles.length === 0) return ''
  const files = lockFiles.length === 1 ? 'a lock file' : pluralize(lockFiles.length, 'lock file')
  return locked === '' ? files : `${files} with ${locked}`
}

function listRequestedNames({ providers, trees }: ParsedWarmRequest): string[] {
  // The others are programs that a configuration's version files name.
  const named = providers.filter(({ origin }) => origin === undefined)
  return [...named.map(nameProvider), ...trees.flatMap((tree) => ('module' in tree ? nameModule(tree.module) : []))]
}

function listLockedNames({ locked }: ParsedWarmRequest): string[] {
  return locked.map(({ address, version }) => `${formatProviderAddress(address)} ${version}`)
}

/** Modules come first, because they differ more between configurations than providers do. */
async function listRequiredNames({ trees }: ParsedWarmRequest): Promise<string[]> {
  const names: string[] = []
  for (const tree of trees) {
    if ('module' in tree) continue
    const { client, requirements } = tree.reading
    const runs = [requirements, ...requirements.separate]
    for await (const call of withEventLoopYields(runs.flatMap(({ calls }) => calls))) {
      const target = resolveModuleCallTarget(call, TERRAFORM_CLIS[client].registry)
      if ('address' in target) names.push(nameModule(target))
    }
    for (const { source } of runs.flatMap(({ providers }) => providers)) names.push(formatProviderAddress(source))
    for (const { address } of runs.flatMap(({ locked }) => locked)) names.push(formatProviderAddress(address))
  }
  return names
}

function nameProvider({ address, wanted }: ProviderToWarm): string {
  const name = formatProviderAddress(address)
  return appendVersion(findMirroredProgramByAddress(name)?.name ?? name, wanted)
}

function nameModule(module: ModuleToWarm | RepositoryToWarm): string {
  if ('wanted' in module) return appendVersion(formatModuleAddress(module.address), module.wanted)
  const { source, ref } = module
  // If part of the source is hidden, what looks like its ref may belong to a password.
  const showsRef = ref !== undefined && !source.includes('…')
  return showsRef ? `${source} ${redactInput(ref)}` : source
}

function appendVersion(name: string, { text }: VersionConstraintToWarm): string {
  return text === LATEST_STABLE_VERSION.text ? name : `${name} ${text}`.trim()
}

function stripHost(name: string, hosts: readonly string[]): string {
  const host = hosts.find((each) => name.startsWith(`${each}/`))
  return host === undefined ? name : name.slice(host.length + 1)
}

/** `a and b`, or `a, b and 3 more`. */
function summarizeNames(names: readonly string[]): string {
  const distinct = [...new Set(names)]
  const shown = distinct.slice(0, MAX_NAMES).map((name) => truncateText(name, MAX_NAME_LENGTH))
  const more = distinct.length - shown.length
  return more === 0 ? shown.join(' and ') : `${shown.join(', ')} and ${more} more`
}
