import { z } from 'zod'

/** `source` has the host, as in `registry.terraform.io/a/b/c//sub`. `version` is the constraint as written. */
const dependencySchema = z.object({ source: z.string(), version: z.string().nullable() })

const ModuleDependencySummary = z.object({
  modules: z.array(dependencySchema),
  /** Sources that no registry serves, without query and credentials. */
  otherSources: z.array(z.string()),
  providers: z.array(dependencySchema),
})

/** The modules and providers that a module depends on, for display. The lists are sorted and have no duplicates. */
export type ModuleDependencySummary = z.infer<typeof ModuleDependencySummary>

/** `problem` is a clause that says why `calls` is null, or why it may be incomplete. */
export interface ModuleCallsResult {
  readonly calls: ModuleDependencySummary | null
  readonly problem?: string | undefined
}

/**
 * Marks a `calls` or `walks` record as current. Raise `reader` if a change in `terraform/hcl` changes their contents.
 * `format` must stay, because `verify` rejects any other, also after a rollback.
 */
export const MODULE_READER_STAMP = { format: 2, reader: 3 } as const
const stampShape = { format: z.literal(MODULE_READER_STAMP.format), reader: z.literal(MODULE_READER_STAMP.reader) }

/** The calls of the module in `subfolder` of an archive; null if they could not be read. */
export const currentCachedModuleCallsSchema = z.object({
  ...stampShape,
  subfolder: z.string(),
  calls: ModuleDependencySummary.nullable(),
  problem: z.string().optional(),
  /** Set if reading exceeded a limit: when to try again, in milliseconds since 1970. */
  retryAt: z.number().optional(),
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
