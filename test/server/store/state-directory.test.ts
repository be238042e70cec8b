import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { appendFile, chmod, mkdir, open, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { pino } from 'pino'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { openServerStateDirectory } from '../../../src/server/store/disk/state-directory.ts'
import { TempFile } from '../../../src/server/store/disk/temp-file.ts'
import type { InstanceStateStore } from '../../../src/server/store/state-store.ts'
import { plantForeignFiles } from '../../fixtures/foreign-files.ts'
import { createTempDirectory } from './temp-directory.ts'

let temp: Awaited<ReturnType<typeof createTempDirectory>>
let stateDir: string

beforeEach(async () => {
  temp = await createTempDirectory()
  stateDir = join(temp.path, 'deep', 'state')
})
afterEach(() => temp[Symbol.asyncDispose]())

const openIt = (log = silentLog()): Promise<InstanceStateStore & AsyncDisposable> =>
  openServerStateDirectory({ stateDir, log })
const file = (name: string): string => join(stateDir, 'journals', `${name}.ndjson`)
const modeOf = async (path: string): Promise<number> => (await stat(path)).mode & 0o777

test('state files and directories are owner-only, even after a copy with looser permissions', async () => {
  await mkdir(join(stateDir, 'records'), { recursive: true, mode: 0o755 })
  await chmod(join(stateDir, 'records'), 0o755)
  {
    await using state = await openIt()
    await state.records.put(['a', 'b'], 1)
    await using journal = await state.journal('j')
    await journal.append(1)
  }
  for (const directory of ['tmp', 'records', 'records/a', 'journals']) {
    expect(await modeOf(join(stateDir, directory)), directory).toBe(0o700)
  }
  for (const path of ['records/a/b.json', 'journals/j.ndjson']) expect(await modeOf(join(stateDir, path))).toBe(0o600)
  {
    await using state = await openIt()
    await using journal = await state.journal('j')
    await journal.replace([2])
  }
  expect(await modeOf(file('j'))).toBe(0o600)
})

test('a new state directory is private, and reopening it clears tmp but leaves other files alone', async () => {
  await (await openIt())[Symbol.asyncDispose]()
  expect(await modeOf(stateDir)).toBe(0o700)
  await mkdir(join(stateDir, 'tls'), { mode: 0o711 })
  await writeFile(join(stateDir, 'tls', 'ca.pem'), 'pem', { mode: 0o644 })
  await writeFile(join(stateDir, 'tmp', randomUUID()), 'x')
  await using _again = await openIt()
  expect(await readdir(join(stateDir, 'tmp'))).toEqual([])
  expect(await modeOf(join(stateDir, 'tls'))).toBe(0o711)
  expect(await modeOf(join(stateDir, 'tls', 'ca.pem'))).toBe(0o644)
})

test.each(['lock', 'reserve'])("a new state directory keeps another program's %s", async (name) => {
  const foreign = await plantForeignFiles(stateDir, [name, 'journals/diary.txt'])
  for (let start = 0; start < 2; start++) {
    await using _state = await openIt()
    await expect(openIt()).rejects.toThrow('Only one process may write')
  }
  expect(await foreign.findHarmed()).toEqual([])
})

test.each([
  ['node_modules\n', 1],
  ['Admin-Token\nlink-key\n*.asc\n*.pem\n', 1],
  ['*\n', 0],
])("an operator's .gitignore with %j stays as it is, with %i warnings", async (text, warnings) => {
  await mkdir(stateDir, { recursive: true })
  await writeFile(join(stateDir, '.gitignore'), text)
  const lines: string[] = []
  await using _state = await openIt(pino({ level: 'warn' }, { write: (line: string) => lines.push(line) }))
  expect(await readFile(join(stateDir, '.gitignore'), 'utf8')).toBe(text)
  expect(lines.filter((line) => line.includes('does not name'))).toHaveLength(warnings)
})

test('a state directory opens with a warning if its .gitignore cannot be written', async () => {
  const lines: string[] = []
  const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
  using _failing = vi.spyOn(TempFile.prototype, 'write').mockRejectedValue(full)
  await using _state = await openIt(pino({ level: 'warn' }, { write: (line: string) => lines.push(line) }))
  expect(lines.join()).toContain('do not commit the keys and tokens')
  expect(await readdir(stateDir)).not.toContain('.gitignore')
})

test('a state directory cannot be opened again until it is released', async () => {
  {
    await using _state = await openIt()
    await expect(openIt()).rejects.toMatchObject({ code: 'CONFIGURATION', fields: { key: 'stateDir' } })
    await expect(openIt()).rejects.toThrow(/Only one process may write to a state directory.*choose another stateDir/)
  }
  await (await openIt())[Symbol.asyncDispose]()
})

test('a journal drops an incomplete last line, and starts the next entry on a new line', async () => {
  await using state = await openIt()
  {
    await using journal = await state.journal('j')
    await journal.append({ whole: 1 })
  }
  await appendFile(file('j'), `{"torn":"${'x'.repeat(100)}`)
  await using journal = await state.journal('j')
  expect(await Array.fromAsync(journal.read())).toEqual([{ whole: 1 }])
  await journal.append({ whole: 2 })
  expect(await readFile(file('j'), 'utf8')).toBe('{"whole":1}\n{"whole":2}\n')
})

test('reading a journal skips damaged lines and logs them once', async () => {
  const lines: string[] = []
  await using state = await openIt(pino({ level: 'warn' }, { write: (line: string) => lines.push(line) }))
  await mkdir(join(stateDir, 'journals'), { recursive: true })
  await writeFile(file('j'), `1\n\0\0\0\0\n{"a"\n"\xff\n2\n`)
  await using journal = await state.journal('j')
  expect(await Array.fromAsync(journal.read())).toEqual([1, 2])
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([{ level: 50, lines: 3, path: file('j') }])
})

test('concurrent journal appends share one fsync, and lose no entries', async () => {
  await using state = await openIt()
  await using journal = await state.journal('j')
  await journal.append('first')
  const probe = await open(file('j'), 'r')
  const prototype = Object.getPrototypeOf(probe)
  await probe.close()
  const original = prototype.datasync
  let syncs = 0
  prototype.datasync = function (this: unknown) {
    syncs += 1
    return original.call(this)
  }
  try {
    await Promise.all(Array.from({ length: 1_000 }, (_, index) => journal.append(index)))
    expect(syncs).toBe(1)
    await journal.append('written', 'written')
    expect(syncs).toBe(1)
  } finally {
    prototype.datasync = original
  }
  expect(await Array.fromAsync(journal.read())).toHaveLength(1_002)
})

test('an open journal cannot be deleted, because its users would lose entries', async () => {
  await using state = await openIt()
  await using journal = await state.journal('j')
  await journal.append(1)
  await expect(state.deleteJournal('j')).rejects.toThrow('open')
  expect(await Array.fromAsync(journal.read())).toEqual([1])
})

test('an unwritable state directory causes a one-line error with the path and a remedy', async () => {
  await writeFile(join(temp.path, 'deep'), 'a file where a folder should be')
  await expect(openIt()).rejects.toMatchObject({
    code: 'CONFIGURATION',
    fields: { key: 'stateDir' },
    message: expect.stringMatching(
      `^Cannot write state directory ${stateDir} as uid \\d+, .*/deep has mode .*: ENOTDIR. Move the file .*another stateDir.$`,
    ),
  })
})

test('after kill -9, the journal has every acknowledged entry, in order', async () => {
  const script = fileURLToPath(new URL('journal-child.ts', import.meta.url))
  let before = 0
  for (const killAfter of [1, 20, 57, 200]) {
    const child = spawn(process.execPath, [script, stateDir], { stdio: ['ignore', 'pipe', 'inherit'] })
    const ended = once(child, 'exit')
    let last = -1
    for await (const line of createInterface({ input: child.stdout })) {
      last = Number(line)
      if (last >= before + killAfter) child.kill('SIGKILL')
    }
    await ended
    await using state = await openIt()
    await using journal = await state.journal('j')
    const found = (await Array.fromAsync(journal.read())) as { n: number }[]
    expect(found.map(({ n }) => n)).toEqual(Array.from({ length: found.length }, (_, n) => n))
    expect(found.length).toBeGreaterThan(last)
    before = found.length
  }
})
