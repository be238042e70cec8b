import { expect, test } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { silentLog } from '../../../../src/base/log.ts'
import type { OperationsByItemKind } from '../../../../src/server/operations/kinds/kind.ts'
import { ReplacedArchiveFetcher } from '../../../../src/server/operations/refresh/replaced-archives.ts'
import { parseFullItemAddress, parseItemVersionOrThrow } from '../../../../src/terraform/protocol/item-address.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'

const id = {
  ...parseFullItemAddress('registry.example.test/acme/widget'),
  version: parseItemVersionOrThrow('provider', '1.0.0'),
}

/** Starts after a change that an earlier process left unfinished. Returns the number of downloads. */
async function resume(isDown: (attempt: number) => boolean, shutdown: AbortSignal): Promise<number> {
  let attempts = 0
  const provider = {
    isCached: async () => true,
    async restore() {
      if (isDown(++attempts)) throw new MirrorError('UPSTREAM_TIMEOUT', 'down', { host: id.address.hostname })
    },
  }
  const fetcher = new ReplacedArchiveFetcher({
    kinds: { provider: { at: () => provider } } as unknown as OperationsByItemKind,
    fleet: undefined,
    pins: { isPinned: () => true },
    records: new MemoryRecordStore(),
    shutdown,
    log: silentLog(),
    retryMs: 0,
  })
  await fetcher.prepare({ id, platforms: ['linux_amd64'] })
  await fetcher.resume()
  return attempts
}

test('after a start, the pinned archives of an accepted change are fetched as soon as an outage ends', async () => {
  expect(await resume((attempt) => attempt < 3, new AbortController().signal)).toBe(3)
})

test('a shutdown ends those attempts', async () => {
  const shutdown = new AbortController()
  const isDown = (attempt: number) => {
    if (attempt === 2) shutdown.abort()
    return true
  }
  expect(await resume(isDown, shutdown.signal)).toBe(2)
})
