import { expect, test } from 'vitest'
import {
  dedupeAndTrimWantedEntries,
  MAX_WANTED_LIST_ENTRIES,
  type WantedListEntry,
} from '../../../../src/server/operations/wanted/wanted-entry.ts'

const NOW = Date.UTC(2026, 0, 1)

function createEntries(
  count: number,
  caller: string,
  projectOf: (index: number) => string,
  lastAt = NOW,
): WantedListEntry[] {
  const address = 'registry.example.test/acme/widget'
  return Array.from({ length: count }, (_, index) => {
    return { address, version: `1.0.${index}`, isVague: false, caller, project: projectOf(index), lastAt }
  })
}

test('a noisy project or caller does not push the entries of others off the wanted list', () => {
  const quiet = [
    ...createEntries(3, 'laptop', () => '', NOW - 1),
    ...createEntries(3, 'gitlab', () => 'acme/shop', NOW - 1),
  ]
  const noisy = [...createEntries(5_000, 'gitlab', () => 'acme/loop'), ...createEntries(5_000, 'github', String)]
  const merged = dedupeAndTrimWantedEntries([...quiet, ...noisy], NOW)
  expect(merged).toEqual(expect.arrayContaining(quiet))
  expect(merged).toHaveLength(MAX_WANTED_LIST_ENTRIES)
  expect(merged.filter(({ project }) => project === 'acme/loop')).toHaveLength(200)
})

test('a repeated request renews its wanted list entry, and other entries expire after 90 days', () => {
  const old = createEntries(2, 'ci', () => '', NOW - 90 * 86_400_000)
  const renewed = createEntries(1, 'ci', () => '')
  expect(dedupeAndTrimWantedEntries([...old, ...renewed, ...createEntries(1, 'ci', () => '', NOW - 1)], NOW)).toEqual(
    renewed,
  )
})
