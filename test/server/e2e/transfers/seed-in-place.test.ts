import { createHash } from 'node:crypto'
import { readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync, gzipSync } from 'node:zlib'
import { zipSync } from 'fflate'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { packExportArchive, unpackExportArchive } from '../../../../src/server/store/disk/export-archive.ts'
import type { ExportEntry } from '../../../../src/server/store/export-entry.ts'
import { replaceExportedArchive } from '../../../fixtures/exported-archive.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, requestModuleDownload, requestModuleVersions } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { createTempGpgKeyring, hasGpg } from '../../../terraform/verify/gpg-fixture.ts'
import { prepareSeededMirror, type SeedFiles } from './seeded-mirror.ts'

const NET = 'acme/net/aws'
const ONE = `${REGISTRY_HOST}/acme/one 1.0.0 linux_amd64`
const ORIGINS = { origins: { [REGISTRY_HOST]: { verification: { signatures: 'whenListed' } } } }

let testbed: GitTestbed
/** Exports of the provider `acme/one`, of `acme/two`, of each version of the module, of `acme/unsigned`, and of all. */
let one: Buffer, two: Buffer, net1: Buffer, net2: Buffer, unsigned: Buffer, all: Buffer
const zips = new Map<string, Buffer>()

beforeAll(async () => {
  testbed = await GitTestbed.open()
  await using online = await testbed.start(ORIGINS)
  const exportOf = async (prefix?: string): Promise<Buffer> => {
    const file = testbed.newPath()
    await runAdminCommand(online, 'export', file, ...(prefix ? [`${REGISTRY_HOST}/${prefix}`] : []))
    return await readFile(file)
  }
  for (const name of ['one', 'two', 'unsigned']) {
    const release = { provider: `acme/${name}`, version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 100_000 }
    await testbed.origin.publish(name === 'unsigned' ? { ...release, key: null } : release)
    zips.set(name, (await requestZip(online, name)).body)
  }
  for (const version of ['1.0.0', '1.1.0']) {
    publishModuleFiles(testbed.origin, NET, version, { 'main.tf': `# ${version}\n` })
    await fetchModuleFiles(online, NET, version)
  }
  if (findGitHttpBackend()) {
    await testbed.publish('net')
    await testbed.clone(online, 'net')
  }
  one = await exportOf('acme/one')
  two = await exportOf('acme/two')
  net1 = await exportOf(`${NET} 1.0.0`)
  net2 = await exportOf(`${NET} 1.1.0`)
  unsigned = await exportOf('acme/unsigned')
  all = await exportOf()
})
afterAll(() => testbed[Symbol.asyncDispose]())

const createSidecar = (files: SeedFiles, config?: Record<string, unknown>) =>
  prepareSeededMirror(testbed, files, { ...ORIGINS, seedInPlace: true, ...config })
const requestZip = (mirror: TestMirror, name: string) => mirror.archive(`acme/${name}`, '1.0.0', 'linux_amd64')
const sha256 = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex')
const damage = (file: Buffer) => Buffer.from(file).fill('X', 50_000, 50_010)

/** The providers that are listed. Each of them must be served intact. */
async function listServed(mirror: TestMirror): Promise<string[]> {
  const served: string[] = []
  for (const [name, zip] of zips) {
    if ((await mirror.index(`acme/${name}`)).status === 404) continue
    expect((await requestZip(mirror, name)).body.equals(zip), name).toBe(true)
    served.push(name)
  }
  return served
}

function listCopied({ logLines }: TestMirror): unknown[] {
  return logLines.filter(({ msg }) => msg === 'copied an archive from the seed').map(({ item }) => item)
}

async function* toStream<T>(values: Iterable<T> | AsyncIterable<T>): AsyncGenerator<T> {
  yield* values
}

describe('a seed in place', () => {
  test('lists everything, and copies only what is downloaded, once', async () => {
    const sidecar = await createSidecar({ '1.tar': net1, '2.tar': net2, '3.tar': all })
    await using mirror = await sidecar.start()
    expect((await mirror.version('acme/two', '1.0.0')).json().archives).toHaveProperty('linux_amd64')
    expect((await requestModuleVersions(mirror, NET)).json().modules[0].versions).toHaveLength(2)
    const head = await mirror.archive('acme/two', '1.0.0', 'linux_amd64', { method: 'HEAD' })
    expect(head.headers['content-length']).toBe(String(zips.get('two')?.length))
    expect(await runAdminCommand(mirror, 'verify')).toMatchObject({ code: 0 })
    expect(listCopied(mirror)).toEqual([])
    for (const { body } of await Promise.all([1, 2, 3].map(() => requestZip(mirror, 'one'))))
      expect(body).toEqual(zips.get('one'))
    expect(await fetchModuleFiles(mirror, NET, '1.1.0')).toEqual({ 'main.tf': '# 1.1.0\n' })
    expect(listCopied(mirror)).toEqual([ONE, `${REGISTRY_HOST}/${NET} 1.1.0`])
    if (findGitHttpBackend()) expect(await testbed.clone(mirror, 'net')).toBe('# one')
    expect(await sidecar.doctor()).toMatch(/^ok: .* is imported \(3 exports\)/)
  })

  test.each([
    ['is compressed', () => gzipSync(one)],
    ['follows the padding of another', () => Buffer.concat([two, Buffer.alloc(10_240), one])],
  ])('copies an export that %s at the start, and says so', async (_name, file) => {
    const sidecar = await createSidecar({ 'a.tgz': file(), 'b.tar': two })
    await using mirror = await sidecar.start()
    await rm(sidecar.pathOf('a.tgz'))
    expect(await listServed(mirror)).toEqual(['one', 'two'])
    expect(mirror.logLines.filter(({ msg }) => /compressed/.test(String(msg)))).toMatchObject([
      { file: sidecar.pathOf('a.tgz') },
    ])
  })

  test.each<[string, () => Buffer, RegExp]>([
    ['is cut inside an archive', () => one.subarray(0, 50_000), /a\.tar: .*incomplete/],
    ['lacks its last entry', () => one.subarray(0, one.lastIndexOf('format\0')), /a\.tar: .*ends early/],
    [
      "has a publisher's signature that does not match",
      () =>
        Buffer.from(one.toString('latin1').replace('  terraform-provider-one', '  terraform-provider-onx'), 'latin1'),
      /a\.tar: .*damaged/,
    ],
  ])('stops the start if a file %s', async (_name, file, message) => {
    await expect((await createSidecar({ 'a.tar': file() })).start()).rejects.toThrow(message)
  })

  test("stops the start if an archive and its checksums differ from the publisher's", async () => {
    const sidecar = await createSidecar({ 'a.tar': await replaceExportedArchive(one, damage) })
    await expect(sidecar.start()).rejects.toThrow(/a\.tar: rejected .*signature/)
  })

  test.each([
    [{ seed: undefined }, 'needs "seed"'],
    [{ seed: undefined, shared: { bucket: 's3://mirror', key: '0123456789abcdef'.repeat(4) } }, 'with shared'],
  ])('is rejected with %j', async (config, message) => {
    await expect((await createSidecar({}, config)).start()).rejects.toThrow(new RegExp(`seedInPlace: .*${message}`))
  })
})

describe('the first use of an archive', () => {
  test('names a damaged file, as verify and doctor do, and succeeds once the file is repaired', async () => {
    const sidecar = await createSidecar({ 'a.tar': damage(one), 'b.tar': two })
    await using mirror = await sidecar.start()
    const error = expect.stringMatching(/a\.tar: .*acme\/one .*damaged/)
    expect((await requestZip(mirror, 'one')).json()).toMatchObject({ code: 'CHECKSUM_MISMATCH', error })
    expect(await runAdminCommand(mirror, 'verify', '--json')).toMatchObject({ code: 1, stdout: error })
    expect(await sidecar.doctor()).toMatch(/^problem: .*a\.tar: .*damaged/)
    await sidecar.write({ 'a.tar': one })
    expect(await listServed(mirror)).toEqual(['one', 'two'])
  })

  test('takes it from another file, or from an import, if the first is damaged', async () => {
    const sidecar = await createSidecar({ 'a.tar': damage(one), 'b.tar': one, 'c.tar': damage(two) })
    await using mirror = await sidecar.start()
    await writeFile(join(sidecar.folder, 'two.tar'), two)
    expect(await runAdminCommand(mirror, 'import', join(sidecar.folder, 'two.tar'))).toMatchObject({ code: 0 })
    expect(await listServed(mirror)).toEqual(['one', 'two'])
  })

  test('rejects an unsigned zip that is unsafe, every time', async () => {
    const file = await replaceExportedArchive(unsigned, () => zipSync({ '../escape': Buffer.from('x') }))
    await using mirror = await (await createSidecar({ 'a.tar': file })).start()
    for (const _ of [1, 2])
      expect((await requestZip(mirror, 'unsigned')).json()).toMatchObject({
        code: 'ARCHIVE_UNSAFE',
        error: expect.stringContaining('a.tar: '),
      })
  })

  test('rejects a module whose files are not those of its tarDigest, and still lists the cache', async () => {
    const edit = (archive: Buffer) => gzipSync(gunzipSync(archive).fill('X', 512, 513))
    await using mirror = await (await createSidecar({ 'a.tar': await replaceExportedArchive(net1, edit) })).start()
    expect((await requestModuleDownload(mirror, NET, '1.0.0')).json()).toMatchObject({
      code: 'CHECKSUM_MISMATCH',
      error: expect.stringContaining('a.tar: '),
    })
    expect(await runAdminCommand(mirror, 'list', '--modules')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining(NET),
    })
  })

  test('serves a module that another compressor packed', async () => {
    const file = await replaceExportedArchive(net1, (archive) => gzipSync(gunzipSync(archive), { level: 0 }))
    await using mirror = await (await createSidecar({ 'a.tar': file })).start()
    for (const _ of [1, 2]) {
      expect(await fetchModuleFiles(mirror, NET, '1.0.0')).toEqual({ 'main.tf': '# 1.0.0\n' })
      await mirror.restart()
    }
  })

  test('is repeated if the copy in the cache is damaged', async () => {
    await using mirror = await (await createSidecar({ 'a.tar': one })).start()
    const digest = sha256((await requestZip(mirror, 'one')).body)
    const path = join(mirror.dataDir, 'blobs/sha256', digest.slice(0, 2), digest)
    const damaged = damage(await readFile(path))
    await rm(path)
    await writeFile(path, damaged)
    expect(await listServed(mirror)).toEqual(['one'])
  })
})

describe('after the start', () => {
  test('a restart keeps a purge, and finds the other archives in a renamed file', async () => {
    const sidecar = await createSidecar({ 'a.tar': all })
    await using mirror = await sidecar.start()
    await runAdminCommand(mirror, 'purge', `${REGISTRY_HOST}/acme/one`, '--yes')
    expect((await requestZip(mirror, 'one')).status).toBe(404)
    await rename(sidecar.pathOf('a.tar'), sidecar.pathOf('b.tar'))
    await mirror.restart()
    expect(await listServed(mirror)).toEqual(['two', 'unsigned'])
    expect(await fetchModuleFiles(mirror, NET, '1.0.0')).toHaveProperty(['main.tf'])
  })

  test('a replaced file serves what it still has at once; a reload drops what is gone, unless it was used', async () => {
    const sidecar = await createSidecar({ 'a.tar': all })
    await using mirror = await sidecar.start()
    await runAdminCommand(mirror, 'warm', `${REGISTRY_HOST}/acme/unsigned@1.0.0`, '--platform', 'linux_amd64')
    await sidecar.write({ 'a.tar': two })
    expect((await requestZip(mirror, 'two')).body).toEqual(zips.get('two'))
    const { status, body } = await requestZip(mirror, 'one')
    expect([status, String(body)]).toEqual([500, expect.stringContaining('no complete export in the seed has')])
    await sidecar.reload(mirror)
    expect(mirror.logLines).toContainEqual(expect.objectContaining({ count: 3, items: expect.arrayContaining([ONE]) }))
    expect(await listServed(mirror)).toEqual(['two', 'unsigned'])
    const audit = await runAdminCommand(mirror, 'audit', '--action', 'purgeSeed', '--target', 'acme/one', '--json')
    expect(JSON.parse(audit.stdout)).toMatchObject({ items: [{ effect: 'removed', versionCount: 3 }] })
    expect(await runAdminCommand(mirror, 'verify')).toMatchObject({ code: 0 })
    await sidecar.write({ 'a.tar': all })
    await sidecar.reload(mirror)
    expect(await listServed(mirror)).toEqual(['one', 'two', 'unsigned'])
  })

  test('a module survives the removal of its file if another file has it in another archive', async () => {
    const other = await replaceExportedArchive(net1, (archive) => gzipSync(gunzipSync(archive), { level: 0 }))
    const sidecar = await createSidecar({ 'a.tar': other, 'b.tar': all })
    await using mirror = await sidecar.start()
    await runAdminCommand(mirror, 'purge', `${REGISTRY_HOST}/${NET}`, '1.1.0', '--yes')
    await rm(sidecar.pathOf('a.tar'))
    await sidecar.reload(mirror)
    expect(mirror.logText).not.toContain('no longer served')
    expect((await requestModuleVersions(mirror, NET)).json().modules[0].versions).toMatchObject([{ version: '1.0.0' }])
    expect(await fetchModuleFiles(mirror, NET, '1.0.0')).toHaveProperty(['main.tf'])
  })

  test.each(['a.tar', 'a.tgz'])('a branch returns to its state in %s if the later file is removed', async (name) => {
    const asBranch = async function* (file: Buffer): AsyncGenerator<ExportEntry> {
      for await (const entry of unpackExportArchive(toStream([file]))) {
        if (entry.kind === 'record') {
          const record = Object.assign(Object(entry.document), { version: '1.0.0', spelling: '1.0.0' })
          record.state.revision = { kind: 'commit', commit: record.state.digest, moving: true }
        }
        yield entry
      }
    }
    const pack = (file: Buffer) => buffer(packExportArchive(asBranch(file)))
    const earlier = name === 'a.tar' ? await pack(net1) : gzipSync(await pack(net1))
    const sidecar = await createSidecar({ [name]: earlier, 'b.tar': await pack(net2) })
    await using mirror = await sidecar.start()
    await rm(sidecar.pathOf('b.tar'))
    await sidecar.reload(mirror)
    expect(mirror.logText).toContain('now come from another seed file')
    expect(await fetchModuleFiles(mirror, NET, '1.0.0')).toEqual({ 'main.tf': '# 1.0.0\n' })
  })

  test('a pinned item outlives its file, and is a failure of the seed if it could not be copied', async () => {
    const sidecar = await createSidecar({ 'a.tar': one, 'b.tar': damage(two), 'c.tar': net1 })
    await using mirror = await sidecar.start()
    const explain = async () => (await runAdminCommand(mirror, 'explain', `${REGISTRY_HOST}/acme/one`, '1.0.0')).stdout
    expect(await explain()).toContain('a.tar')
    await runAdminCommand(mirror, 'pin', 'set', 'kept', `${REGISTRY_HOST}/acme/one`, `${REGISTRY_HOST}/acme/two`)
    expect(await explain()).not.toContain('a.tar')
    for (const name of ['a.tar', 'b.tar']) await rm(sidecar.pathOf(name))
    await sidecar.reload(mirror)
    expect((await requestZip(mirror, 'one')).body).toEqual(zips.get('one'))
    expect(await sidecar.doctor()).toMatch(/^problem: .*no file has the pinned \S+acme\/two/)
  })

  test('a missing volume is an outage that removes nothing', async () => {
    const sidecar = await createSidecar({ 'a.tar': one })
    await using mirror = await sidecar.start()
    await rename(sidecar.pathOf(''), join(sidecar.folder, 'away'))
    await mirror.restart()
    expect(await mirror.metrics()).toContain('\nterramirror_seed_failed 1')
    expect((await requestZip(mirror, 'one')).json()).toMatchObject({ code: 'STORAGE_FAILED' })
    await rename(join(sidecar.folder, 'away'), sidecar.pathOf(''))
    expect(await listServed(mirror)).toEqual(['one'])
  })

  test('a sidecar notices removed files without a signal', async () => {
    const config = { clientConfigDir: './client', listen: { port: await freePort(), tls: 'off' } }
    const sidecar = await createSidecar({ 'a.tar': one, 'b.tar': two, 'notes/README': 'x' }, config)
    await using mirror = await sidecar.start()
    await rm(sidecar.pathOf('a.tar'))
    await expect.poll(() => mirror.logText).toContain('no longer served')
    expect(await listServed(mirror)).toEqual(['two'])
    await rm(sidecar.pathOf('b.tar'))
    await expect.poll(() => mirror.metrics()).toContain('\nterramirror_seed_failed 1')
  })

  test('turning the setting off copies the seed, and drops the items of files that are gone', async () => {
    const sidecar = await createSidecar({ 'a.tar': one, 'b.tar': two, 'c.tar': net1 })
    await (await sidecar.start()).stop()
    await rm(sidecar.pathOf('b.tar'))
    await using mirror = await startMirror({
      ...sidecar.options,
      config: { ...sidecar.options.config, seedInPlace: false },
    })
    await rm(sidecar.pathOf(''), { recursive: true })
    expect(await listServed(mirror)).toEqual(['one'])
    expect(await fetchModuleFiles(mirror, NET, '1.0.0')).toHaveProperty(['main.tf'])
  })

  test('export writes the archives that were left in place', async () => {
    await using mirror = await (await createSidecar({ 'a.tar': all })).start()
    const file = testbed.newPath()
    expect(await runAdminCommand(mirror, 'export', file)).toMatchObject({ code: 0 })
    await using copy = await (await createSidecar({ 'a.tar': await readFile(file) }, { seedInPlace: false })).start()
    expect(await listServed(copy)).toEqual(['one', 'two', 'unsigned'])
    expect(await fetchModuleFiles(copy, NET, '1.1.0')).toHaveProperty(['main.tf'])
  })
})

test.runIf(hasGpg)('a signed seed is verified whole without a copy, and a later change is not served', async () => {
  await using gpg = await createTempGpgKeyring()
  const key = gpg.makeKey('ed25519')
  const files = { 'a.tar': damage(one), 'a.tar.sig': gpg.sign(one, [key]) }
  const sidecar = await createSidecar(files, { trustedExportKeys: [gpg.exportKey(key)] })
  await expect(sidecar.start()).rejects.toThrow('the signature does not match')
  await sidecar.write({ 'a.tar': one })
  await using mirror = await sidecar.start()
  await sidecar.write({ 'a.tar': damage(one) })
  expect((await requestZip(mirror, 'one')).json()).toMatchObject({ code: 'CHECKSUM_MISMATCH' })
  await sidecar.write({ 'a.tar': all })
  await mirror.restart()
  expect(await listServed(mirror)).toEqual(['one'])
})
