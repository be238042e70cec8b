import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { CopyQueryCache } from '../../../../src/server/upstream/repository/copy-query-cache.ts'

async function createCopy() {
  const directory = await mkdtempDisposable(join(tmpdir(), 'test-copy-'))
  onTestFinished(() => directory.remove())
  const setRefs = (text: string) => writeFile(join(directory.path, 'packed-refs'), text)
  await setRefs('one')
  return { copy: directory.path, setRefs, cache: new CopyQueryCache<string>(10) }
}

test('a query runs again only after the refs of its copy have changed', async () => {
  const { copy, setRefs, cache } = await createCopy()
  await cache.get(copy, async () => 'one')
  expect(await cache.get(copy, async () => 'unused')).toBe('one')
  await setRefs('two')
  expect(await cache.get(copy, async () => 'two')).toBe('two')
})

test('a result is not kept if the copy changes during its query, even if the change is undone later', async () => {
  const { copy, setRefs, cache } = await createCopy()
  await cache.get(copy, () => setRefs('two').then(() => 'two'))
  await setRefs('one')
  expect(await cache.get(copy, async () => 'one')).toBe('one')
})

test('a query of a missing copy always runs', async () => {
  const { copy, cache } = await createCopy()
  const query = vi.fn(async () => 'none')
  for (let each = 0; each < 2; each++) await cache.get(join(copy, 'missing'), query)
  expect(query).toHaveBeenCalledTimes(2)
})
