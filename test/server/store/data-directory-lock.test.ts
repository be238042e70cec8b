import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { DataDirectoryLock } from '../../../src/base/files/data-directory-lock.ts'
import * as lockHolder from '../../../src/base/files/lock-holder.ts'
import { createDirectoryLockHolder, type LockHolder } from '../../../src/base/files/lock-holder.ts'
import { INCOMPLETE_LOCK_TIMEOUT_MS } from '../../../src/base/files/take-lock.ts'
import { runsCommonTests } from '../../repetitions.ts'
import { spawnDataDirectoryProcess } from './child-process.ts'
import { createTempDirectory } from './temp-directory.ts'

let temp: Awaited<ReturnType<typeof createTempDirectory>>
let file: string
let lines: { level: number; msg: string }[]

beforeEach(async () => {
  temp = await createTempDirectory()
  file = join(temp.path, 'lock')
  lines = []
})
afterEach(() => temp[Symbol.asyncDispose]())

interface AcquireOptions {
  readonly onLost?: () => void
  readonly heartbeatMs?: number
  readonly waitSignal?: AbortSignal
}

function acquire(options: AcquireOptions = {}): Promise<DataDirectoryLock> {
  const log = pino({ level: 'trace' }, { write: (line: string) => lines.push(JSON.parse(line)) })
  return DataDirectoryLock.acquire({ directory: temp.path, key: 'dataDir', log, ...options })
}

/** Writes a lock as another process would have. */
async function writeLock(holder: Partial<LockHolder>, ageMs = 0): Promise<void> {
  await writeFile(file, JSON.stringify({ ...(await createDirectoryLockHolder('theirs', temp.path)), ...holder }))
  await setAge(file, ageMs)
}

async function setAge(path: string, ageMs: number): Promise<void> {
  const at = new Date(Date.now() - ageMs)
  await utimes(path, at, at)
}

async function pidThatIsGone(): Promise<number> {
  const child = spawn(process.execPath, ['-e', ''])
  await once(child, 'exit')
  return child.pid ?? 0
}

const inUseError = expect.objectContaining({ code: 'CONFIGURATION', fields: { key: 'dataDir', isInUse: true } })

test("a second process cannot get the lock, and is shown the holder's PID, host, start time and lock file", async () => {
  await using child = await spawnDataDirectoryProcess(temp.path, 'hold')
  expect(child.firstLine).toBe('open')
  await using second = await spawnDataDirectoryProcess(temp.path, 'hold')
  expect(second.firstLine).toMatch(/^CONFIGURATION /)
  for (const word of [`process ${child.process.pid}`, `on ${hostname()}`, 'since 20', file]) {
    expect(second.firstLine).toContain(word)
  }
})

test('after kill -9, the next process takes over the directory lock immediately', async () => {
  const child = await spawnDataDirectoryProcess(temp.path, 'hold')
  expect(child.firstLine).toBe('open')
  await child[Symbol.asyncDispose]()
  expect(await readdir(temp.path)).toContain('lock')
  await using next = await spawnDataDirectoryProcess(temp.path, 'hold')
  expect(next.firstLine).toBe('open')
})

test('a process cannot lock the same directory twice', async () => {
  await using _lock = await acquire()
  await expect(acquire()).rejects.toEqual(inUseError)
})

test('releasing a lock deletes its file, and it can be acquired again immediately', async () => {
  for (let round = 0; round < 3; round += 1) {
    await using _lock = await acquire()
    expect(JSON.parse(await readFile(file, 'utf8'))).toMatchObject({ pid: process.pid, hostname: hostname() })
  }
  expect(await readdir(temp.path)).toEqual([])
  expect(lines).toEqual([])
})

test('a lock is stale if its PID was reused by another process', async () => {
  await writeLock({ pid: process.ppid, processStart: '1' })
  await using _lock = await acquire()
  expect(lines).toEqual([expect.objectContaining({ level: 40 })])
})

test('a lock with our own PID from before a container restart is stale', async () => {
  await writeLock({ processStart: '1' })
  await using _lock = await acquire()
})

test('the lock of an exited process can be taken over, but the lock of a running process cannot', async () => {
  await writeLock({ pid: await pidThatIsGone() })
  {
    await using _lock = await acquire()
  }
  const child = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)'])
  const { processStart: _ours, ...holder } = await createDirectoryLockHolder('theirs', temp.path)
  await writeFile(file, JSON.stringify({ ...holder, pid: child.pid }))
  await expect(acquire()).rejects.toEqual(inUseError)
  child.kill('SIGKILL')
})

test("another machine's lock expires 45 seconds after its last heartbeat", async () => {
  for (const elsewhere of [{ hostname: 'other.example' }, { bootId: 'of another boot' }]) {
    await writeLock(elsewhere, 40_000)
    await expect(acquire()).rejects.toEqual(inUseError)
    await writeLock(elsewhere, 50_000)
    await using _lock = await acquire()
  }
})

const UNREACHABLE_HOLDERS: [string, Partial<LockHolder>][] = [
  ['another container', { hostname: 'other' }],
  ['an earlier boot', { bootId: 'earlier' }],
  ['a directory that was copied', { folder: '1:1' }],
]

describe.each(UNREACHABLE_HOLDERS)('a start that waits for the lock of %s', (name, holder) => {
  async function acquireWhile(happen: (stop: AbortController) => unknown, ageMs = 2000): Promise<void> {
    await writeLock(holder, ageMs)
    const stop = new AbortController()
    const waiting = expect.poll(() => lines[0]?.msg).toMatch(/waiting up to \d+ seconds/)
    const [lock] = await Promise.all([acquire({ waitSignal: stop.signal }), waiting.then(() => happen(stop))])
    await lock[Symbol.asyncDispose]()
  }

  test('gets it when it expires', () => expect(acquireWhile(() => utimes(file, 0, 0))).resolves.toBeUndefined())

  // Once it waits, a start treats all holders alike.
  const names = UNREACHABLE_HOLDERS.map(([each]) => each)
  if (!runsCommonTests(name, names)) return

  test('gets it when it is released', () => expect(acquireWhile(() => rm(file))).resolves.toBeUndefined())

  test('gets it after 45 seconds without a heartbeat, even if the clock was set back', async () => {
    using clock = vi.spyOn(performance, 'now')
    const skipAhead = () => clock.mockReturnValue(performance.now() + 100_000)
    await expect(acquireWhile(skipAhead, -3_600_000)).resolves.toBeUndefined()
  })

  test('fails at the first heartbeat', async () => {
    await expect(acquireWhile(() => utimes(file, new Date(), new Date()))).rejects.toThrow('Stop that process')
  })

  test('fails if another process takes it first', async () => {
    await expect(acquireWhile(() => writeLock({ hostname: 'third' }))).rejects.toEqual(inUseError)
  })
})

test('a start does not wait for a holder that runs on this machine', async () => {
  await writeLock({})
  await expect(acquire({ waitSignal: new AbortController().signal })).rejects.toEqual(inUseError)
  expect(lines).toEqual([])
})

test('a truncated or empty lock file does not block the directory', async () => {
  await writeFile(file, '{"pid": 1')
  await utimes(file, new Date(0), new Date(0))
  {
    await using _lock = await acquire()
  }
  await writeFile(file, '')
  await setAge(file, INCOMPLETE_LOCK_TIMEOUT_MS - 100)
  await using _lock = await acquire()
})

test.each([2, 8, 40])('exactly one of %i concurrent attempts takes over a stale lock', async (starters) => {
  for (let round = 0; round < 5; round += 1) {
    await writeLock({ pid: await pidThatIsGone() })
    // Attempts that are a few steps apart are the riskiest: one acts on a lock that another has replaced.
    const start = async (_: unknown, index: number): Promise<DataDirectoryLock> => {
      for (let step = 0; step < index * round; step += 4) await stat(temp.path)
      return await acquire()
    }
    const results = await Promise.allSettled(Array.from({ length: starters }, start))
    const owners = results.filter((result) => result.status === 'fulfilled')
    expect(owners).toHaveLength(1)
    for (const result of results) if (result.status === 'rejected') expect(result.reason).toEqual(inUseError)
    await owners[0]?.value[Symbol.asyncDispose]()
    expect(await readdir(temp.path)).toEqual([])
  }
})

test('a process killed while taking over a lock does not block the directory', async () => {
  await writeLock({ pid: await pidThatIsGone() })
  await writeFile(`${file}.takeover`, '')
  // It counts as abandoned after five seconds.
  await setAge(`${file}.takeover`, 4_900)
  await using _lock = await acquire()
  expect(await readdir(temp.path)).toEqual(['lock'])
})

test('exactly one of three concurrent processes takes over a stale lock', async () => {
  await writeLock({ pid: await pidThatIsGone() })
  const children = await Promise.all([1, 2, 3].map(() => spawnDataDirectoryProcess(temp.path, 'hold')))
  try {
    expect(children.filter((child) => child.firstLine === 'open')).toHaveLength(1)
  } finally {
    for (const child of children) await child[Symbol.asyncDispose]()
  }
})

test("the heartbeat updates the lock file's mtime", async () => {
  await using _lock = await acquire({ heartbeatMs: 20 })
  await utimes(file, new Date(0), new Date(0))
  await expect.poll(async () => (await stat(file)).mtimeMs).toBeGreaterThan(Date.now() - 60_000)
})

test('a process that loses the lock is notified once, logs it, and leaves the new lock alone', async () => {
  const onLost = vi.fn()
  const lock = await acquire({ heartbeatMs: 20, onLost })
  await writeLock({ hostname: 'other.example' })
  await expect.poll(() => onLost).toHaveBeenCalled()
  await lock[Symbol.asyncDispose]()
  expect(onLost).toHaveBeenCalledTimes(1)
  expect(lines).toEqual([expect.objectContaining({ level: 60 })])
  expect(await readFile(file, 'utf8')).toContain('other.example')
})

test('releasing a lock leaves the lock of a process that has taken over since the last heartbeat', async () => {
  const lock = await acquire()
  await writeLock({ hostname: 'other.example' })
  await lock[Symbol.asyncDispose]()
  expect(await readFile(file, 'utf8')).toContain('other.example')
})

test('a stale lock is not deleted if another process takes it over first', async () => {
  await writeLock({ processStart: '1' })
  using isAlive = vi.spyOn(lockHolder, 'isLockHolderAlive')
  isAlive.mockImplementationOnce(async () => {
    await writeLock({ hostname: 'other.example' })
    return false
  })
  await expect(acquire()).rejects.toEqual(inUseError)
  expect(await readFile(file, 'utf8')).toContain('other.example')
})

test('the heartbeat recreates a deleted lock file', async () => {
  const onLost = vi.fn()
  await using _lock = await acquire({ heartbeatMs: 20, onLost })
  await rm(file)
  await expect.poll(() => readdir(temp.path)).toEqual(['lock'])
  await expect(acquire()).rejects.toEqual(inUseError)
  expect(onLost).not.toHaveBeenCalled()
})

test('a lock file in a copied directory expires 45 seconds after its last heartbeat', async () => {
  await using child = await spawnDataDirectoryProcess(temp.path, 'hold')
  expect(child.firstLine).toBe('open')
  await using copy = await createTempDirectory()
  const lock = join(copy.path, 'lock')
  const acquireCopy = (): Promise<DataDirectoryLock> =>
    DataDirectoryLock.acquire({ directory: copy.path, key: 'dataDir', log: pino({ level: 'silent' }) })
  for (const [ageMs, taken] of [
    [5_000, false],
    [60_000, true],
  ] as const) {
    await writeFile(lock, await readFile(file))
    await setAge(lock, ageMs)
    if (!taken) await expect(acquireCopy()).rejects.toThrow('is a copy')
    else await (await acquireCopy())[Symbol.asyncDispose]()
  }
  await using second = await spawnDataDirectoryProcess(temp.path, 'hold')
  expect(second.firstLine).toMatch(/^CONFIGURATION /)
})
