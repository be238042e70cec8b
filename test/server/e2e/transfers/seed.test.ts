import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { packExportArchive } from '../../../../src/server/store/disk/export-archive.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { MIRROR_PROCESS_ENV, spawnMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { PROGRAM } from '../../../programs.ts'
import { prepareSeededMirror, type SeedFiles } from './seeded-mirror.ts'

let testbed: GitTestbed
/** Exports of the provider `acme/one`, of `acme/two`, of both with a repository, and of nothing. */
let one: Buffer, two: Buffer, all: Buffer, empty: Buffer

beforeAll(async () => {
  testbed = await GitTestbed.open()
  await using online = await testbed.start()
  for (const provider of ['acme/one', 'acme/two']) {
    await testbed.origin.publish({ provider, version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 100_000 })
    await online.archive(provider, '1.0.0', 'linux_amd64')
  }
  if (findGitHttpBackend()) {
    await testbed.publish('net')
    await testbed.clone(online, 'net')
  }
  const exportOf = async (...args: string[]): Promise<Buffer> => {
    const file = testbed.newPath()
    expect(await runAdminCommand(online, 'export', file, ...args)).toMatchObject({ code: 0 })
    return await readFile(file)
  }
  one = await exportOf(`${REGISTRY_HOST}/acme/one`)
  two = await exportOf(`${REGISTRY_HOST}/acme/two`)
  all = await exportOf()
  empty = await buffer(packExportArchive((async function* () {})()))
})
afterAll(() => testbed[Symbol.asyncDispose]())

const createSidecar = (files: SeedFiles, config?: Record<string, unknown>) =>
  prepareSeededMirror(testbed, files, config)

async function listServed(mirror: TestMirror): Promise<string[]> {
  const served: string[] = []
  for (const name of ['one', 'two'])
    if ((await mirror.archive(`acme/${name}`, '1.0.0', 'linux_amd64')).status === 200) served.push(name)
  return served
}

function listImported({ logLines }: TestMirror): string[] {
  return logLines
    .filter(({ msg }) => msg === 'imported a seed file')
    .map(({ file }) => String(file).replace(/.*\//, ''))
}

/** Changes bytes of the provider's archive. */
function damage(file: Buffer): Buffer {
  return Buffer.from(file).fill('X', 50_000, 50_010)
}

describe('the first start with a seed', () => {
  test('seed exports are imported in order at startup, without the admin API and regardless of maxSize', async () => {
    const files = {
      '..2026/week-9.tgz': gzipSync(one),
      'week-10': zstdCompressSync(two),
      'week-11.tar': empty,
      'week-11.tar.sha256': 'abc',
      'week-12.tar.part': one.subarray(0, 50_000),
      '._week-11.tar': 'from macOS',
      'lost+found/1.tar': '',
      'README.md': '# Seed',
    }
    const sidecar = await createSidecar(files, { admin: 'off', archives: { maxSize: '100KB' } })
    await symlink('..2026', sidecar.pathOf('..data'))
    await symlink('..data/week-9.tgz', sidecar.pathOf('week-9.tgz'))
    expect(await sidecar.doctor()).toMatch(/^ok: the next start imports/)
    await using mirror = await sidecar.start()
    expect(await listServed(mirror)).toEqual(['one', 'two'])
    expect(listImported(mirror)).toEqual(['week-9.tgz', 'week-10', 'week-11.tar'])
    expect(await sidecar.doctor()).toMatch(/^ok: .* is imported \(3 exports\)/)
  })

  test.each<[string, () => SeedFiles, RegExp]>([
    ['is missing', () => ({}), /seed: it does not exist/],
    ['has no export', () => ({ 'nested/a.tar': one }), /has no export \(found: nested\)/],
    ['has no items', () => ({ 'a.tar': empty }), /has no items/],
    ['has an incomplete file', () => ({ 'a.tar': one, 'b.tar': two.subarray(0, 50_000) }), /b\.tar: .*incomplete/],
    ['has a damaged item', () => ({ 'a.tar': one, 'b.tar': damage(two) }), /b\.tar: .*is damaged/],
  ])('startup fails every time if the seed %s, as doctor predicts', async (_name, files, message) => {
    const sidecar = await createSidecar(files())
    expect(await sidecar.doctor()).toMatch(new RegExp(`^problem: .*${message.source}`))
    await expect(sidecar.start()).rejects.toThrow(message)
    await expect(sidecar.start()).rejects.toThrow(message)
  })

  test('a seed with two different copies of a version says to replace the seed, and that works', async () => {
    const exportNewCopy = async (archiveBytes: number): Promise<Buffer> => {
      await testbed.origin.publish({ provider: 'acme/again', version: '1.0.0', archiveBytes })
      await using online = await testbed.start()
      await online.archive('acme/again', '1.0.0', 'linux_amd64')
      const file = testbed.newPath()
      await runAdminCommand(online, 'export', file)
      return await readFile(file)
    }
    const [older, newer] = [await exportNewCopy(10_000), await exportNewCopy(20_000)]
    const both = await createSidecar({ '1.tar': older, '2.tar': newer })
    await expect(both.start()).rejects.toThrow(/replace the whole seed with one new full export.*rejected/s)
    await using mirror = await (await createSidecar({ '2.tar': newer })).start()
    expect((await mirror.archive('acme/again', '1.0.0', 'linux_amd64')).status).toBe(200)
  })

  test("a seed cannot be combined with a fleet's shared bucket", async () => {
    const shared = {
      bucket: 's3://mirror',
      endpoint: `http://127.0.0.1:${await freePort()}`,
      key: '0123456789abcdef'.repeat(4),
    }
    await expect((await createSidecar({}, { shared })).start()).rejects.toThrow('cannot be combined with shared')
  })

  test.runIf(findGitHttpBackend())(
    'a seed with unconfigured hosts fails with the configuration lines that fix it',
    async () => {
      const sidecar = await createSidecar({ 'a.tar': all }, { git: {}, origins: { 'other.test': {} } })
      const options = { ...sidecar.options, origin: { hosts: [], address: '', caPem: testbed.origin.caPem } }
      const lines = [
        `origins: [other.test, ${REGISTRY_HOST}]`,
        `git: { ${REGISTRY_HOST}: { include: [git/acme/net] } }`,
      ]
      await expect(startMirror(options)).rejects.toThrow(lines.join('\n'))
      const findings = await sidecar.doctor()
      for (const line of lines) expect(findings).toContain(line)
      await using mirror = await startMirror({
        ...sidecar.options,
        config: { seed: './seed/a.tar', git: parse(lines.join('\n')).git },
      })
      expect(await testbed.clone(mirror, 'net')).toBe('# one')
    },
  )

  test.runIf(findGitHttpBackend()).each(['SIGKILL', 'SIGTERM'] as const)(
    'the mirror does not listen during the seed import, and resumes the import after %s',
    async (signal) => {
      const port = await freePort()
      const sidecar = await createSidecar({ 'a.tar': one, 'b.tar': all }, { listen: { port } })
      // This git blocks the import in the middle of b.tar, until the test removes it.
      const git = join(sidecar.folder, 'git')
      await writeFile(git, '#!/bin/sh\n: > "$0.started"\nwhile [ -e "$0" ]; do sleep 0.05; done\nexit 1\n', {
        mode: 0o755,
      })
      const env = { ...MIRROR_PROCESS_ENV, PATH: `${sidecar.folder}:${process.env.PATH}` }
      using child = spawn(PROGRAM[0], [...PROGRAM.slice(1), 'serve'], { cwd: sidecar.folder, env })
      let log = ''
      child.stderr.on('data', (chunk) => (log += chunk))
      const exited = once(child, 'close')
      await expect.poll(() => readFile(`${git}.started`)).toBeDefined()
      await expect(fetch(`https://127.0.0.1:${port}/readyz`)).rejects.toMatchObject({ cause: { code: 'ECONNREFUSED' } })
      child.kill(signal)
      if (signal === 'SIGTERM') await expect.poll(() => log).toContain('stopping')
      await rm(git)
      expect(await exited).toEqual(signal === 'SIGTERM' ? [0, null] : [null, signal])
      expect(log).not.toContain('b.tar: rejected')
      await using mirror = await sidecar.start()
      expect(listImported(mirror)).toEqual(['b.tar'])
      expect(await listServed(mirror)).toEqual(['one', 'two'])
      expect(await testbed.clone(mirror, 'net')).toBe('# one')
    },
  )
})

describe('a seed beside a runner', () => {
  const besideRunner = async () => ({ clientConfigDir: './client', listen: { port: await freePort(), tls: 'off' } })

  test('is watched: a stalled copy imports nothing, and a bad file is read once', async () => {
    const sidecar = await createSidecar({ 'a.tar': one }, await besideRunner())
    await using mirror = await sidecar.start()
    // Only the last entry, which marks the end, is missing.
    await sidecar.write({ 'bad.tar': damage(two), 'c.tar': two.subarray(0, two.lastIndexOf('format\0')), 'd.tar': '' })
    await expect.poll(() => mirror.logText).toMatch(/bad\.tar: .*c\.tar: /)
    expect(await listServed(mirror)).toEqual(['one'])
    expect(mirror.logText).not.toContain('/d.tar')
    mirror.clearLog()
    await sidecar.write({ 'c.tar': two })
    await expect.poll(() => listImported(mirror)).toEqual(['c.tar'])
    expect(mirror.logLines.filter(({ file }) => file === sidecar.pathOf('bad.tar'))).toEqual([])
    await rm(sidecar.pathOf('bad.tar'))
    await expect.poll(() => mirror.metrics()).toContain('\nterramirror_seed_failed 0')
  })

  test("any other mirror's unsigned seed waits for SIGHUP, even if a watched file changes", async () => {
    const sidecar = await createSidecar({ 'a.tar': one })
    await using mirror = await spawnMirror(sidecar.options)
    await sidecar.write({ 'b.tar': two })
    for (const count of [1, 2, 3]) {
      await writeFile(join(sidecar.folder, 'origin-ca.pem'), '\n', { flag: 'a' })
      await expect.poll(() => mirror.logText.match(/reloaded the configuration/g)).toHaveLength(count)
    }
    expect(await listServed(mirror)).toEqual(['one'])
    mirror.child.kill('SIGHUP')
    await expect.poll(() => listServed(mirror)).toEqual(['one', 'two'])
  })

  test.runIf(findGitHttpBackend())('skips what is not served, warns once, and later imports only that', async () => {
    const including = (pattern: string) => ({ git: { [REGISTRY_HOST]: { include: [pattern] } } })
    const sidecar = await createSidecar({ 'a.tar': all }, { ...(await besideRunner()), ...including('other/*') })
    const warning = /^ok: .*\nwarning: skipping .*git\/acme\/net/
    expect(await sidecar.doctor()).toMatch(warning)
    await using mirror = await sidecar.start()
    expect(mirror.logText.match(/skipping items/g)).toHaveLength(1)
    await sidecar.reload(mirror)
    expect(mirror.logText).not.toMatch(/skipping items|a seed file/)
    expect(await sidecar.doctor()).toMatch(warning)
    await runAdminCommand(mirror, 'purge', `${REGISTRY_HOST}/acme/one`, '--yes')
    await mirror.restart()
    await mirror.reload({ ...sidecar.options.config, ...including('git/**') })
    await expect.poll(() => listImported(mirror)).toEqual(['a.tar'])
    expect(await listServed(mirror)).toEqual(['two'])
    expect(await testbed.clone(mirror, 'net')).toBe('# one')
    expect(await sidecar.doctor()).toMatch(/^ok: .* is imported.*$/)
  })

  test.each<[string, () => Buffer, string]>([
    ['nothing usable', () => one, `origins: [other.test, ${REGISTRY_HOST}]`],
    ['damage in a skipped item', () => damage(one), 'is damaged'],
  ])('%s stops every first start, as doctor reports', async (_name, file, message) => {
    const sidecar = await createSidecar(
      { 'a.tar': file() },
      { ...(await besideRunner()), origins: { 'other.test': {} } },
    )
    const options = { ...sidecar.options, origin: { hosts: [], address: '', caPem: testbed.origin.caPem } }
    await expect(startMirror(options)).rejects.toThrow(message)
    await expect(startMirror(options)).rejects.toThrow(message)
    expect(await sidecar.doctor()).toMatch(/^problem: /)
    await sidecar.write({ 'a.tar': one })
    await using mirror = await sidecar.start()
    expect(await listServed(mirror)).toEqual(['one'])
  })
})

describe('a seed that was already imported', () => {
  test('seed files are recognized by content, so renaming one does not restore a purged item', async () => {
    const sidecar = await createSidecar({ 'a.tar': one })
    await using mirror = await sidecar.start()
    expect(await runAdminCommand(mirror, 'purge', `${REGISTRY_HOST}/acme/one`, '--yes')).toMatchObject({ code: 0 })
    expect(await runAdminCommand(mirror, 'verify')).toMatchObject({ code: 0 })
    await rename(sidecar.pathOf('a.tar'), sidecar.pathOf('b.tar'))
    await mirror.restart()
    expect(await listServed(mirror)).toEqual([])
    mirror.clearLog()
    await mirror.restart()
    expect(mirror.logText).not.toContain('a seed file')
    expect(two.length).toBe(one.length)
    await sidecar.write({ 'b.tar': two })
    await mirror.restart()
    expect(await listServed(mirror)).toEqual(['two'])
  })

  test('an emptied data directory is seeded again, although the state directory was kept', async () => {
    await using mirror = await (await createSidecar({ 'a.tar': one }, { stateDir: './state' })).start()
    await mirror.stop()
    await rm(mirror.dataDir, { recursive: true })
    await mirror.start()
    expect(await listServed(mirror)).toEqual(['one'])
  })

  test('a later seed failure is reported while serving continues, and reloads import the fixed file once', async () => {
    const sidecar = await createSidecar({ 'a.tar': one })
    await using mirror = await sidecar.start()
    await rm(sidecar.pathOf(''), { recursive: true })
    await mirror.restart()
    expect(mirror.logText).toContain('could not import the seed')
    await sidecar.write({ 'b.tar': damage(two) })
    await sidecar.reload(mirror)
    expect(await listServed(mirror)).toEqual(['one'])
    expect(await mirror.metrics()).toContain('\nterramirror_seed_failed 1')
    await sidecar.write({ 'b.tar': two })
    expect(await sidecar.doctor()).toMatch(/^problem: the last import failed: .*acme\/two/)
    await mirror.reload(sidecar.options.config)
    await mirror.reload(sidecar.options.config)
    await expect.poll(() => mirror.logText.match(/the seed is imported/g)).toHaveLength(2)
    expect(listImported(mirror)).toEqual(['b.tar'])
    expect(await listServed(mirror)).toEqual(['one', 'two'])
    expect(await mirror.metrics()).toContain('\nterramirror_seed_failed 0')
  })
})
