import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempDisposable, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { LimitedProcess, type LimitedProcessOptions } from '../../../src/base/limited-process/limited-process.ts'
import type { TestTask } from './task-program.ts'

const PROGRAM = new URL('./task-program.ts', import.meta.url)
const SOURCE = new URL('../../../src/base/limited-process/limited-process.ts', import.meta.url)
const LIMITS = { cpuMs: 20_000, memoryMb: 320, replyMs: 60_000, idleMs: 60_000 }
const WAIT = { timeout: 20_000 }
const DONE = { kind: 'done', value: [] }

function create(options: Partial<LimitedProcessOptions> = {}) {
  const stopping = new AbortController()
  onTestFinished(() => stopping.abort())
  const limited = new LimitedProcess<TestTask>({ ...LIMITS, program: PROGRAM, shutdown: stopping.signal, ...options })
  const run = (task: TestTask, files = {}) => limited.run(task, new Map(Object.entries(files)))
  return { limited, stopping, run }
}

/** An orphan stays a zombie in a container without an init process. */
async function expectEnd(pid: number | undefined): Promise<void> {
  expect(pid).toBeGreaterThan(0)
  const readState = () => readFile(`/proc/${pid}/stat`, 'utf8').catch(() => ') Z')
  await expect.poll(readState, WAIT).toContain(') Z')
}

async function waitForHang(started: string): Promise<number> {
  await expect.poll(() => readFile(started, 'utf8').catch(() => ''), WAIT).not.toBe('')
  return Number(await readFile(started, 'utf8'))
}

/** Runs one task in a new parent process that allows core dumps. */
function startParent(task: TestTask, started = '') {
  const script = `import { LimitedProcess } from '${SOURCE}'
    const options = { ...${JSON.stringify(LIMITS)}, program: new URL('${PROGRAM}'), shutdown: new AbortController().signal }
    const limited = new LimitedProcess(options)
    const { value } = await limited.run('${task}', new Map([['started', '${started}']]))
    console.log(JSON.stringify({ ...value, pid: limited.pid }))`
  const node = [process.execPath, '--input-type=module', '--stack-trace-limit=7', '-e', script]
  const env = { TERRAMIRROR_ADMIN_TOKEN: 'secret', NODE_OPTIONS: '--max-old-space-size=999' }
  const parent = spawn('/bin/sh', ['-c', 'ulimit -c "$(ulimit -Hc)"; exec "$@"', 'sh', ...node], { env })
  onTestFinished(() => void parent.kill('SIGKILL'))
  return parent
}

describe.runIf(process.platform === 'linux')('a process with limits', { timeout: 60_000 }, () => {
  test('starts on first use, and is reused until a task leaves much memory behind', async () => {
    const { limited, run } = create()
    expect(limited.pid).toBeUndefined()
    const files = { a: 'text', b: undefined }
    expect(await run('echo', files)).toEqual({ kind: 'done', value: Object.entries(files) })
    const { pid } = limited
    expect([await run('echo'), limited.pid]).toEqual([DONE, pid])
    expect(await run('keepMemory')).toMatchObject({ kind: 'done' })
    await expectEnd(pid)
  })

  test.each([
    ['spin', 'cpu', { cpuMs: 100 }],
    ['fillHeap', 'memory', {}],
    ['fillBuffers', 'memory', {}],
    ['giveUp', 'memory', {}],
    ['recurse', 'size', {}],
  ] as const)('blames the task %s for the limit %s, and runs the next one', async (task, limit, options) => {
    const { run } = create(options)
    expect(await run(task)).toEqual({ kind: 'exceeded', limit })
    expect(await run('echo')).toEqual(DONE)
  })

  test('blames a task for which V8 aborts before the watchdog acts', async () => {
    const { run } = create()
    await run('outrunWatchdog')
    expect(await run('fillHeap')).toEqual({ kind: 'exceeded', limit: 'memory' })
  })

  test("does not blame a task for the watchdog's verdict on the previous one", async () => {
    const { run } = create()
    await run('delayWatchdog')
    expect(await run('fillBuffers')).toMatchObject({ kind: 'failed' })
  })

  test('does not count time in which it does not run, and ends when it is idle', async () => {
    const { limited, run } = create({ cpuMs: 300, idleMs: 1 })
    expect(await run('sleep')).toMatchObject({ kind: 'done' })
    await expectEnd(limited.pid)
  })

  test.each(['SIGKILL', 'SIGABRT'])('does not blame a task if it gets %s from outside', async (signal) => {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'limited-'))
    const started = join(directory.path, 'started')
    const { run } = create()
    const outcome = run('hang', { started })
    process.kill(await waitForHang(started), signal)
    expect(await outcome).toMatchObject({ kind: 'failed', reason: `has ended (${signal})` })
    expect(await run('echo')).toEqual(DONE)
  })

  test.each([
    ['its program is missing', 'echo', { program: new URL('./missing.ts', import.meta.url) }, 'has ended (code 1)'],
    ['it is too slow by the clock', 'sleep', { replyMs: 1 }, 'did not respond in time'],
    ['its program has a bug', 'throw', {}, 'had an internal error'],
  ] as const)('does not blame a task if %s', async (_, task, options, reason) => {
    const { limited, run } = create(options)
    expect(await run(task)).toMatchObject({ kind: 'failed', reason })
    expect(limited.pid).toBeUndefined()
  })

  test('does not blame a task if Node.js cannot be started', async () => {
    const execPath = vi.spyOn(process, 'execPath', 'get').mockReturnValue('\0')
    const outcome = create().run('echo')
    execPath.mockRestore()
    expect(await outcome).toMatchObject({ kind: 'failed', reason: 'cannot be started' })
  })

  test('ends at shutdown, even during a task', async () => {
    const { limited, stopping, run } = create()
    const outcome = run('spin')
    const { pid } = limited
    stopping.abort(new Error('stopping'))
    await expect(outcome).rejects.toThrow('stopping')
    await expect(run('echo')).rejects.toThrow('stopping')
    await expectEnd(pid)
  })

  test('gets no secrets or options, cannot dump core, and neither keeps its parent alive nor outlives it', async () => {
    const parent = startParent('inspect')
    const [output] = await Promise.all([parent.stdout.toArray(), once(parent, 'exit')])
    const { env, flags, limits, pid } = JSON.parse(output.join(''))
    expect(JSON.stringify([env, flags])).not.toMatch(/secret|999|stack-trace-limit/)
    expect(limits).toMatch(/Max core file size +0 /)
    await expectEnd(pid)
  })

  test("is no more likely than its parent to be killed for memory, which would end the parent's whole unit", async () => {
    const { limited, run } = create()
    await run('echo')
    const readScore = (pid: unknown) => readFile(`/proc/${pid}/oom_score_adj`, 'utf8')
    expect(await readScore(limited.pid)).toBe(await readScore('self'))
  })

  test('ends during a task if its parent is killed', async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'limited-'))
    const started = join(directory.path, 'started')
    const parent = startParent('hang', started)
    const pid = await waitForHang(started)
    parent.kill('SIGKILL')
    await expectEnd(pid)
  })
})
