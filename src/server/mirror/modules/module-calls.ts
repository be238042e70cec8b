import { z } from 'zod'
import { isMirrorError } from '../../../base/errors.ts'
import { redactUnknownSource } from '../../../base/redaction.ts'
import type { InitRequirements } from '../../../terraform/hcl/requirement-scan.ts'
import { formatModuleSource, parseModuleSource } from '../../../terraform/protocol/module-source.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'

/** `source` has the host, as in `registry.terraform.io/a/b/c//sub`. `version` is the constraint as written. */
const dependencySchema = z.object({ source: z.string(), version: z.string().nullable() })
type Dependency = z.infer<typeof dependencySchema>

const ModuleDependencySummary = z.object({
  modules: z.array(dependencySchema),
  /** Sources that no registry serves, without query and credentials. */
  otherSources: z.array(z.string()),
  providers: z.array(dependencySchema),
})

/** The modules and providers that a module depends on, for display. The lists are sorted and have no duplicates. */
export type ModuleDependencySummary = z.infer<typeof ModuleDependencySummary>

/**
 * Marks a `calls` or `walks` record as current. Raise `reader` if a change in `terraform/hcl` changes their contents.
 * `format` must stay, because `verify` rejects any other, also after a rollback.
 */
export const MODULE_READER_STAMP = { format: 2, reader: 2 } as const
const stampShape = { format: z.literal(MODULE_READER_STAMP.format), reader: z.literal(MODULE_READER_STAMP.reader) }

/** The calls of the module in `subfolder` of an archive; null if the archive could not be read. */
export const currentCachedModuleCallsSchema = z.object({
  ...stampShape,
  subfolder: z.string(),
  calls: ModuleDependencySummary.nullable(),
})

/** The record of another reader is valid but never used: the archive is read again. */
export const cachedModuleCallsRecordSchema = z.union([
  currentCachedModuleCallsSchema.omit({ reader: true }),
  z.object({ format: z.literal(1) }),
])

const walkSchema = z.object({
  calls: z.array(z.object({ address: z.string(), version: z.string(), directory: z.string().optional() })),
  /** For each call, the version and files that it led to. Null if no version was available. */
  found: z.array(z.string().nullable()),
  /** Addresses and constraints. */
  providers: z.array(z.tuple([z.string(), z.string()])),
  problems: z.array(z.string()),
})

/** What transfers have read from an archive. */
export const ModuleWalksRecord = z.object({
  ...stampShape,
  directories: z.record(z.string(), z.array(z.string()).readonly()),
  walks: z.record(z.string(), walkSchema),
})
export type ModuleWalksRecord = z.infer<typeof ModuleWalksRecord>

/** As with `calls`, the record of another reader is valid but never used. */
export const storedModuleWalksSchema = z.union([
  ModuleWalksRecord.omit({ reader: true }),
  z.object({ format: z.literal(1) }),
])

/** Combines the requirements of several directories, each of which can be called on its own. */
export function summarizeModuleDependencies(entries: readonly InitRequirements[]): ModuleDependencySummary {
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
