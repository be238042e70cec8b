import { createHash } from 'node:crypto'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { DiskTempWorkspaceFactory } from '../../../../src/server/store/disk/workspaces.ts'
import type { OriginClient } from '../../../../src/server/upstream/http-client.ts'
import { fetchUpstreamHttpModuleArchive } from '../../../../src/server/upstream/module-source/http-archive.ts'
import type { ModuleFileTree } from '../../../../src/server/upstream/module-upstream.ts'
import type { ArchiveDownloadChunk } from '../../../../src/server/upstream/provider-upstream.ts'
import { parseRemoteModuleSource } from '../../../../src/terraform/protocol/module-source.ts'
import { type FileTree, TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'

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
  return fetchUpstreamHttpModuleArchive(source, { client, workspaces, limits: LIMITS }, request)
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
