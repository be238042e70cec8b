import { AuditLogLine } from '../../admin-api/audit.ts'
import { stripPlatformFromName } from '../cache/inventory/import-times.ts'
import { parseItemName } from '../cache/item-name.ts'
import type { AuditLog } from '../operations/audit/audit-log.ts'

/**
 * The items among `names` whose version an operator purged after its last import. The audit log has the purges that
 * left no record: those of releases 1.1 and 1.2, of a mirror that had no seed yet, and on a full disk.
 * @throws MirrorError `STORAGE_FAILED`; the reason of `signal`
 */
export async function findAuditedPurges(
  names: readonly string[],
  audit: Pick<AuditLog, 'readBackward'>,
  signal: AbortSignal,
): Promise<string[]> {
  if (names.length === 0) return []
  const undecided = Map.groupBy(names, stripPlatformFromName)
  const purged = new Set<string>()
  for await (const { entry } of audit.readBackward()) {
    signal.throwIfAborted()
    const line = AuditLogLine.safeParse(entry).data
    if (line === undefined) continue
    for (const version of line.versions ?? []) {
      if (line.effect === 'added') undecided.delete(version)
      for (const name of undecided.get(version) ?? []) if (isPurgeOf(name, line)) purged.add(name)
    }
  }
  return [...purged]
}

function isPurgeOf(name: string, { action, effect, target }: AuditLogLine): boolean {
  // `purgeSeed` is the mirror's own removal of the items of a missing seed file.
  const isOperatorPurge = action.startsWith('purge') && action !== 'purgeSeed'
  const isRemoval = effect === 'removed' || effect === 'forgotten'
  const isOtherPlatform = parseItemName(target)?.platform !== undefined && target !== name
  return isOperatorPurge && isRemoval && !isOtherPlatform
}
