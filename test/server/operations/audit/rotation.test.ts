import { execFile } from 'node:child_process'
import { existsSync, renameSync, rmSync } from 'node:fs'
import { type FileHandle, glob, mkdtemp, open, readFile, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { gunzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { silentLog } from '../../../../src/base/log.ts'
import { searchAuditLog } from '../../../../src/server/admin/audit-search.ts'
import { AuditLog } from '../../../../src/server/operations/audit/audit-log.ts'
import { openServerStateDirectory } from '../../../../src/server/store/disk/state-directory.ts'
import { readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { requires } from '../../../prerequisites.ts'
import { signInToConsole } from '../../ui/console-client.ts'
import { createMemoryAuditLog } from './memory-audit-log.ts'

const LOGROTATE = '/usr/sbin/logrotate'
const PIN = { who: 'admin.token', client: '127.0.0.1', action: 'pin', result: 'done' } as const
/** The last two modes deny access to the new file, unless the tests run as root. */
const MODES = [
  'create',
  'nocreate',
  'copytruncate',
  'renamecopy',
  'create, compress',
  'create, compress, delaycompress',
  'copytruncate, compress',
  'create, olddir old, createolddir',
  'create 0644',
  'create 0400',
  'create 0000',
]

const toEntry = (target: string) => ({ ...PIN, target, requestId: target })
const getAuditPath = (stateDir: string) => join(stateDir, 'journals/audit.ndjson')

async function openAuditLog(stateDir: string) {
  const state = await openServerStateDirectory({ stateDir, log: silentLog() })
  const parts = { journal: await state.journal('audit'), records: state.records, now: Date.now, log: silentLog() }
  const audit = await AuditLog.open({ onLine: undefined, ...parts, onFailure: () => undefined })
  return {
    record: (target: string) => audit.record([toEntry(target)]),
    async search() {
      const { items, coverage } = await searchAuditLog({ replica: undefined, audit }, { limit: 9 })
      return { targets: items.map(({ target }) => target), ...coverage }
    },
    [Symbol.asyncDispose]: () => state[Symbol.asyncDispose](),
  }
}

async function rotate(stateDir: string, mode: string): Promise<void> {
  const rule = join(stateDir, 'logrotate.conf')
  await writeFile(rule, [`"${getAuditPath(stateDir)}" {`, 'rotate 9', ...mode.split(', '), '}\n'].join('\n'))
  await promisify(execFile)(LOGROTATE, ['--force', '--state', join(stateDir, 'logrotate.status'), rule])
}

/** The sorted targets of the current file and all rotated files. Throws for a damaged line. */
async function readAllTargets(stateDir: string): Promise<string[]> {
  let text = ''
  for await (const name of glob('journals/**/audit.ndjson*', { cwd: stateDir })) {
    const bytes = await readFile(join(stateDir, name))
    text += name.endsWith('.gz') ? gunzipSync(bytes) : bytes
  }
  const lines = text.trimEnd().split('\n')
  return lines.map((line) => JSON.parse(line).target).sort()
}

describe.runIf(requires('logrotate', existsSync(LOGROTATE)))('logrotate', () => {
  const ROTATED = { mayHaveDropped: true, hasDamagedLines: false }
  let origin: TestOrigin
  beforeAll(async () => {
    origin = await startOrigin()
  })
  afterAll(() => origin[Symbol.asyncDispose]())

  test.each(MODES)('with %s loses no entry, and a search says that entries may be missing', async (mode) => {
    const stateDir = resolve(await mkdtemp('state-'))
    {
      await using audit = await openAuditLog(stateDir)
      await audit.record('a')
      expect(await audit.search()).toMatchObject({ targets: ['a'], mayHaveDropped: false })
      for (const target of ['b, which is longer', 'c']) {
        await rotate(stateDir, mode)
        expect(await audit.search()).toMatchObject({ targets: [], ...ROTATED })
        await audit.record(target)
        expect(await audit.search()).toMatchObject({ targets: [target], ...ROTATED })
      }
    }
    await using restarted = await openAuditLog(stateDir)
    expect(await restarted.search()).toMatchObject({ targets: ['c'], ...ROTATED })
    expect(await readAllTargets(stateDir)).toEqual(['a', 'b, which is longer', 'c'])
  })

  test.each(MODES)('with %s is noticed after the mirror was stopped', async (mode) => {
    const stateDir = resolve(await mkdtemp('state-'))
    {
      await using audit = await openAuditLog(stateDir)
      await audit.record('a')
    }
    await rotate(stateDir, mode)
    await using audit = await openAuditLog(stateDir)
    await audit.record('b')
    expect(await audit.search()).toMatchObject({ targets: ['b'], ...ROTATED })
    expect(await readAllTargets(stateDir)).toEqual(['a', 'b'])
  })

  test('with copy leaves the log complete', async () => {
    const stateDir = resolve(await mkdtemp('state-'))
    await using audit = await openAuditLog(stateDir)
    await audit.record('a')
    await rotate(stateDir, 'copy')
    await audit.record('b')
    expect(await audit.search()).toMatchObject({ targets: ['b', 'a'], mayHaveDropped: false })
  })

  test('makes the API, the command and the console warn, and ends earlier cursors', async () => {
    await using mirror = await startMirror({ origin })
    const change = (name: string) => requestAdmin(mirror, `/pins/${name}`, { method: 'DELETE' })
    for (const name of ['a', 'b']) await change(name)
    const { next } = (await requestAdmin(mirror, '/audit?limit=1')).json
    await rotate(join(mirror.dataDir, 'state'), 'create')
    expect((await runAdminCommand(mirror, 'audit')).stderr).toContain('is empty; entries may be missing')
    for (const name of ['c', 'd', 'e']) await change(name)
    expect((await requestAdmin(mirror, `/audit?limit=1&cursor=${next}`)).text).toContain('start again')
    expect((await requestAdmin(mirror, '/audit')).json.coverage).toMatchObject(ROTATED)
    const { open: openPage } = await signInToConsole(mirror, await readAdminToken(mirror))
    expect((await openPage('audit')).text).toContain('entries may be missing')
  })
})

test('an entry survives a rotation that renames and deletes the file just before the write', async () => {
  const stateDir = resolve(await mkdtemp('state-'))
  const path = getAuditPath(stateDir)
  await using audit = await openAuditLog(stateDir)
  await audit.record('a')
  await using probe = await open(path)
  const prototype: FileHandle = Object.getPrototypeOf(probe)
  const { write } = prototype
  using _write = vi.spyOn(prototype, 'write').mockImplementationOnce(function (this: FileHandle, ...args) {
    renameSync(path, `${path}.1`)
    rmSync(`${path}.1`)
    return write.apply(this, args)
  })
  await audit.record('b')
  expect(await readAllTargets(stateDir)).toEqual(['b'])
})

test('the lines of a rotated file do not count toward the size limit', async () => {
  const { journal, open: openAudit, read } = await createMemoryAuditLog()
  for (let line = 0; line < 24_999; line++) await journal.append({ line }, 'written')
  const audit = await openAudit()
  await journal.replace([])
  for (const target of ['a', 'b']) await audit.record([toEntry(target)])
  expect(await read()).toMatchObject([{ target: 'a' }, { target: 'b' }])
  expect(await audit.mayHaveDropped()).toBe(true)
})

test('a rotation is noticed after a restart, even if the disk was full at the first entry', async () => {
  const { journal, records, open: openAudit } = await createMemoryAuditLog()
  const audit = await openAudit()
  vi.spyOn(records, 'put').mockRejectedValueOnce(new MirrorError('STORAGE_FULL', 'full', { operation: 'write' }))
  await audit.record([toEntry('a')])
  await journal.replace([])
  await audit.record([toEntry('b')])
  expect(await (await openAudit()).mayHaveDropped()).toBe(true)
})
