import { isJobItemSuccessful } from './job-failure.ts'
import { ACCEPT_PARTIAL_TRANSFER, type ImportItemResult, type ImportResult } from './transfer.ts'

/* When an import counts as failed. This decides the exit code of the command, and the status of `POST /import`. */

/** The result of one file, or of all files of a command. */
export type ImportOutcome = Omit<ImportResult, 'next' | 'signer'>

/** Why an import counts as failed; undefined if it succeeded. Without `strict`, only a rejected item fails it. */
export function findImportFailure(outcome: ImportOutcome, { strict }: { strict: boolean }): string | undefined {
  const rejected = outcome.items.filter((item) => !isJobItemSuccessful(item))
  const missing = strict ? describeMissing(outcome) : []
  if (rejected.length > 0) return `the import failed: ${[describeRejected(rejected), ...missing].join('; ')}`
  if (missing.length === 0) return undefined
  return `the import is incomplete: ${missing.join('; ')}. ${ACCEPT_PARTIAL_TRANSFER}`
}

/** Undefined if the mirror has kept all items of the import. */
export function describeEvictedImportItems({ items, evicted }: ImportOutcome): string | undefined {
  if (evicted === undefined) return undefined
  const imported = new Set(items.filter(isJobItemSuccessful).map(({ item }) => item))
  const lost = evicted.items.filter((name) => imported.has(name))
  if (lost.length === 0) return undefined
  return `the mirror evicted ${summarize(lost, 'imported item')}, because ${evicted.limit}; make more room, and import again`
}

function describeRejected(rejected: readonly ImportItemResult[]): string {
  const names = rejected.map(({ item }) => item)
  return `${summarize(names, 'item')} could not be imported`
}

function describeMissing(outcome: ImportOutcome): string[] {
  const { skipped = [], gaps = [], fetchesMissing = false } = outcome
  const missing: string[] = []
  const evicted = describeEvictedImportItems(outcome)
  if (evicted !== undefined) missing.push(evicted)
  if (skipped.length > 0) missing.push(`it skipped ${summarize(skipped, 'provider package')}`)
  if (gaps.length > 0 && !fetchesMissing) missing.push('it leaves gaps, so roots that worked may now fail')
  return missing
}

/** `1 item (NAME)`, or `3 items (such as NAME)`. */
function summarize(names: readonly string[], noun: string): string {
  return names.length === 1 ? `1 ${noun} (${names[0]})` : `${names.length} ${noun}s (such as ${names[0]})`
}
