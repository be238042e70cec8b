import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import { ZipReader } from '../../../src/base/files/zip.ts'
import { listOpenFiles } from '../../fixtures/open-files.ts'
import { makeZip } from '../../terraform/verify/zip-fixture.ts'

/** More than one read, even if it is compressed. */
const LARGE = randomBytes(600_000).toString('base64')

describe.each(['stored', 'deflated'])('a zip with %s entries', async (method) => {
  const bytes = await makeZip(Object.entries({ a: LARGE, b: 'small' }), { compress: method === 'deflated' })
  const path = `${method}.zip`

  test('gives the contents of each entry', async () => {
    await writeFile(path, bytes)
    await using zip = await ZipReader.open(path)
    const contents = await Array.fromAsync(zip.entries(), async (entry) => String(await buffer(zip.read(entry))))
    expect(contents).toEqual([LARGE, 'small'])
  })

  test('closes its file although a reader has abandoned an entry halfway', async () => {
    await writeFile(path, bytes)
    {
      await using zip = await ZipReader.open(path)
      const { value: entry } = await zip.entries()[Symbol.asyncIterator]().next()
      await zip.read(entry).next()
      expect(listOpenFiles(process.cwd())).toHaveLength(1)
    }
    expect(listOpenFiles(process.cwd())).toEqual([])
  })
})
