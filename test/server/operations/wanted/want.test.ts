import { expect, test } from 'vitest'
import { MAX_WANTS, mergeWants, type Want } from '../../../../src/server/operations/wanted/want.ts'

const NOW = Date.UTC(2026, 0, 1)

function wants(count: number, caller: string, projectOf: (index: number) => string, lastAt = NOW): Want[] {
  const address = 'registry.example.test/acme/widget'
  return Array.from({ length: count }, (_, index) => {
    return { address, version: `1.0.${index}`, isVague: false, caller, project: projectOf(index), lastAt }
  })
}

test('neither a project nor a caller with any number of projects pushes out the older entries of others', () => {
  const quiet = [...wants(3, 'laptop', () => '', NOW - 1), ...wants(3, 'gitlab', () => 'acme/shop', NOW - 1)]
  const noisy = [...wants(5_000, 'gitlab', () => 'acme/loop'), ...wants(5_000, 'github', String)]
  const merged = mergeWants([...quiet, ...noisy], NOW)
  expect(merged).toEqual(expect.arrayContaining(quiet))
  expect(merged).toHaveLength(MAX_WANTS)
  expect(merged.filter(({ project }) => project === 'acme/loop')).toHaveLength(200)
})

test('a repeated request renews its entry, and an entry that nobody renews ends after 90 days', () => {
  const old = wants(2, 'ci', () => '', NOW - 90 * 86_400_000)
  const renewed = wants(1, 'ci', () => '')
  expect(mergeWants([...old, ...renewed, ...wants(1, 'ci', () => '', NOW - 1)], NOW)).toEqual(renewed)
})
