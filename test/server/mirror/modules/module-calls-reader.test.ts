import { randomBytes } from 'node:crypto'
import { afterAll, describe, expect, it, vi } from 'vitest'
import { packModuleIntoCacheBlob } from '../../../../src/server/mirror/modules/module-archive.ts'
import {
  cachedModuleCallsRecordSchema,
  storedModuleWalksSchema,
} from '../../../../src/server/mirror/modules/module-calls.ts'
import { ModuleCallsReader } from '../../../../src/server/mirror/modules/module-calls-reader.ts'
import { MODULE_REFUSAL_MS } from '../../../../src/server/mirror/modules/module-reader.ts'
import type { ModuleRecord } from '../../../../src/server/mirror/modules/module-record.ts'
import { createModuleReader } from '../../../../src/server/startup/module-reader.ts'
import { parseSha256OrThrow, type Sha256 } from '../../../../src/terraform/protocol/package-hash.ts'
import { parseVersionOrThrow } from '../../../../src/terraform/protocol/versions/version.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { createRecordingLog } from '../parts-fixture.ts'

/** Turns each line `module SOURCE [VERSION]` or `provider ADDRESS [CONSTRAINT]` into a block. */
function toHcl(text: string): string {
  return text.replace(/^(module|provider) ([^"\s]+) ?(.*)$/gm, (_, kind, source, version, at) => {
    const body = `{\n  source = "${source}"\n${version && `  version = "${version}"\n`}}`
    return kind === 'module' ? `module "m${at}" ${body}` : `terraform {\nrequired_providers {\np${at} = ${body}\n}\n}`
  })
}

async function* once(bytes: Buffer) {
  yield bytes
}

async function pack(blobs: MemoryBlobStore, files: Readonly<Record<string, string | Buffer>>): Promise<Sha256> {
  await using blob = await blobs.create()
  const entries = Object.entries(files).map(([path, content]) => {
    const bytes = Buffer.from(typeof content === 'string' ? toHcl(content) : content)
    return [path, { size: bytes.length, executable: false, read: () => once(bytes) }] as const
  })
  const revision = { kind: 'archive', digest: '' } as const
  const tree = { revision, files: new Map(entries), notes: [], [Symbol.asyncDispose]: async () => undefined }
  await packModuleIntoCacheBlob(tree, blob, new AbortController().signal)
  return parseSha256OrThrow((await blob.commit()).digest)
}

const stopping = new AbortController()
const sharedReader = createModuleReader(stopping.signal, createRecordingLog().log)
afterAll(() => stopping.abort())

function createReader() {
  const blobs = new MemoryBlobStore()
  const records = new MemoryRecordStore()
  const { log, lines } = createRecordingLog()
  const opened = vi.spyOn(blobs, 'open')
  const readCalls = vi.fn(sharedReader.readCalls.bind(sharedReader))
  const create = (now = Date.now) =>
    new ModuleCallsReader({ blobs, records, log, now, moduleReader: { readCalls }, shutdown: stopping.signal })
  const hold = async (files: Readonly<Record<string, string | Buffer>>, subfolder = ''): Promise<ModuleRecord> =>
    recordOf(await pack(blobs, files), subfolder)
  return { blobs, records, lines, hold, create, readCalls, reader: create(), reads: () => opened.mock.calls.length }
}

function recordOf(digest: Sha256, subfolder = ''): ModuleRecord {
  const state: ModuleRecord['state'] = {
    digest,
    size: 1,
    tarDigest: digest,
    unpackedBytes: 1,
    files: 1,
    source: '',
    subfolder,
    cachedAt: '',
    revision: { kind: 'archive', digest },
  }
  return { format: 1, address: 'r', version: parseVersionOrThrow('1.0.0'), spelling: '1.0.0', state, earlier: [] }
}

const aws = 'registry.terraform.io/hashicorp/aws'
const module = {
  'main.tf': `module ./modules/a\nmodule acme/net/aws ~> 1.0\nprovider ${aws} >= 5.0`,
  'versions.tf': '\nmodule git::https://user:secret@git.example.test/x.git?ref=v1&token=hush',
  'modules/a/main.tf': `module ../../internal\nprovider ${aws} < 6.0`,
  'internal/main.tf': 'module corp.example/acme/deep/aws//sub 2.0.0',
  'modules/b/main.tf': 'provider registry.terraform.io/hashicorp/random',
  'modules/b/nested/main.tf': 'provider registry.terraform.io/hashicorp/null',
  'examples/all/main.tf': 'provider registry.terraform.io/hashicorp/google\nmodule ../..',
  'README.md': 'module acme/readme/aws',
}

describe('the dependencies of a cached module', () => {
  it('module dependencies are read again if their record has an older format', async () => {
    const { reader, hold, records } = createReader()
    const record = await hold({
      'main.tf': 'module "a" {\n  source = "acme/#{lower("NET")}/aws"\n}\n'.replace('#', '$'),
    })
    const root = { modules: [], otherSources: [], providers: [], local: [] }
    await records.put(['calls', record.state.digest], { format: 1, folders: { '': root } })
    expect((await reader.read(record)).calls?.modules).toEqual([
      { source: 'registry.terraform.io/acme/net/aws', version: null },
    ])
  })

  it.each([{}, { reader: 99 }])(
    'the records of another reader stay valid, and are replaced in format 2: %j',
    async (mark) => {
      const { reader, hold, records } = createReader()
      const record = await hold({
        'main.tf': 'locals { v = "5.1.0" }\nterraform {\nrequired_providers {\naws = { version = local.v }\n}\n}\n',
      })
      const { digest } = record.state
      const calls = { format: 2, ...mark, subfolder: '', calls: { modules: [], otherSources: [], providers: [] } }
      const walks = { format: 2, ...mark, directories: { '//': [''] }, walks: {} }
      await records.put(['calls', digest], calls)
      await records.put(['walks', digest], walks)
      expect(cachedModuleCallsRecordSchema.safeParse(calls).success).toBe(true)
      expect(storedModuleWalksSchema.safeParse(walks).success).toBe(true)

      expect((await reader.read(record)).calls?.providers).toEqual([{ source: aws, version: '5.1.0' }])
      expect(await records.get(['calls', digest])).toMatchObject({ format: 2 })
      const { format, directories } = await reader.readWalks(digest)
      expect([format, directories]).toEqual([2, {}])
    },
  )

  it("a module's dependencies include those of its published submodules, with merged constraints", async () => {
    const { reader, hold } = createReader()
    expect((await reader.read(await hold(module))).calls).toEqual({
      modules: [
        { source: 'corp.example/acme/deep/aws//sub', version: '2.0.0' },
        { source: 'registry.terraform.io/acme/net/aws', version: '~> 1.0' },
      ],
      otherSources: ['git::https://git.example.test/x.git'],
      providers: [
        { source: aws, version: '< 6.0' },
        { source: aws, version: '>= 5.0, < 6.0' },
        { source: 'registry.terraform.io/hashicorp/random', version: null },
      ],
    })
  })

  it("module dependencies are read from the subdirectory in the module's source", async () => {
    const { reader, hold } = createReader()
    const record = await hold(module, 'modules/b')
    expect((await reader.read(record)).calls).toMatchObject({
      modules: [],
      providers: [{ source: 'registry.terraform.io/hashicorp/random', version: null }],
    })
  })

  it('module dependencies are null if the archive is not cached', async () => {
    const { reader } = createReader()
    expect((await reader.read(recordOf(parseSha256OrThrow('0'.repeat(64))))).calls).toBeNull()
  })

  it('a module without configuration files has no dependencies', async () => {
    const { reader, hold } = createReader()
    const nothing = { modules: [], otherSources: [], providers: [] }
    expect((await reader.read(await hold({ 'README.md': '' }))).calls).toEqual(nothing)
  })
})

describe('the limits of reading a module', () => {
  it('a refusal is remembered across restarts for a day, in a record that earlier releases accept', async () => {
    const { reader, hold, create, readCalls, records } = createReader()
    const record = await hold({ 'main.tf': 'module acme/net/aws' })
    readCalls.mockResolvedValueOnce({ problem: 'too costly', isLasting: true })
    const refusal = { calls: null, problem: 'too costly' }
    expect([await reader.read(record), await create().read(record)]).toEqual([refusal, refusal])
    expect(await records.get(['calls', record.state.digest])).toMatchObject({ format: 2, subfolder: '', calls: null })
    expect((await create(() => Date.now() + MODULE_REFUSAL_MS).read(record)).calls?.modules).toHaveLength(1)
  })

  it('a failure that the module did not cause is not remembered', async () => {
    const { reader, hold, readCalls } = createReader()
    const record = await hold({ 'main.tf': 'module acme/net/aws' })
    readCalls.mockResolvedValueOnce({ problem: 'killed', isLasting: false })
    expect(await reader.read(record)).toEqual({ calls: null, problem: 'killed' })
    expect((await reader.read(record)).calls?.modules).toHaveLength(1)
  })

  it('at its deadline, a listing stops waiting, reads no more archives, and still gets recorded calls', async () => {
    const { reader, hold, readCalls, reads } = createReader()
    const [known, slow, later] = [await hold(module), await hold({ 'a.tf': '' }), await hold({ 'b.tf': '' })]
    const recorded = await reader.read(known)
    const deadline = new AbortController()
    const reading = Promise.withResolvers<{ problem: string; isLasting: boolean }>()
    readCalls.mockImplementationOnce(() => {
      deadline.abort()
      return reading.promise
    })
    const unread = { calls: null, problem: expect.stringContaining('has not read it yet') }
    expect(await reader.read(slow, deadline.signal)).toEqual(unread)
    reading.resolve({ problem: 'killed', isLasting: false })
    expect(await reader.read(later, deadline.signal)).toEqual(unread)
    expect(await reader.read(known, deadline.signal)).toEqual(recorded)
    await reader.read(await hold({ 'c.tf': '' }))
    expect(reads()).toBe(3)
  })

  it('300 dependencies are listed whole, and a longer list says how many it omits', async () => {
    const { reader, hold } = createReader()
    const read = async (length: number) => {
      const calls = Array.from({ length }, (_, n) => `module terraform-aws-modules/network-${n}/aws ~> 5.0`)
      return await reader.read(await hold({ 'main.tf': calls.join('\n') }))
    }
    expect(await read(300)).toMatchObject({ calls: { modules: { length: 300 } }, problem: undefined })
    const { calls, problem } = await read(2_000)
    expect(JSON.stringify(calls).length).toBeLessThan(33_000)
    expect(problem).toBe(`the lists are too long, and omit ${2_000 - (calls?.modules.length ?? 0)} of 2000`)
  })

  it('the reason why dependencies are incomplete is short, and has no credentials', async () => {
    const { reader, hold } = createReader()
    for (const source of ['user:hush@[', 'https://user:hush@[/x?token=hush', `./${'x'.repeat(900)}`]) {
      const { problem = '', calls } = await reader.read(await hold({ 'main.tf': `module ${source}` }))
      expect(JSON.stringify([problem, calls])).not.toContain('hush')
      expect(problem.length).toBeLessThan(400)
    }
  })
})

describe('module archives', () => {
  it('a module archive is read for dependencies only once, even across restarts', async () => {
    const parts = createReader()
    const record = await parts.hold({ 'main.tf': 'module acme/net/aws' })
    const results = await Promise.all([parts.reader.read(record), parts.reader.read(record)])
    expect(results[0]).toEqual(results[1])
    expect(await parts.create().read(record)).toEqual(results[0])
    expect(parts.reads()).toBe(1)
    await parts.reader.forget(record.state.digest)
    await parts.reader.read(record)
    expect(parts.reads()).toBe(2)
  })

  it('the dependencies of a lost module archive are read once it is cached again', async () => {
    const parts = createReader()
    const record = await parts.hold({ 'main.tf': 'module acme/net/aws' })
    await parts.blobs.delete(record.state.digest)
    expect((await parts.reader.read(record)).calls).toBeNull()
    await parts.hold({ 'main.tf': 'module acme/net/aws' })
    expect((await parts.reader.read(record)).calls).toMatchObject({ modules: [{ version: null }] })
  })

  it('a damaged module archive is logged once, and recorded as unreadable', async () => {
    const { blobs, reader, create, lines } = createReader()
    const { digest } = await blobs.put(randomBytes(5_000))
    const record = recordOf(parseSha256OrThrow(digest))
    expect([await reader.read(record), await reader.read(record), await create().read(record)]).toEqual(
      Array(3).fill({ calls: null, problem: 'its archive is damaged' }),
    )
    expect(lines).toMatchObject([{ reason: 'its archive is damaged' }])
  })

  it("a module's dependencies are not read if its configuration exceeds the file count or size limit", async () => {
    const { reader, hold } = createReader()
    const many = Object.fromEntries(Array.from({ length: 5_001 }, (_, index) => [`f${index}.tf`, '']))
    expect((await reader.read(await hold(many))).calls).toBeNull()
    const large = Object.fromEntries(Array.from({ length: 33 }, (_, index) => [`f${index}.tf`, ' '.repeat(999_999)]))
    expect((await reader.read(await hold(large))).calls).toBeNull()
  })

  it('an oversized .tf file is skipped when module dependencies are read, and the result says so', async () => {
    const { reader, hold } = createReader()
    const record = await hold({
      'big.tf': `module acme/big/aws\n${' '.repeat(1_000_000)}`,
      'main.tf': 'module acme/net/aws',
    })
    expect((await reader.read(record)).calls).toMatchObject({
      modules: [{ source: 'registry.terraform.io/acme/net/aws' }],
    })
    expect((await reader.read(record)).problem).toBe('big.tf:1: the file is missing, or larger than 1 MB')
  })

  it('tolerates cyclic module calls, paths outside the archive, and directories named __proto__', async () => {
    const { reader, hold } = createReader()
    const record = await hold({
      'main.tf': 'module ./modules/a\nmodule ./__proto__\nmodule ./constructor\nmodule ../../etc\nmodule ./gone',
      'modules/a/main.tf': 'module ../..\nmodule ../a',
      '__proto__/main.tf': 'module acme/proto/aws',
    })
    expect((await reader.read(record)).calls).toEqual({
      modules: [{ source: 'registry.terraform.io/acme/proto/aws', version: null }],
      otherSources: [],
      providers: [],
    })
  })
})
