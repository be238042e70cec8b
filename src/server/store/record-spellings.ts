import type { RecordKey, RecordStore } from './record-store.ts'

/**
 * The keys that lead to records and equal `key` after `fold` was applied to each name, such as those that differ only in
 * letter case. The first `fixed` names are taken as they are.
 */
export async function findSpellings(
  records: Pick<RecordStore, 'children'>,
  key: RecordKey,
  { fixed, fold }: { readonly fixed: number; readonly fold: (name: string) => string },
): Promise<RecordKey[]> {
  let found = [key.slice(0, fixed)]
  for (const wanted of key.slice(fixed).map((name) => fold(name))) {
    const below = async (prefix: RecordKey) =>
      (await records.children(prefix)).filter((name) => fold(name) === wanted).map((name) => [...prefix, name])
    found = (await Promise.all(found.map(below))).flat()
  }
  return found
}
