import { createHash, randomBytes, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { Agent, createServer, get, type IncomingMessage, type RequestListener, type ServerResponse } from 'node:http'
import { createServer as createHttpsServer, get as getSecure } from 'node:https'
import { type AddressInfo, connect } from 'node:net'
import { afterAll, describe, expect, it } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { type ResponseBodySource, streamBlobToResponse } from '../../../../src/server/http/responses/blob-body.ts'
import type { OpenBlobHandle } from '../../../../src/server/store/blob-store.ts'
import { createTestCa } from '../../../fixtures/tls-fixture.ts'

const MIB = 1024 * 1024

function sha256(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex')
}

/** A blob with these bytes and a declared size. Reads are asynchronous, like those of a disk. */
function createBlob(bytes: Buffer, { size = bytes.length, failAt = Number.POSITIVE_INFINITY } = {}): OpenBlobHandle {
  return {
    digest: sha256(bytes),
    fileId: randomUUID(),
    size,
    async read(buffer, position, length) {
      await new Promise((resolve) => setImmediate(resolve))
      if (position >= failAt) throw new MirrorError('STORAGE_FAILED', 'the disk', { operation: 'read' })
      const part = bytes.subarray(position, position + Math.min(length, buffer.length))
      buffer.set(part)
      return part.length
    },
    [Symbol.asyncDispose]: async () => undefined,
  }
}

/** The result of one `streamBlobToResponse`. */
interface Written {
  readonly sent: number
  readonly error: unknown
}

interface BlobServer extends AsyncDisposable {
  readonly port: number
  /** One entry for each request, in order of completion. */
  readonly written: Written[]
}

/** Serves `blobs` by the number in the path. */
async function serve(
  blobs: readonly (ResponseBodySource & { size: number; onRequest?(): void })[],
  tls?: { cert: string; key: string },
  part?: { start: number; end: number },
): Promise<BlobServer> {
  const written: Written[] = []
  const respond = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const blob = blobs[Number(request.url?.slice(1))]
    if (blob === undefined) throw new Error('no such blob')
    blob.onRequest?.()
    const { start, end } = part ?? { start: 0, end: blob.size }
    response.writeHead(200, { 'Content-Length': end - start })
    let sent = 0
    const onSent = (bytes: number): void => {
      sent += bytes
    }
    const error = await streamBlobToResponse(response, blob, { start, end, onSent }).then(
      () => undefined,
      (reason: unknown) => reason,
    )
    written.push({ sent, error })
  }
  const listener: RequestListener = (request, response) => void respond(request, response)
  const server = tls === undefined ? createServer(listener) : createHttpsServer(tls, listener)
  // Idle connections stay open forever, so a client that waits for the rest of a truncated response fails the test.
  server.keepAliveTimeout = 0
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    port: (server.address() as AddressInfo).port,
    written,
    async [Symbol.asyncDispose]() {
      server.close()
      server.closeAllConnections()
    },
  }
}

/** Returns the response body. Rejects if the connection breaks. */
async function download(port: number, path: string, ca?: string, agent: Agent | false = false): Promise<Buffer> {
  const options = { host: '127.0.0.1', servername: 'localhost', port, path, agent }
  const request = ca === undefined ? get(options) : getSecure({ ...options, ca })
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  const chunks: Buffer[] = []
  for await (const chunk of response) chunks.push(chunk as Buffer)
  return Buffer.concat(chunks)
}

describe('streaming a blob as a response body', () => {
  it.each([0, 1, 256 * 1024 - 1, 256 * 1024, 256 * 1024 + 1, 3 * MIB + 7])(
    'a blob of %i bytes arrives intact',
    async (size) => {
      const bytes = randomBytes(size)
      await using server = await serve([createBlob(bytes)])
      expect(sha256(await download(server.port, '/0'))).toBe(sha256(bytes))
      expect(server.written).toEqual([{ sent: size, error: undefined }])
    },
  )

  it('only the requested byte range is sent', async () => {
    const bytes = randomBytes(2 * MIB)
    await using server = await serve([createBlob(bytes)], undefined, { start: 300_001, end: 1_700_003 })
    expect(sha256(await download(server.port, '/0'))).toBe(sha256(bytes.subarray(300_001, 1_700_003)))
  })

  it.each(['http', 'https'])('twenty concurrent clients each get their own blob intact over %s', async (scheme) => {
    const ca = scheme === 'https' ? await createTestCa() : undefined
    const contents = Array.from({ length: 20 }, () => randomBytes(MIB + 12_345))
    await using server = await serve(
      contents.map((bytes) => createBlob(bytes)),
      await ca?.issue(['localhost']),
    )
    for (let round = 0; round < 2; round++) {
      const received = await Promise.all(contents.map((_, i) => download(server.port, `/${i}`, ca?.caPem)))
      expect(received.map(sha256)).toEqual(contents.map(sha256))
    }
  })

  it('clients that disconnect early do not disturb other downloads', async () => {
    const contents = Array.from({ length: 6 }, () => randomBytes(4 * MIB))
    // Larger than all buffers on the way, so that the client is sure to disconnect in the middle.
    const left = createBlob(randomBytes(64 * MIB))
    await using server = await serve([...contents.map((bytes) => createBlob(bytes)), left])
    const disconnectEarly = async (): Promise<void> => {
      const request = get({ host: '127.0.0.1', port: server.port, path: `/${contents.length}`, agent: false })
      const [response] = (await once(request, 'response')) as [IncomingMessage]
      await once(response, 'data')
      response.destroy()
    }
    for (let round = 0; round < 3; round++) {
      const staying = Promise.all(contents.map((_, i) => download(server.port, `/${i}`)))
      const [received] = await Promise.all([staying, ...contents.map(disconnectEarly)])
      expect(received.map(sha256)).toEqual(contents.map(sha256))
    }
    await expect.poll(() => server.written.length).toBe(36)
    // A client's disconnect is not an error.
    expect(server.written.map(({ error }) => error)).toEqual(Array(36).fill(undefined))
    expect(server.written.filter(({ sent }) => sent < 64 * MIB && sent !== 4 * MIB).length).toBe(18)
  })

  it.each([1, 4])(
    'disk reads pause while %i clients stop reading, and the blobs arrive intact when they resume',
    async (clients) => {
      const contents = Array.from({ length: clients }, () => randomBytes(32 * MIB))
      const readTo = contents.map(() => 0)
      const blobs = contents.map((bytes, i): OpenBlobHandle => {
        const blob = createBlob(bytes)
        const read: OpenBlobHandle['read'] = (buffer, position, length) => {
          readTo[i] = position
          return blob.read(buffer, position, length)
        }
        return { ...blob, read }
      })
      await using server = await serve(blobs)
      const responses = await Promise.all(
        contents.map(async (_, i) => {
          const request = get({ host: '127.0.0.1', port: server.port, path: `/${i}`, agent: false })
          const [response] = (await once(request, 'response')) as [IncomingMessage]
          return response.pause()
        }),
      )
      // Wait until reading stops, because the buffers on the way are full.
      let before = ''
      const moved = (): boolean => {
        const last = before
        before = readTo.join()
        return last !== before || readTo.includes(0)
      }
      await expect.poll(moved, { interval: 200 }).toBe(false)
      for (const position of readTo) expect(position).toBeLessThan(24 * MIB)
      const hashes = responses.map(async (response) => {
        const hash = createHash('sha256')
        for await (const chunk of response) hash.update(chunk)
        return hash.digest('hex')
      })
      expect(await Promise.all(hashes)).toEqual(contents.map(sha256))
    },
  )
})

describe('concurrent downloads of the same file', () => {
  const CLIENTS = 12

  /** Counts the bytes that are read, and starts to read when all clients have sent their requests. */
  function createSharedBlob(bytes: Buffer, maxRead = Number.POSITIVE_INFINITY) {
    const stored = createBlob(bytes)
    const allRequested = Promise.withResolvers<void>()
    let requests = 0
    const blob = {
      ...stored,
      readBytes: 0,
      onRequest: () => ++requests === CLIENTS && allRequested.resolve(),
      async read(buffer: Uint8Array, position: number, length: number) {
        await allRequested.promise
        const count = await stored.read(buffer, position, Math.min(length, maxRead))
        blob.readBytes += count
        return count
      },
    }
    return blob
  }

  const downloadAll = (port: number, ca?: string) =>
    Promise.all(Array.from({ length: CLIENTS }, () => download(port, '/0', ca).then(sha256)))

  it.each(['http', 'https'])('downloads of the same file share their disk reads over %s', async (scheme) => {
    const ca = scheme === 'https' ? await createTestCa() : undefined
    const blob = createSharedBlob(randomBytes(3 * MIB + 5))
    await using server = await serve([blob], await ca?.issue(['localhost']))
    expect(await downloadAll(server.port, ca?.caPem)).toEqual(Array(CLIENTS).fill(blob.digest))
    expect(blob.readBytes).toBeLessThan(3 * blob.size)
  })

  it.each([MIB, 10_000])(
    'downloads that share reads get exactly their range, if a read returns up to %i bytes',
    async (maxRead) => {
      const bytes = randomBytes(MIB)
      await using server = await serve([createSharedBlob(bytes, maxRead)], undefined, { start: 300_001, end: 900_003 })
      expect(await downloadAll(server.port)).toEqual(Array(CLIENTS).fill(sha256(bytes.subarray(300_001, 900_003))))
      // A client ignores what follows the announced length.
      await expect.poll(() => server.written.map(({ sent }) => sent)).toEqual(Array(CLIENTS).fill(600_002))
    },
  )

  it('a later group of downloads never gets chunks that were cached for an earlier group', async () => {
    for (let round = 0; round < 2; round++) {
      const blob = { ...createSharedBlob(randomBytes(MIB)), fileId: 'same' }
      await using server = await serve([blob])
      expect(await downloadAll(server.port)).toEqual(Array(CLIENTS).fill(blob.digest))
      await expect.poll(() => server.written.length).toBe(CLIENTS)
    }
  })
})

describe('more concurrent downloads than pooled buffers', () => {
  const MANY = 60

  it('clients that stop reading block no other download, and get the correct bytes later', async () => {
    const noise = randomBytes(6 * MIB)
    const buffers = new Set<Uint8Array>()
    const blobs = Array.from({ length: MANY }, (_, i): OpenBlobHandle => {
      const blob = createBlob(noise.subarray(i))
      const read: OpenBlobHandle['read'] = (buffer, position, length) => {
        buffers.add(buffer)
        return blob.read(buffer, position, length)
      }
      return { ...blob, read }
    })
    await using server = await serve(blobs)
    const stalled: IncomingMessage[] = []
    for (let i = 0; i < MANY; i++) {
      const request = get({ host: '127.0.0.1', port: server.port, path: `/${i}`, agent: false })
      stalled.push((await once(request, 'response'))[0])
    }
    expect(sha256(await download(server.port, '/0'))).toBe(sha256(noise))
    const hashes = stalled.map(async (response) => {
      const hash = createHash('sha256')
      for await (const chunk of response) hash.update(chunk)
      return hash.digest('hex')
    })
    expect(await Promise.all(hashes)).toEqual(blobs.map(({ digest }) => digest))
    expect(server.written.filter(({ error }) => error !== undefined)).toEqual([])
    expect(buffers.size).toBeLessThanOrEqual(48)
  })

  it('clients that wait for a stalled origin block no other download', async () => {
    const blob = createBlob(randomBytes(MIB))
    const origin = Promise.withResolvers<void>()
    let waiting = 0
    const whenReadable = (): Promise<void> => {
      waiting++
      return origin.promise
    }
    const { fileId: _, ...unfinished } = blob
    const arriving: ResponseBodySource & { size: number } = {
      ...unfinished,
      whenReadable,
      read: (...call) => whenReadable().then(() => blob.read(...call)),
    }
    await using server = await serve([blob, arriving])
    // If the test fails before it awaits these downloads, their errors must not become unhandled rejections.
    const followers = Array.from({ length: MANY }, () => download(server.port, '/1').then(sha256, String))
    await expect.poll(() => waiting).toBe(MANY)
    expect(sha256(await download(server.port, '/0'))).toBe(blob.digest)
    origin.resolve()
    expect(await Promise.all(followers)).toEqual(Array(MANY).fill(blob.digest))
  })

  it('failed reads and abandoned pipelined requests release their buffers', async () => {
    const bytes = randomBytes(8 * MIB)
    await using server = await serve([createBlob(bytes), createBlob(bytes, { failAt: 1 })])
    for (let i = 0; i < MANY; i++) {
      await expect(download(server.port, '/1')).rejects.toThrow()
      const socket = connect(server.port, '127.0.0.1')
      socket.write('GET /0 HTTP/1.1\r\nHost: localhost\r\n\r\n'.repeat(2))
      await once(socket, 'data')
      socket.destroy()
    }
    await expect.poll(() => server.written.length).toBe(3 * MANY)
    expect(sha256(await download(server.port, '/0'))).toBe(sha256(bytes))
  })
})

describe('read failures during a download', () => {
  const keepAliveAgent = new Agent({ keepAlive: true })
  afterAll(() => keepAliveAgent.destroy())

  it('the connection is closed if a blob is shorter than its declared size', async () => {
    const bytes = randomBytes(MIB)
    await using server = await serve([createBlob(bytes, { size: MIB + 1 })])
    await expect(download(server.port, '/0', undefined, keepAliveAgent)).rejects.toThrow(/aborted|hang up|reset/)
    expect(server.written).toMatchObject([{ error: { code: 'STORAGE_FAILED' } }])
  })

  it('the connection is closed if the disk fails in the middle of a download', async () => {
    await using server = await serve([createBlob(randomBytes(3 * MIB), { failAt: MIB })])
    await expect(download(server.port, '/0', undefined, keepAliveAgent)).rejects.toThrow(/aborted|hang up|reset/)
    expect(server.written).toMatchObject([{ error: { code: 'STORAGE_FAILED', message: 'the disk' } }])
  })

  it('the connection is closed if the disk fails before the first byte', async () => {
    await using server = await serve([createBlob(randomBytes(MIB), { failAt: 0 })])
    await expect(download(server.port, '/0', undefined, keepAliveAgent)).rejects.toThrow(/aborted|hang up|reset/)
  })
})
