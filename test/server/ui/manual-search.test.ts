import { setImmediate } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { InstalledManual } from '../../../src/server/http/routes/manual.ts'
import { searchDocumentation } from '../../../src/server/ui/manual-search.ts'

const manual = await InstalledManual.open(new URL('../../../', import.meta.url))

test.each([
  ['minimum release age', /^Minimum (?:release )?age/],
  ['minimumAge', /: policy\.minimumAge · /],
  ['NOT_CACHED', /: NOT_CACHED/],
  ['--strict', /--strict/],
  ['x509 unknown authority', /x509: certificate signed by unknown authority/],
  ['how do I back up', /^Back ?up/],
  ['roll back', /^Roll back/],
  ['clear the cache', /terramirror purge/],
  ['block a version', /^Ban a version/],
  ['allowlist', /^Policies/],
  ['terragrunt', /^Terragrunt/],
  ['airgap', /air-gapped/i],
])('searching the manual for "%s" has the expected section in the top three results', async (query, expected) => {
  const first = (await searchDocumentation(manual, query)).slice(0, 3)
  expect(first.map(({ heading, excerpt }) => `${heading}: ${excerpt.join('')}`)).toContainEqual(
    expect.stringMatching(expected),
  )
})

test('a search returns at most 20 results, and only from the pages for users', async () => {
  expect(await searchDocumentation(manual, 'mirror')).toHaveLength(20)
  for (const { path } of await searchDocumentation(manual, 'decision releasing'))
    expect(path).toMatch(/^(?:README|docs\/[^/]+)\.md$/)
})

test.each(['xyzzy', 'how do I', '.*'])('searching the manual for "%s" finds nothing', async (query) => {
  expect(await searchDocumentation(manual, query)).toEqual([])
})

test('concurrent manual searches yield to the event loop', async () => {
  let finished = 0
  const searches = Array.from({ length: 5 }, () => searchDocumentation(manual, 'mirror').then(() => finished++))
  await searches[0]
  await setImmediate()
  expect(finished).toBeLessThan(searches.length)
  await Promise.all(searches)
})

test('pages that were missing at the first search are found once they are back', async () => {
  const upgraded = await InstalledManual.open(new URL('../../../', import.meta.url))
  const read = vi.spyOn(upgraded, 'read').mockResolvedValue(undefined)
  expect(await searchDocumentation(upgraded, 'mirror')).toEqual([])
  read.mockRestore()
  expect(await searchDocumentation(upgraded, 'mirror')).not.toEqual([])
})
