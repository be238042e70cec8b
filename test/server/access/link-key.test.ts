import { mkdtempDisposable, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { LinkKeyFile } from '../../../src/server/access/link-key.ts'

test('concurrent first callers all get the key that is on the disk', async () => {
  await using state = await mkdtempDisposable(join(tmpdir(), 'link-key-'))
  const file = new LinkKeyFile(state.path)
  const keys = await Promise.all(Array.from({ length: 8 }, () => file.load()))
  const written = await readFile(join(state.path, 'link-key'), 'utf8')
  expect(new Set(keys)).toEqual(new Set([written.trim()]))
})

test.each(['', '\0'.repeat(44)])('a damaged key fails until it is deleted, without a restart: %j', async (text) => {
  await using state = await mkdtempDisposable(join(tmpdir(), 'link-key-'))
  const file = new LinkKeyFile(state.path)
  await writeFile(join(state.path, 'link-key'), text)
  await expect(file.load()).rejects.toThrow('delete the file')
  await rm(join(state.path, 'link-key'))
  expect(await file.load()).toHaveLength(43)
})
