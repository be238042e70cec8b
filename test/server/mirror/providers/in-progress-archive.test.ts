import { randomBytes } from 'node:crypto'
import { beforeEach, describe, expect, it } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import {
  InProgressArchiveDownload,
  type InProgressArchiveReader,
} from '../../../../src/server/mirror/providers/in-progress-archive.ts'
import type { BlobReader, IncomingBlob } from '../../../../src/server/store/blob-store.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { captureRejection, flushEventLoop } from '../parts-fixture.ts'

const WITHHELD_BYTES = 65_536
const MB = 1_000_000
const bytes = randomBytes(MB)
const digest = 'd'.repeat(64)
const archiveUrl = 'https://files.example.test/widget.zip?signature=secret'

let progress: InProgressArchiveDownload
let incoming: IncomingBlob
let openReaders: number

beforeEach(async () => {
  progress = new InProgressArchiveDownload()
  incoming = await new MemoryBlobStore().create()
  openReaders = 0
})

function begin(size: number | undefined): void {
  const counted: IncomingBlob = {
    expect: (bytes) => incoming.expect(bytes),
    append: (part) => incoming.append(part),
    restart: () => incoming.restart(),
    digest: () => incoming.digest(),
    commit: () => incoming.commit(),
    [Symbol.asyncDispose]: () => incoming[Symbol.asyncDispose](),
    get size() {
      return incoming.size
    },
    follow: () => counting(incoming.follow()),
  }
  progress.begin({ incoming: counted, name: 'widget', archiveUrl, digest, size })
}

function counting(reader: BlobReader): BlobReader {
  openReaders += 1
  let open = true
  return {
    read: (buffer, position, length) => reader.read(buffer, position, length),
    async [Symbol.asyncDispose]() {
      if (open) openReaders -= 1
      open = false
      await reader[Symbol.asyncDispose]()
    },
  }
}

async function append(part: Buffer): Promise<void> {
  await incoming.append(part)
  progress.grow()
}

async function follow(options = { sized: false }): Promise<InProgressArchiveReader> {
  const archive = await progress.follow(options)
  if (archive === undefined) throw new Error('nothing to follow')
  return archive
}

async function readOnce(archive: InProgressArchiveReader, position = 0): Promise<Buffer> {
  const buffer = Buffer.alloc(2 * MB)
  return buffer.subarray(0, await archive.read(buffer, position, buffer.length))
}

async function readAll(archive: InProgressArchiveReader): Promise<Buffer> {
  const parts: Buffer[] = []
  for (let position = 0; ; ) {
    const part = await readOnce(archive, position)
    if (part.length === 0) return Buffer.concat(parts)
    parts.push(part)
    position += part.length
  }
}

/** Whether `work` has settled once all queued work has run. */
async function stateOf(work: Promise<unknown>): Promise<'waits' | 'settled'> {
  let state: 'waits' | 'settled' = 'waits'
  const onSettled = (): void => {
    state = 'settled'
  }
  work.then(onSettled, onSettled)
  await flushEventLoop()
  return state
}

describe('readers of a running download', () => {
  it('a reader gets the last 64 KB of a download only after the archive is verified', async () => {
    begin(MB)
    const following = follow()
    await append(bytes.subarray(0, WITHHELD_BYTES))
    expect(await stateOf(following)).toBe('waits')
    await append(bytes.subarray(WITHHELD_BYTES))
    const archive = await following
    const most = Buffer.concat([await readOnce(archive), await readOnce(archive, WITHHELD_BYTES)])
    expect(most.equals(bytes.subarray(0, MB - WITHHELD_BYTES))).toBe(true)
    const rest = readOnce(archive, most.length)
    expect(await stateOf(rest)).toBe('waits')
    progress.release(digest)
    expect((await rest).equals(bytes.subarray(MB - WITHHELD_BYTES))).toBe(true)
    expect(await readOnce(archive, MB)).toHaveLength(0)
  })

  it('late and slow readers get the whole download, and the last reader closes the file', async () => {
    begin(MB)
    await append(bytes.subarray(0, 300_000))
    const early = await follow()
    const reading = readAll(early)
    await append(bytes.subarray(300_000))
    const [late, slow] = [await follow(), await follow()]
    progress.release(digest)
    await incoming.commit()
    for (const read of [await reading, await readAll(late), await readAll(slow)]) expect(read.equals(bytes)).toBe(true)
    for (const archive of [early, late]) await archive[Symbol.asyncDispose]()
    expect(openReaders).toBe(1)
    await slow[Symbol.asyncDispose]()
    expect(openReaders).toBe(0)
  })

  it('a waiting reader is woken even if only one more byte is downloaded', async () => {
    begin(MB)
    await append(bytes.subarray(0, 100_000))
    const archive = await follow()
    const next = readOnce(archive, 100_000 - WITHHELD_BYTES)
    await append(bytes.subarray(100_000, 100_001))
    expect(await next).toHaveLength(1)
  })

  it('a waiting reader can close without affecting other readers of the download', async () => {
    begin(MB)
    await append(bytes.subarray(0, 300_000))
    const [closing, staying] = [await follow(), await follow()]
    const waits = captureRejection(readOnce(closing, 300_000))
    const stays = readOnce(staying, 300_000 - WITHHELD_BYTES)
    await closing[Symbol.asyncDispose]()
    await closing[Symbol.asyncDispose]()
    expect(await waits).toMatchObject({ code: 'STORAGE_FAILED' })
    await append(bytes.subarray(300_000))
    expect((await stays).equals(bytes.subarray(300_000 - WITHHELD_BYTES, 300_000))).toBe(true)
    await staying[Symbol.asyncDispose]()
    progress.fail(new Error('over'))
    expect(openReaders).toBe(0)
  })

  it('a download of unknown length is not streamed to a reader that needs the length', async () => {
    begin(undefined)
    await append(bytes)
    expect((await follow()).size).toBeUndefined()
    const sized = progress.follow({ sized: true })
    expect(await stateOf(sized)).toBe('waits')
    progress.release(digest)
    expect(await sized).toBeUndefined()
  })
})

describe('failed downloads', () => {
  it.each<[string, (error: Error) => void]>([
    ['an abandoned download attempt', (error) => progress.abandon(error)],
    ['a failed download', (error) => progress.fail(error)],
  ])('%s fails all its readers, and closes the file immediately', async (_, end) => {
    begin(MB)
    await append(bytes)
    const archive = await follow()
    const most = await readOnce(archive)
    const waits = captureRejection(readOnce(archive, most.length))
    const error = new MirrorError('STORAGE_FULL', 'no space left', { operation: 'write' })
    end(error)
    expect(await waits).toBe(error)
    expect(await captureRejection(readOnce(archive, 0))).toBe(error)
    expect(openReaders).toBe(0)
    await archive[Symbol.asyncDispose]()
  })

  it('a restarted download fails its earlier readers instead of mixing bytes from two attempts', async () => {
    begin(MB)
    await append(Buffer.alloc(MB))
    const torn = await follow()
    await readOnce(torn)
    await incoming.restart()
    begin(MB)
    const waiting = follow()
    expect(await stateOf(waiting)).toBe('waits')
    await append(bytes)
    const error = await captureRejection(readOnce(torn, 5))
    expect(error).toMatchObject({
      code: 'UPSTREAM_INVALID',
      message: expect.stringContaining('the origin restarted the download'),
    })
    expect(error.message).not.toContain('secret')
    progress.release(digest)
    expect((await readAll(await waiting)).equals(bytes)).toBe(true)
  })

  it.each([
    ['another digest was verified', MB, 'e'.repeat(64)],
    ['fewer bytes came than were announced', MB + 1, digest],
    ['more bytes came than were announced', MB - 1, digest],
  ])('the end of a streamed archive is never served if %s', async (_, size, verified) => {
    begin(size)
    await append(bytes)
    const archive = await follow()
    const most = await readOnce(archive)
    expect(most.length).toBe(Math.min(MB, size) - WITHHELD_BYTES)
    progress.release(verified)
    expect(await captureRejection(readOnce(archive, most.length))).toMatchObject({ code: 'UPSTREAM_INVALID' })
    expect(await progress.follow({ sized: false })).toBeUndefined()
  })
})

it('follow() returns no reader if the download fails before its first byte', async () => {
  const waiting = progress.follow({ sized: false })
  expect(await stateOf(waiting)).toBe('waits')
  progress.fail(new Error('down'))
  expect(await waiting).toBeUndefined()
})
