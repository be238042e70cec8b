import { isMirrorError } from '../../../base/errors.ts'
import type { TaskFiles } from '../../../base/limited-process/messages.ts'
import { redactUnknownSource } from '../../../base/redaction.ts'
import { listPublishedDirectories } from '../../../terraform/hcl/module-configuration.ts'
import { scanModuleOrLibrary } from '../../../terraform/hcl/module-requirements.ts'
import { createRequirementScan, type InitRequirements } from '../../../terraform/hcl/requirement-scan.ts'
import { createInMemorySourceFileSystem, joinSourceTreePath, SourceTree } from '../../../terraform/hcl/source-tree.ts'
import { DEFAULT_REGISTRIES } from '../../../terraform/protocol/default-registry.ts'
import { formatModuleSource, parseModuleSource } from '../../../terraform/protocol/module-source.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { ModuleCallsResult, ModuleDependencySummary } from './module-calls.ts'

/** For each of the three lists, in characters of JSON. That is about 400 ordinary entries. */
const MAX_LIST_LENGTH = 32_000
const MAX_PROBLEM_LENGTH = 300

type Dependency = ModuleDependencySummary['modules'][number]

/**
 * What Terraform installs for the published directories of the module in `subfolder`. The result has a bounded size,
 * but the work is costly, so the server uses `ModuleReader`.
 */
export async function summarizeModuleCalls(files: TaskFiles, subfolder: string): Promise<ModuleCallsResult> {
  const tree = new SourceTree(createInMemorySourceFileSystem(files))
  const entries: InitRequirements[] = []
  for (const path of listPublishedDirectories(joinSourceTreePath('', subfolder), files.keys())) {
    const scan = createRequirementScan({ client: 'terraform', defaultOrigin: DEFAULT_REGISTRIES.terraform })
    await scanModuleOrLibrary({ tree, path }, scan)
    entries.push(scan.requirements)
  }
  const all = summarizeModuleDependencies(entries)
  const calls = {
    modules: keepWhatFits(all.modules),
    otherSources: keepWhatFits(all.otherSources),
    providers: keepWhatFits(all.providers),
  }
  const omitted = countEntries(all) - countEntries(calls)
  if (omitted > 0) return { calls, problem: `the lists are too long, and omit ${omitted} of ${countEntries(all)}` }
  const problem = describeFirstProblem(entries)
  return problem === undefined ? { calls } : { calls, problem }
}

function keepWhatFits<T>(entries: readonly T[]): T[] {
  let room = MAX_LIST_LENGTH
  return entries.filter((entry) => {
    const { length } = JSON.stringify(entry)
    if (length > room) return false
    room -= length
    return true
  })
}

function countEntries({ modules, otherSources, providers }: ModuleDependencySummary): number {
  return modules.length + otherSources.length + providers.length
}

function describeFirstProblem(entries: readonly InitRequirements[]): string | undefined {
  const problem = entries.flatMap(({ problems }) => problems).find(({ isWarning }) => !isWarning)
  if (problem === undefined) return undefined
  const text = `${problem.file}:${problem.line}: ${problem.reason}`
  return text.length > MAX_PROBLEM_LENGTH ? `${text.slice(0, MAX_PROBLEM_LENGTH)}…` : text
}

/** Combines the requirements of several directories, each of which can be called on its own. */
function summarizeModuleDependencies(entries: readonly InitRequirements[]): ModuleDependencySummary {
  const modules: Dependency[] = []
  const otherSources = new Set<string>()
  for (const { source, version } of entries.flatMap(({ calls }) => calls)) {
    const address = findRegistrySource(source)
    if (address === undefined) otherSources.add(redactUnknownSource(source))
    else modules.push({ source: address, version: version ?? null })
  }
  // All directories of one configuration use the same version of a provider.
  const providers = entries.flatMap((requirements) =>
    Array.from(
      Map.groupBy(requirements.providers, ({ source }) => formatProviderAddress(source)),
      ([source, group]) => ({
        source,
        version: [...new Set(group.flatMap(({ constraint }) => constraint ?? []))].join(', ') || null,
      }),
    ),
  )
  return { modules: distinct(modules), otherSources: [...otherSources].sort(), providers: distinct(providers) }
}

function findRegistrySource(text: string): string | undefined {
  try {
    const parsed = parseModuleSource(text)
    return parsed.kind === 'registry' ? formatModuleSource(parsed) : undefined
  } catch (error) {
    if (isMirrorError(error)) return undefined
    throw error
  }
}

function distinct(calls: readonly Dependency[]): Dependency[] {
  const name = ({ source, version }: Dependency): string => `${source} ${version ?? ''}`
  const byName = new Map(calls.map((call) => [name(call), call]))
  return [...byName].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, call]) => call)
}
