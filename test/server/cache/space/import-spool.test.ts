import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { afterAll, expect, test } from 'vitest'
import { spoolImportToDisk } from '../../../../src/server/cache/space/import-spool.ts'
import { DiskSpaceLedger } from '../../../../src/server/cache/space/space-ledger.ts'
import { DiskTempWorkspaceFactory } from '../../../../src/server/store/disk/workspaces.ts'
import { STUB_LEDGER_PARTS } from '../../stub-parts.ts'

const directory = await mkdtempDisposable(join(tmpdir(), 'spool-'))
afterAll(() => directory.remove())

const { signal } = new AbortController()
const content = Buffer.alloc(600_000, 'abcdefg')

function createParts(mayEvict: boolean, limits: { maxSize?: number; minFree?: number }, free = 1e12) {
  const ledger = new DiskSpaceLedger({
    ...STUB_LEDGER_PARTS,
    limits: { maxSize: undefined, minFree: undefined, ...limits },
    diskFree: async () => free,
    shutdown: signal,
    onFailure: () => undefined,
  })
  ledger.setUsed(0, { isWhole: true })
  return { workspaces: new DiskTempWorkspaceFactory(directory.path), ledger, mayEvict }
}

test("in a fleet, an import's temporary copy counts toward maxSize until it is disposed of", async () => {
  const parts = createParts(true, { maxSize: 1_000_000 })
  {
    await using copy = await spoolImportToDisk(Readable.from([content]), parts, signal)
    expect(parts.ledger.reserved).toBeGreaterThanOrEqual(content.length)
    expect((await buffer(copy.read())).equals(content)).toBe(true)
  }
  await expect(spoolImportToDisk(Readable.from([content, content]), parts, signal)).rejects.toThrow('archives.maxSize')
  expect(parts.ledger.reserved).toBe(0)
})

test('a single mirror rejects an import whose temporary copy would trigger minFree eviction', async () => {
  const parts = createParts(false, { minFree: 1e9 }, 1.05e9)
  await expect(spoolImportToDisk(Readable.from([content]), parts, signal)).rejects.toThrow('must stay free')
})
