import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { PackageHashCache, type ZipHasher } from '../../../../src/server/mirror/providers/package-hash-cache.ts'
import { type PackageHash, parsePackageHash, type Sha256 } from '../../../../src/terraform/protocol/package-hash.ts'
import { hashPackageZip } from '../../../../src/terraform/verify/package-h1.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { STUB_HASH_CACHE_PARTS } from '../../stub-parts.ts'
import { createRecordingLog, flushEventLoop } from '../parts-fixture.ts'
import { sha256OfBytes } from '../scripted-upstream.ts'

function h1(letter: string): PackageHash {
  const hash = parsePackageHash(`h1:${letter.repeat(43)}=`)
  if (hash === undefined) throw new Error('not a hash')
  return hash
}

const correctHash = h1('T')
const zip = Buffer.from('an archive')
const digest: Sha256 = sha256OfBytes(zip)

interface Fixture {
  readonly hashes: PackageHashCache
  readonly records: MemoryRecordStore
  readonly lines: Record<string, unknown>[]
  hashed: number
  isInUse?: boolean
}

function createHashes(
  hash: ZipHasher['hash'] = async () => ({ hashes: [correctHash] }),
  records = new MemoryRecordStore(),
) {
  const blobs = new MemoryBlobStore()
  const { log, lines } = createRecordingLog()
  const disposed = Promise.withResolvers<never>()
  disposed.promise.catch(() => undefined)
  const hasher: ZipHasher = {
    hash: (path) => {
      fixture.hashed += 1
      return Promise.race([hash(path), disposed.promise])
    },
    [Symbol.asyncDispose]: async () => disposed.reject(new Error('the hasher is closed')),
  }
  const fixture: Fixture = {
    hashes: new PackageHashCache({
      ...STUB_HASH_CACHE_PARTS,
      records,
      blobs,
      hasher,
      isInUse: () => fixture.isInUse === true,
      log,
    }),
    records,
    lines,
    hashed: 0,
  }
  return blobs.put(zip).then(() => fixture)
}

describe('the h1 of an archive', () => {
  it("an archive's h1 hash is computed once in the background, and survives a restart", async () => {
    const fixture = await createHashes()
    expect(await fixture.hashes.find(digest)).toBeUndefined()
    for (let attempt = 0; attempt < 5; attempt++) fixture.hashes.ensure(digest, [], 'acme/widget')
    expect(await fixture.hashes.find(digest)).toBeUndefined()
    await expect.poll(() => fixture.hashes.find(digest)).toEqual([correctHash])
    fixture.hashes.ensure(digest, [], 'acme/widget')
    await flushEventLoop()
    expect(fixture.hashed).toBe(1)
    const next = await createHashes(undefined, fixture.records)
    expect(await next.hashes.find(digest)).toEqual([correctHash])
    next.hashes.ensure(digest, [], 'acme/widget')
    await flushEventLoop()
    expect(next.hashed).toBe(0)
  })

  it.each<[string, (fixture: Fixture) => unknown]>([
    ['the transfer ends', (fixture) => Object.assign(fixture, { isInUse: false }).hashes.resume()],
    ['someone needs the hash', ({ hashes }) => hashes.get(digest, 'acme/widget')],
    ['ten seconds have passed', () => vi.advanceTimersByTimeAsync(5_000)],
  ])('hashing an archive that clients are downloading is delayed until %s', async (_, act) => {
    const fixture = Object.assign(await createHashes(), { isInUse: true })
    using opened = vi.spyOn(MemoryBlobStore.prototype, 'localFile')
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    fixture.hashes.ensure(digest, [], 'acme/widget')
    fixture.hashes.resume()
    await vi.advanceTimersByTimeAsync(5_000)
    expect(opened).not.toHaveBeenCalled()
    await act(fixture)
    vi.useRealTimers()
    await expect.poll(() => fixture.hashes.find(digest)).toEqual([correctHash])
  })

  it('an archive that has no h1 hash is recorded as such, and the reason is logged', async () => {
    const fixture = await createHashes(async () => ({ hashes: [], reason: 'not a zip' }))
    fixture.hashes.ensure(digest, [], 'acme/widget')
    await expect.poll(() => fixture.hashes.find(digest)).toEqual([])
    expect(fixture.lines).toMatchObject([{ level: 'warn', archive: 'acme/widget', reason: 'not a zip' }])
  })

  it('computing an h1 hash is retried after the hasher throws', async () => {
    let failures = 1
    const fixture = await createHashes(async () => {
      if (failures-- > 0) throw new Error('the worker died')
      return { hashes: [correctHash] }
    })
    fixture.hashes.ensure(digest, [], 'acme/widget')
    await expect.poll(() => fixture.lines.length).toBe(1)
    await flushEventLoop()
    fixture.hashes.ensure(digest, [], 'acme/widget')
    await expect.poll(() => fixture.hashes.find(digest)).toEqual([correctHash])
  })

  it.each(['no h1: took longer than 300000 ms', 'no h1: the worker ended with code 1'])(
    'hashing is retried only after a restart if the worker fails with "%s"',
    async (reason) => {
      const first = await createHashes(async () => ({ hashes: [], reason }))
      for (let attempt = 0; attempt < 2; attempt++) expect(await first.hashes.get(digest, 'acme/widget')).toEqual([])
      expect(first.hashed).toBe(1)
      const next = await createHashes(undefined, first.records)
      expect(await next.hashes.get(digest, 'acme/widget')).toEqual([correctHash])
    },
  )

  it("hashing is retried if the archive's file was missing, even if that failure was recorded", async () => {
    const vanished = await hashPackageZip('/no/such.zip')
    const results = [vanished]
    const fixture = await createHashes(async () => results.pop() ?? { hashes: [correctHash] })
    await fixture.records.put(['hashes', digest], { format: 1, h1: [], reason: vanished.reason })
    expect(await fixture.hashes.get(digest, 'acme/widget')).toEqual([])
    expect(await fixture.hashes.get(digest, 'acme/widget')).toEqual([correctHash])
  })

  it('no h1 hash is computed for an archive that is no longer cached', async () => {
    const fixture = await createHashes()
    const other = sha256OfBytes(Buffer.from('gone'))
    fixture.hashes.ensure(other, [], 'acme/widget')
    await flushEventLoop()
    expect(await fixture.hashes.find(other)).toBeUndefined()
    expect([fixture.hashed, fixture.lines.length]).toEqual([0, 0])
  })

  it('an h1 hash is computed again if its record is unreadable', async () => {
    const fixture = await createHashes()
    await fixture.records.put(['hashes', digest], { format: 1, h1: ['nonsense'] })
    fixture.hashes.ensure(digest, [], 'acme/widget')
    await expect.poll(() => fixture.hashes.find(digest)).toEqual([correctHash])
  })
})

describe('h1 hashes declared by the origin', () => {
  it('a wrong h1 hash from the origin is logged, and the computed hash is used', async () => {
    const fixture = await createHashes()
    fixture.hashes.ensure(digest, [h1('L')], 'acme/widget')
    await expect.poll(() => fixture.hashes.find(digest)).toEqual([correctHash])
    expect(fixture.lines).toMatchObject([{ level: 'error', claimed: [h1('L')], computed: [correctHash] }])
  })

  it("the origin's h1 hash is not reported as wrong if it matches, or if none could be computed", async () => {
    const good = await createHashes()
    good.hashes.ensure(digest, [correctHash], 'acme/widget')
    await expect.poll(() => good.hashes.find(digest)).toEqual([correctHash])
    expect(good.lines).toEqual([])
    const none = await createHashes(async () => ({ hashes: [], reason: 'not a zip' }))
    none.hashes.ensure(digest, [correctHash], 'acme/widget')
    await expect.poll(() => none.hashes.find(digest)).toEqual([])
    expect(none.lines.map(({ level }) => level)).toEqual(['warn'])
  })
})

describe('PackageHashCache.close', () => {
  it('closing the hash cache aborts running work, and records nothing more', async () => {
    const result = Promise.withResolvers<{ hashes: PackageHash[] }>()
    const fixture = await createHashes(() => result.promise)
    fixture.hashes.ensure(digest, [], 'acme/widget')
    await expect.poll(() => fixture.hashed).toBe(1)
    await fixture.hashes.close()
    result.resolve({ hashes: [correctHash] })
    fixture.hashes.ensure(digest, [], 'acme/widget')
    await flushEventLoop()
    expect(await fixture.records.children(['hashes'])).toEqual([])
    expect(fixture.hashed).toBe(1)
  })

  it('an h1 hash that completes during shutdown is not recorded', async () => {
    const result = Promise.withResolvers<{ hashes: PackageHash[] }>()
    const blobs = new MemoryBlobStore()
    await blobs.put(zip)
    const records = new MemoryRecordStore()
    // This hasher succeeds just as it is closed, instead of aborting.
    let hashed = 0
    const hasher: ZipHasher = {
      hash: () => {
        hashed += 1
        return result.promise
      },
      [Symbol.asyncDispose]: async () => result.resolve({ hashes: [correctHash] }),
    }
    const hashes = new PackageHashCache({
      ...STUB_HASH_CACHE_PARTS,
      records,
      blobs,
      hasher,
      log: createRecordingLog().log,
    })
    hashes.ensure(digest, [], 'acme/widget')
    await expect.poll(() => hashed).toBe(1)
    await hashes.close()
    expect(await records.children([])).toEqual([])
  })
})
