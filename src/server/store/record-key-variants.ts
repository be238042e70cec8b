import type { RecordKey, RecordStore } from './record-store.ts'

/**
 * Finds the stored keys that equal `key` once `fold` has normalized each name, for example to lowercase. The first
 * `fixed` names must match exactly.
 */
export async function findRecordKeyVariants(
  records: Pick<RecordStore, 'children'>,
  key: RecordKey,
  { fixed, fold }: { readonly fixed: number; readonly fold: (name: string) => string },
): Promise<RecordKey[]> {
  let found = [key.slice(0, fixed)]
  for (const expected of key.slice(fixed).map((name) => fold(name))) {
    const below = async (prefix: RecordKey) =>
      (await records.children(prefix)).filter((name) => fold(name) === expected).map((name) => [...prefix, name])
    found = (await Promise.all(found.map(below))).flat()
  }
  return found
}
