import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { dispatchByItemKind, type ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { OperationsByItemKind } from '../kinds/kind.ts'

/** Together with the search for gaps, this stays below the 60 s that reverse proxies wait for a response. */
const CHECK_MS = 10_000

/** One warning for each item that every import rejects. Never rejects. */
export async function warnOfUnimportableItems(
  items: readonly { readonly id: ItemVersion; readonly name: string }[],
  kinds: OperationsByItemKind,
): Promise<string[]> {
  const warnings: string[] = []
  const endsAt = performance.now() + CHECK_MS
  for (const { id, name } of items) {
    const checking = dispatchByItemKind(kinds, id).findImportProblem?.(id.version)
    if (checking === undefined) continue
    const leftMs = endsAt - performance.now()
    if (!(await settledWithin(checking, Math.max(0, leftMs))) || leftMs <= 0)
      return [
        ...warnings,
        'there was no time to check whether "import" accepts every module; smaller exports avoid that',
      ]
    // The export itself repairs or reports an unreadable record.
    const problem = await checking.catch(() => undefined)
    if (problem !== undefined) warnings.push(`"import" will reject ${name}: ${problem}`)
  }
  return warnings
}
