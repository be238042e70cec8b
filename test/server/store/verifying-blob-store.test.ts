import { randomBytes, randomUUID } from 'node:crypto'
import { access, chmod, link, open, readFile, rm, stat, truncate, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { BlobStat, BlobStore, OpenBlobHandle } from '../../../src/server/store/blob-store.ts'
import { DiskBlobStore } from '../../../src/server/store/disk/disk-blob-store.ts'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'
import { VerifyingBlobStore } from '../../../src/server/store/verifying-blob-store.ts'
import { createTempDirectory } from './temp-directory.ts'

const RECHECK_MS = 1000
let directory: Awaited<ReturnType<typeof createTempDirectory>>
let inner: DiskBlobStore
let store: VerifyingBlobStore
let nowMs: number
let damaged: string[]

beforeEach(async () => {
  directory = await createTempDirectory()
  inner = new DiskBlobStore(new DurableDirectoryTree(directory.path))
  nowMs = 0
  damaged = []
  store = checked(inner)
})
afterEach(() => directory[Symbol.asyncDispose]())

function checked(blobs: BlobStore): VerifyingBlobStore {
  return new VerifyingBlobStore(blobs, {
    recheckAfterMs: () => RECHECK_MS,
    now: () => nowMs,
    onDamaged: (digest) => damaged.push(digest),
  })
}

const pathOf = (digest: string): string => join(directory.path, 'blobs', 'sha256', digest.slice(0, 2), digest)
const quarantinePath = (digest: string): string => join(directory.path, 'quarantine', digest)

/** Flips one bit in the middle, and keeps the size and mtime. */
async function flipBit(digest: string): Promise<void> {
  const path = pathOf(digest)
  const before = await stat(path)
  await chmod(path, 0o644)
  const bytes = await readFile(path)
  const middle = bytes.length >> 1
  bytes.writeUInt8(bytes.readUInt8(middle) ^ 1, middle)
  await using handle = await open(path, 'r+')
  await handle.write(bytes, 0, bytes.length, 0)
  await utimes(path, before.atimeMs / 1000, before.mtimeMs / 1000)
}

async function canOpen(blobs: BlobStore, digest: string): Promise<boolean> {
  await using blob = await blobs.open(digest)
  return blob !== undefined
}

/** Counts the blobs that are opened and how many are open at a time. */
class CountingStore extends DiskBlobStore {
  opened = 0
  now = 0
  peak = 0

  override async open(digest: string): Promise<OpenBlobHandle | undefined> {
    const blob = await super.open(digest)
    if (blob === undefined) return undefined
    this.opened += 1
    this.now += 1
    this.peak = Math.max(this.peak, this.now)
    const close = async (): Promise<void> => {
      this.now -= 1
      await blob[Symbol.asyncDispose]()
    }
    const read: OpenBlobHandle['read'] = (buffer, position, length) => blob.read(buffer, position, length)
    return { digest, size: blob.size, fileId: blob.fileId, read, [Symbol.asyncDispose]: close }
  }
}

/** Shows no change of a file, as when the disk itself damages it. */
class BitRotStore extends DiskBlobStore {
  override async stat(digest: string): Promise<BlobStat | undefined> {
    const found = await super.stat(digest)
    return found && { ...found, fingerprint: 'unchanged' }
  }
}

/** Runs `change` each time that a blob has been opened. */
function changingOnOpen(change: (digest: string) => Promise<unknown>): BlobStore {
  class ChangingStore extends DiskBlobStore {
    override async open(digest: string): Promise<OpenBlobHandle | undefined> {
      const blob = await super.open(digest)
      await change(digest)
      return blob
    }
  }
  return new ChangingStore(new DurableDirectoryTree(directory.path))
}

/** Repeats `change` until the file's change time has moved, because the kernel's clock for files is coarse. */
async function untilCtimeMoves(digest: string, change: () => Promise<unknown>): Promise<void> {
  const readCtime = async () => (await stat(pathOf(digest), { bigint: true })).ctimeNs
  const before = await readCtime()
  do await change()
  while ((await readCtime()) === before)
}

const addHardLink = (digest: string): Promise<void> =>
  untilCtimeMoves(digest, () => link(pathOf(digest), join(directory.path, randomUUID())))

test('a flipped bit in a blob is detected on first use after startup', async () => {
  const { digest } = await store.put(randomBytes(3_000_000))
  await flipBit(digest)
  expect(await canOpen(checked(inner), digest)).toBe(false)
  expect(damaged).toEqual([digest])
  await access(quarantinePath(digest))
  expect(await inner.stat(digest)).toBeUndefined()
})

test("a write that keeps a blob's size and mtime is detected on its next use", async () => {
  const { digest } = await store.put(randomBytes(5000))
  const setOldMtime = () => utimes(pathOf(digest), 1000, 1000)
  await setOldMtime()
  expect(await canOpen(store, digest)).toBe(true)
  await untilCtimeMoves(digest, setOldMtime)
  await flipBit(digest)
  expect(await canOpen(store, digest)).toBe(false)
  expect(damaged).toEqual([digest])
})

test('a new hard link costs one more check, and fails no read', async () => {
  const counting = new CountingStore(new DurableDirectoryTree(directory.path))
  const fresh = checked(counting)
  const { digest } = await fresh.put(randomBytes(5000))
  await addHardLink(digest)
  for (let use = 0; use < 3; use++) expect(await fresh.localFile(digest)).toBeDefined()
  expect(counting.opened).toBe(1)
})

test('a blob that gets a new hard link during every check is served if intact, and quarantined if not', async () => {
  const { digest } = await inner.put(randomBytes(5000))
  const fresh = checked(changingOnOpen(addHardLink))
  expect(await canOpen(fresh, digest)).toBe(true)
  await flipBit(digest)
  expect(await canOpen(fresh, digest)).toBe(false)
  expect(damaged).toEqual([digest])
})

test('a blob that changed during its last check is checked again at its next use', async () => {
  const { digest } = await inner.put(randomBytes(5000))
  let opens = 0
  const fresh = checked(changingOnOpen(async () => ++opens <= 3 && (await addHardLink(digest))))
  for (let use = 0; use < 3; use++) expect(await fresh.localFile(digest)).toBeDefined()
  expect(opens).toBe(3 + 1)
})

test('a blob that is written during every check is neither served nor quarantined', async () => {
  const { digest } = await inner.put(randomBytes(5000))
  let seconds = 1000
  const fresh = checked(changingOnOpen(() => utimes(pathOf(digest), 1000, ++seconds)))
  await expect(fresh.open(digest)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
  expect(damaged).toEqual([])
})

test('corruption that the file system does not show is detected after the recheck interval', async () => {
  store = checked(new BitRotStore(new DurableDirectoryTree(directory.path)))
  const { digest } = await inner.put(randomBytes(5000))
  expect(await canOpen(store, digest)).toBe(true)
  await flipBit(digest)
  nowMs = RECHECK_MS - 1
  expect(await canOpen(store, digest)).toBe(true)
  nowMs = RECHECK_MS
  expect(await canOpen(store, digest)).toBe(false)
  expect(damaged).toEqual([digest])
})

test('a clock that is set back does not delay the next check', async () => {
  store = checked(new BitRotStore(new DurableDirectoryTree(directory.path)))
  const { digest } = await inner.put(randomBytes(5000))
  expect(await canOpen(store, digest)).toBe(true)
  await flipBit(digest)
  nowMs = -1
  expect(await canOpen(store, digest)).toBe(false)
})

test('a blob whose file has changed is verified again on its next use', async () => {
  const bytes = randomBytes(5000)
  const { digest } = await store.put(bytes)
  await chmod(pathOf(digest), 0o644)
  await writeFile(pathOf(digest), randomBytes(5000))
  expect(await canOpen(store, digest)).toBe(false)
  await store.put(bytes)
  expect(await canOpen(store, digest)).toBe(true)
})

test.each([0, 10])(
  'a blob cut to %i bytes is moved to the quarantine, counts as missing, and can be stored again',
  async (size) => {
    const bytes = randomBytes(5000)
    const { digest } = await store.put(bytes)
    await chmod(pathOf(digest), 0o644)
    await truncate(pathOf(digest), size)
    expect(await store.stat(digest)).toBeUndefined()
    expect(await canOpen(store, digest)).toBe(false)
    expect((await stat(quarantinePath(digest))).size).toBe(size)
    await store.put(bytes)
    expect(await store.read(digest)).toEqual(bytes)
    expect(damaged).toEqual([digest])
  },
)

test('a deleted blob is missing, not damaged', async () => {
  const { digest } = await store.put(randomBytes(5000))
  await rm(pathOf(digest))
  expect(await canOpen(store, digest)).toBe(false)
  expect(await store.read(digest)).toBeUndefined()
  expect(await store.localFile(digest)).toBeUndefined()
  expect(damaged).toEqual([])
})

test('an empty blob is valid', async () => {
  const { digest } = await store.put(Buffer.alloc(0))
  expect(await checked(inner).stat(digest)).toMatchObject({ size: 0 })
  expect(await canOpen(checked(inner), digest)).toBe(true)
})

test('read and localFile never return damaged bytes', async () => {
  const first = await store.put(randomBytes(5000))
  const second = await store.put(randomBytes(5000))
  await flipBit(first.digest)
  await flipBit(second.digest)
  expect(await store.read(first.digest)).toBeUndefined()
  expect(await checked(inner).localFile(second.digest)).toBeUndefined()
  expect(damaged).toEqual([first.digest, second.digest])
})

test('repeated reads of a blob open its file once, and each caller gets its own bytes', async () => {
  const counting = new CountingStore(new DurableDirectoryTree(directory.path))
  const blobs = checked(counting)
  const bytes = randomBytes(5000)
  const { digest } = await blobs.put(bytes)
  for (let each = 0; each < 3; each++) {
    const read = await blobs.read(digest)
    expect(read).toEqual(bytes)
    read?.fill(0)
  }
  expect(counting.opened).toBe(1)
})

test.each([
  [
    'damaged',
    (digest: string) => untilCtimeMoves(digest, () => chmod(pathOf(digest), 0o644)).then(() => flipBit(digest)),
  ],
  ['deleted', (digest: string) => rm(pathOf(digest))],
])('a blob that was just read counts as missing as soon as it is %s', async (_, change) => {
  const { digest } = await store.put(randomBytes(5000))
  await store.read(digest)
  await change(digest)
  expect(await store.read(digest)).toBeUndefined()
  expect(await inner.stat(digest)).toBeUndefined()
})

test.each([
  [1_000, Infinity],
  [0, 0],
])('read finds damage by the disk itself after %d ms, if recheckAfter is %d', async (afterMs, recheckAfterMs) => {
  const blobs = new VerifyingBlobStore(new BitRotStore(new DurableDirectoryTree(directory.path)), {
    recheckAfterMs: () => recheckAfterMs,
    now: () => nowMs,
    onDamaged: (digest) => damaged.push(digest),
  })
  const { digest } = await blobs.put(randomBytes(5000))
  await blobs.read(digest)
  await flipBit(digest)
  nowMs += afterMs
  expect(await blobs.read(digest)).toBeUndefined()
  expect(damaged).toEqual([digest])
})

test('storing the same content again does not mark an existing damaged blob as verified', async () => {
  const bytes = randomBytes(5000)
  const { digest } = await inner.put(bytes)
  await flipBit(digest)
  const fresh = checked(inner)
  await fresh.put(bytes)
  expect(await canOpen(fresh, digest)).toBe(false)
  await using incoming = await fresh.create()
  await incoming.append(bytes)
  await incoming.commit()
  expect(await fresh.read(digest)).toEqual(bytes)
})

test('a damaged blob that gets a hard link while its content is stored again does not count as checked', async () => {
  const bytes = randomBytes(5000)
  const { digest } = await inner.put(bytes)
  await flipBit(digest)
  class LinkingStore extends DiskBlobStore {
    override async put(content: Uint8Array): Promise<BlobStat> {
      await addHardLink(digest)
      return super.put(content)
    }
  }
  const fresh = checked(new LinkingStore(new DurableDirectoryTree(directory.path)))
  await fresh.put(bytes)
  expect(await canOpen(fresh, digest)).toBe(false)
})

test('a new blob is not hashed again, and concurrent readers share one verification', async () => {
  const counting = new CountingStore(new DurableDirectoryTree(directory.path))
  const fresh = checked(counting)
  const { digest } = await fresh.put(randomBytes(3_000_000))
  await canOpen(fresh, digest)
  expect(counting.opened).toBe(1)
  const later = checked(counting)
  await Promise.all(Array.from({ length: 10 }, () => canOpen(later, digest)))
  expect(counting.opened).toBe(1 + 1 + 10)
})

test('at most two blobs are verified concurrently', async () => {
  const counting = new CountingStore(new DurableDirectoryTree(directory.path))
  const stats = await Promise.all(Array.from({ length: 6 }, () => inner.put(randomBytes(2_000_000))))
  const fresh = checked(counting)
  const files = await Promise.all(stats.map(({ digest }) => fresh.localFile(digest)))
  expect(files.every((file) => file !== undefined)).toBe(true)
  expect(counting.opened).toBe(6)
  expect(counting.peak).toBe(2)
})

test('a blob that is repaired during its verification is not quarantined', async () => {
  const bytes = randomBytes(2_000_000)
  const { digest } = await inner.put(bytes)
  await chmod(pathOf(digest), 0o644)
  await truncate(pathOf(digest), 1_500_000)
  const fresh = checked(changingOnOpen(() => inner.put(bytes)))
  expect(await canOpen(fresh, digest)).toBe(true)
  expect(damaged).toEqual([])
})

test('an I/O error during verification is thrown, and does not quarantine the blob', async () => {
  const { digest } = await inner.put(randomBytes(5000))
  class FailingStore extends DiskBlobStore {
    override async open(requested: string): Promise<OpenBlobHandle | undefined> {
      const blob = await super.open(requested)
      // Reading a closed descriptor is the nearest thing to a broken disk.
      await blob?.[Symbol.asyncDispose]()
      return blob
    }
  }
  const failing = checked(new FailingStore(new DurableDirectoryTree(directory.path)))
  await expect(failing.open(digest)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
  expect(await canOpen(store, digest)).toBe(true)
  expect(damaged).toEqual([])
})
