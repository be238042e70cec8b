import { createHash } from 'node:crypto'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { DiskTempWorkspaceFactory } from '../../../../src/server/store/disk/workspaces.ts'
import type { OriginClient } from '../../../../src/server/upstream/http-client.ts'
import { fetchUpstreamHttpModuleArchive } from '../../../../src/server/upstream/module-source/http-archive.ts'
import type { ModuleFileTree } from '../../../../src/server/upstream/module-upstream.ts'
import type { ArchiveDownloadChunk } from '../../../../src/server/upstream/provider-upstream.ts'
import { parseRemoteModuleSource } from '../../../../src/terraform/protocol/module-source.ts'
import { type FileTree, TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import {
  createTestOriginClient,
  startRecordingServer,
  TEST_ORIGIN_HOST,
  type TestRequestHandler,
} from '../origin-fixture.ts'

const LIMITS = { downloadBytes: 1_000_000, unpackedBytes: 10_000_000, files: 100 }
const FILES: FileTree = {
  'top/main.tf': '# main\n',
  'top/sub/a.tf': '# a\n',
  'top/sub/link.tf': { link: '../main.tf' },
}

let work: TempSourceDirectory
beforeEach(async () => {
  work = await TempSourceDirectory.create()
  await mkdir(join(work.path, 'tmp'))
})
afterEach(() => work[Symbol.asyncDispose]())

/** A client that returns these chunks and records the requests. */
function stubClient(chunks: readonly ArchiveDownloadChunk[], requests: unknown[] = []): OriginClient {
  const stream = async function* () {
    yield* chunks
  }
  return {
    openArchive: async (request) => {
      requests.push({ url: String(request.url), trusted: request.trusted, maxBytes: request.maxBytes })
      return Object.assign(stream(), { size: undefined })
    },
    fetchMetadata: () => Promise.reject(new Error('not asked here')),
    close: async () => undefined,
  }
}

function open(location: string, client: OriginClient, trusted = false): Promise<ModuleFileTree> {
  const source = parseRemoteModuleSource(location)
  if (source.kind !== 'http-archive') throw new Error('not an archive')
  const workspaces = new DiskTempWorkspaceFactory(join(work.path, 'tmp'))
  const request = { signal: AbortSignal.timeout(30_000), hops: [], trusted }
  return fetchUpstreamHttpModuleArchive(source, { client, workspaces, limits: LIMITS, isFromMirror: false }, request)
}

async function contents(tree: ModuleFileTree): Promise<Record<string, string>> {
  const found: Record<string, string> = {}
  for (const [path, file] of tree.files) {
    let text = ''
    for await (const bytes of file.read()) text += Buffer.from(bytes).toString()
    found[path] = text
  }
  return found
}

const bytes = (chunk: Uint8Array): ArchiveDownloadChunk => ({ kind: 'bytes', bytes: Buffer.from(chunk) })

async function createArchive(files: FileTree): Promise<Buffer> {
  await using directory = await TempSourceDirectory.create(files)
  return directory.run('tar', '-cz', 'top')
}

describe('fetchUpstreamHttpModuleArchive', () => {
  it("returns the archive's files and digest, and deletes its temporary files on disposal", async () => {
    const archive = await createArchive(FILES)
    const requests: unknown[] = []
    const tree = await open('https://h.test/x?archive=tgz&token=a%2Fb', stubClient([bytes(archive)], requests), true)
    expect(requests).toEqual([{ url: 'https://h.test/x?token=a%2Fb', trusted: true, maxBytes: LIMITS.downloadBytes }])
    expect(tree.revision).toEqual({ kind: 'archive', digest: createHash('sha256').update(archive).digest('hex') })
    const expected = { 'top/main.tf': '# main\n', 'top/sub/a.tf': '# a\n', 'top/sub/link.tf': '# main\n' }
    expect(await contents(tree)).toEqual(expected)
    expect(await contents(tree)).toEqual(expected)
    await tree[Symbol.asyncDispose]()
    expect(await readdir(join(work.path, 'tmp'))).toEqual([])
  })

  it("strips the archive's top directory if the source's subdirectory starts with //*", async () => {
    await using tree = await open('https://h.test/x.tgz//*/sub', stubClient([bytes(await createArchive(FILES))]))
    expect([...tree.files.keys()]).toEqual(['main.tf', 'sub/a.tf', 'sub/link.tf'])
  })

  it('discards the bytes received so far when the download restarts', async () => {
    const archive = await createArchive(FILES)
    const chunks = [bytes(Buffer.alloc(50_000)), { kind: 'restart' } as const, bytes(archive)]
    const sum = createHash('md5').update(archive).digest('hex')
    await using tree = await open(`https://h.test/x.tgz?checksum=md5:${sum}`, stubClient(chunks))
    expect([...tree.files.keys()]).toHaveLength(3)
  })

  it('verifies the archive against the checksum in its source URL', async () => {
    const archive = await createArchive(FILES)
    for (const algorithm of ['md5', 'sha1', 'sha256', 'sha512']) {
      const sum = createHash(algorithm).update(archive).digest('hex')
      await using tree = await open(`https://h.test/x.tgz?checksum=${sum}`, stubClient([bytes(archive)]))
      expect(tree.files.size).toBe(3)
      const wrong = open(
        `https://h.test/x.tgz?checksum=${algorithm}:${sum.replace(/./g, '0')}`,
        stubClient([bytes(archive)]),
      )
      await expect(wrong).rejects.toMatchObject({ code: 'CHECKSUM_MISMATCH', fields: { actual: sum } })
    }
  })

  it.each([
    ['a web page', [bytes(Buffer.from('<html>'))], 'MODULE_INVALID'],
    ['nothing', [], 'MODULE_INVALID'],
  ])('rejects a download that contains %s, and leaves no temporary files', async (_, chunks, code) => {
    await expect(open('https://h.test/x.tgz', stubClient(chunks))).rejects.toMatchObject({ code })
    expect(await readdir(join(work.path, 'tmp'))).toEqual([])
  })
})

describe('a plain tar', () => {
  const LONG_NAME = `${'d'.repeat(200)}/${'e'.repeat(200)}/${'f'.repeat(110)}`
  /** The first file and the second one's long name end in a block of zeros, like an end marker. */
  const TREE = { 'a.bin': '\0'.repeat(1_024), [LONG_NAME]: '# b\n' }
  const REJECTED = { code: 'UPSTREAM_INVALID', message: expect.stringContaining('no end marker') }

  /** `end` is where the end marker starts. */
  async function createTar(format = 'gnu'): Promise<{ tar: Buffer; end: number }> {
    await using directory = await TempSourceDirectory.create(TREE)
    const tar = directory.run('tar', '-c', `--format=${format}`, 'a.bin', LONG_NAME)
    return { tar, end: tar.indexOf('# b') + 512 }
  }

  async function fetchFrom(handler: TestRequestHandler, query = ''): Promise<Record<string, string>> {
    await using server = await startRecordingServer(handler)
    await using client = await createTestOriginClient(server, { retries: 1 })
    await using tree = await open(`https://${TEST_ORIGIN_HOST}/x.tar${query}`, client)
    return await contents(tree)
  }

  function respond(body: Buffer, headers = {}): TestRequestHandler {
    return (_request, response) => void response.writeHead(200, headers).end(body)
  }

  /** The first response has no length and breaks off. The second one has the rest, and names the total. */
  function resume(body: Buffer, last: number, total: number | '*'): TestRequestHandler {
    return ({ headers }, response) => {
      const start = Number(/\d+/.exec(headers.range ?? '0'))
      const range = `bytes ${start}-${last}/${total}`
      if (start > 0) response.writeHead(206, { 'content-range': range }).end(body.subarray(start))
      else response.writeHead(200, { etag: '"one"' }).write(body.subarray(0, 512), () => response.socket?.end())
    }
  }

  it.each(['gnu', 'pax'])('in the format %s is rejected if it is cut off before or after a header', async (format) => {
    const { tar, end } = await createTar(format)
    const afterFirstFile = format === 'gnu' ? 1_536 : 2_560
    for (const length of [afterFirstFile, end - 1_024, end]) {
      const client = stubClient([bytes(tar.subarray(0, length))])
      await expect(open('https://h.test/x.tar', client), String(length)).rejects.toMatchObject(REJECTED)
    }
    expect(await readdir(join(work.path, 'tmp'))).toEqual([])
  })

  it('is whole if it ends in one block of zeros, two, or a padded record', async () => {
    const { tar, end } = await createTar()
    for (const length of [end + 512, end + 1_024, tar.length])
      expect(await fetchFrom(respond(tar.subarray(0, length)))).toEqual(TREE)
  })

  it('needs no end marker with a length, a checksum, the total of a resumed download, or its own compression', async () => {
    const { tar, end } = await createTar()
    const body = tar.subarray(0, end)
    expect(await fetchFrom(respond(body, { 'content-length': end }))).toEqual(TREE)
    expect(await fetchFrom(respond(body), `?checksum=${createHash('sha256').update(body).digest('hex')}`)).toEqual(TREE)
    expect(await fetchFrom(resume(body, end - 1, end))).toEqual(TREE)
    expect(await fetchFrom(respond(gzipSync(body)))).toEqual(TREE)
  })

  it('is not shown to be whole by chunks, by an encoding and its length, or by a range that ends early', async () => {
    const { tar } = await createTar()
    const cut = tar.subarray(0, 1_536)
    const encoded = gzipSync(cut)
    const handlers = [
      respond(cut),
      respond(encoded, { 'content-encoding': 'gzip', 'content-length': encoded.length }),
      resume(cut, cut.length - 1, '*'),
    ]
    for (const handler of handlers) await expect(fetchFrom(handler)).rejects.toMatchObject(REJECTED)
    await expect(fetchFrom(resume(cut, tar.length - 1, tar.length))).rejects.toThrow('that were announced')
  })
})
