import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { mkdtemp, open, readFile, rename, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { findPrograms } from '../../../clients.ts'
import { MIRROR_PROCESS_ENV } from '../../../fixtures/mirror-fixture.ts'
import { requires } from '../../../prerequisites.ts'
import { PROGRAM_ENTRY_POINT } from '../../../programs.ts'

const SETTINGS = { mode: 'sealed', listen: { host: '127.0.0.1', port: 0, tls: 'off' }, admin: 'off', dataDir: 'data' }
const OLD_NODE = findPrograms('node').findLast((program) => program.includes('/clients/nodejs/'))
const NODES = [
  ['its own Node.js', process.execPath],
  ...(requires('Node.js 20', OLD_NODE !== undefined) ? [['Node.js 20, which starts the bundled one', OLD_NODE]] : []),
] as [string, string][]

/** Runs in a process group of its own. Any debugger would take a free port. */
function start(node: string, args: readonly string[], flags: readonly string[] = []) {
  const env = MIRROR_PROCESS_ENV
  const anyPort = '--import=data:text/javascript,process.debugPort=0'
  const child = spawn(node, [anyPort, ...flags, PROGRAM_ENTRY_POINT, ...args], { env, detached: true })
  const { pid = Number.NaN } = child
  const closed = once(child, 'close')
  const started = { pid, closed, output: '' }
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (started.output += text))
  onTestFinished(async () => {
    if (child.exitCode === null && child.signalCode === null) process.kill(-pid, 'SIGKILL')
    await closed
  })
  return started
}

/** Starts a command whose configuration file is a pipe, and resolves while the command waits for its content. */
async function startUntilConfigIsRead(node: string, args: readonly string[], flags?: readonly string[]) {
  const file = resolve(await mkdtemp('mirror-'), 'config.yaml')
  execFileSync('mkfifo', [file])
  const started = start(node, [...args, '--config', file], flags)
  const pipe = await open(file, 'w')
  onTestFinished(() => pipe.close())
  async function resume(settings: object = SETTINGS): Promise<void> {
    await pipe.writeFile(JSON.stringify(settings))
    await pipe.close()
  }
  return { started, file, resume }
}

function countListeningSockets(pid: number): number {
  const own = readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`))
  const rows = readFileSync('/proc/net/tcp', 'utf8').split('\n')
  const sockets = rows.map((row) => row.trim().split(/\s+/))
  return sockets.filter((columns) => columns[3] === '0A' && own.includes(`socket:[${columns[9]}]`)).length
}

describe.each(NODES)('with %s', (_, node) => {
  test.each([[['serve']], [[]]])(
    'a mirror started with %j applies a change announced during its start',
    async (args) => {
      const { started, file, resume } = await startUntilConfigIsRead(node, args)
      await writeFile(`${file}.new`, JSON.stringify({ ...SETTINGS, log: { level: 'debug' } }))
      await rename(`${file}.new`, file)
      for (const signal of ['SIGHUP', 'SIGUSR1', 'SIGUSR2']) process.kill(-started.pid, signal)
      await resume()
      await expect.poll(() => started.output, { timeout: 30_000 }).toContain('"changed":["log.level"]')
      for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGTERM']) process.kill(started.pid, signal)
      expect(await started.closed).toEqual([0, null])
      expect(started.output).not.toMatch(/debugger|inspector/i)
    },
  )

  test.each(['config', 'healthcheck'])('%s continues without a debugger after SIGUSR1', async (command) => {
    const { started, resume } = await startUntilConfigIsRead(node, [command])
    process.kill(-started.pid, 'SIGUSR1')
    await resume({ mode: 'unknown' })
    expect(await started.closed).toEqual([1, null])
    expect(started.output).not.toMatch(/debugger|inspector/i)
  })

  test.each(['SIGHUP', 'SIGUSR2'])('%s ends a command that is not a server', async (signal) => {
    const { started } = await startUntilConfigIsRead(node, ['config'])
    process.kill(started.pid, signal)
    expect(await started.closed).toEqual([null, signal])
  })
})

test('a debugger that SIGUSR1 opened before the program began is closed', async () => {
  const early = resolve('early-signal.mjs')
  const script = `import { url } from 'node:inspector'
process.kill(process.pid, 'SIGUSR1')
while (url() === undefined) await new Promise((resolve) => setTimeout(resolve, 5))`
  await writeFile(early, script)
  const { started } = await startUntilConfigIsRead(process.execPath, ['serve'], ['--import', early])
  await expect.poll(() => started.output).toContain('Debugger listening')
  // For one signal, Node.js may open the debugger again after it was closed.
  await expect.poll(() => countListeningSockets(started.pid)).toBe(0)
})

test('a debugger that the operator asked for stays open', async () => {
  const { started } = await startUntilConfigIsRead(process.execPath, ['serve'], ['--inspect=127.0.0.1:0'])
  expect(countListeningSockets(started.pid)).toBe(1)
})

test('the systemd unit restarts a mirror that SIGHUP ended before the program began', async () => {
  const unit = await readFile(join(import.meta.dirname, '../../../../deploy/systemd/terramirror.service'), 'utf8')
  expect(unit).toMatch(/^RestartForceExitStatus=SIGHUP$/m)
})
