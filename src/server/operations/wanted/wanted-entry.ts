import { z } from 'zod'
import { detectItemKind } from '../../../terraform/protocol/item-address.ts'
import { findMirroredProgramByAddress } from '../../../terraform/protocol/programs.ts'
import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import { formatWarmListModuleLine } from '../../../terraform/protocol/warm-source.ts'

const RETENTION_MS = 90 * 86_400_000
const MAX_PER_PROJECT = 200
export const MAX_WANTED_LIST_ENTRIES = 2_000

/** Something that one caller needed, and that the mirror did not have. */
export const WantedListEntry = z.object({
  /** The full address of a provider, module or program, or the name of a repository. */
  address: z.string(),
  /**
   * A constraint or `latest`, narrowed to what the caller's policy allows. A ref for a repository, unless `isVague`.
   */
  version: z.string(),
  /** True if only the version list was requested, so the version is a guess. */
  isVague: z.boolean(),
  /** True if exactly this version of a module was requested for download, so no other build of it will do. */
  isLiteral: z.boolean().optional(),
  platform: z.string().optional(),
  /** The called directory of a module or repository, unless it is the top. */
  directory: z.string().optional(),
  /** As in the history. */
  caller: z.string(),
  project: z.string(),
  /** Milliseconds since 1970. */
  lastAt: z.number().min(0).max(8.64e15),
})
export type WantedListEntry = z.infer<typeof WantedListEntry>

/** The wanted list as it is stored. */
export const StoredWantedList = z.object({ wants: z.array(WantedListEntry) })
export type StoredWantedList = z.infer<typeof StoredWantedList>

/** The line for `warm --from-file`. */
export function formatWantedListLine({ address, version, isVague, platform, directory }: WantedListEntry): string {
  if (hasGitSourcePrefix(address)) return formatWarmListModuleLine(address, directory, isVague ? undefined : version)
  if (detectItemKind(address) === 'module') return formatWarmListModuleLine(address, directory, version)
  return [findMirroredProgramByAddress(address)?.name ?? address, version, platform].filter(Boolean).join(' ')
}

export function getWantedEntryKey({
  address,
  version,
  platform,
  directory,
  isVague,
  isLiteral = false,
  caller,
  project,
}: WantedListEntry): string {
  return JSON.stringify([address, version, platform, directory, isVague, isLiteral, caller, project])
}

/**
 * Removes duplicates and old entries, and applies the limits. Entries are taken newest first, round-robin by caller and
 * by project within a caller. So the caller with the most entries loses its oldest ones.
 */
export function dedupeAndTrimWantedEntries(wants: readonly WantedListEntry[], now: number): WantedListEntry[] {
  const newestFirst = wants.filter(({ lastAt }) => now - lastAt < RETENTION_MS).sort((a, b) => b.lastAt - a.lastAt)
  const distinct = [...Map.groupBy(newestFirst, getWantedEntryKey).values()].flatMap((same) => same.slice(0, 1))
  const ofCallers = [...Map.groupBy(distinct, ({ caller }) => caller).values()].map((ofCaller) =>
    interleave(
      [...Map.groupBy(ofCaller, ({ project }) => project).values()].map((all) => all.slice(0, MAX_PER_PROJECT)),
    ),
  )
  return interleave(ofCallers).slice(0, MAX_WANTED_LIST_ENTRIES)
}

function interleave(groups: readonly (readonly WantedListEntry[])[]): WantedListEntry[] {
  return groups
    .flatMap((group) => group.map((want, turn) => ({ want, turn })))
    .sort((a, b) => a.turn - b.turn)
    .map(({ want }) => want)
}
