import { spawn } from 'node:child_process'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { Launcher } from '../../../../src/server/upstream/git/launcher/launcher.ts'
import { isRunning } from '../../../fixtures/processes.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { CONTEXT, ENDLESS, readPids } from './git-script.ts'

const LIMITS = { idleMs: 1_000, replyMs: 100_000 }

afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllEnvs()
})

/** A launcher with a git that runs. Its limits pass only when a test advances the time. */
async function setUp() {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  const launcher = new Launcher(LIMITS)
  const git = await launcher.start(ENDLESS, CONTEXT)
  return { launcher, git, pids: await readPids(git.output) }
}

async function expectToWork(launcher: Launcher): Promise<void> {
  const git = await launcher.start(['version'], CONTEXT)
  expect([await text(git.output), (await git.exit).code]).toEqual([expect.stringMatching(/^git version/), 0])
}

async function expectToEnd(pids: Record<string, number>): Promise<void> {
  vi.useRealTimers()
  await expect.poll(() => Object.values(pids).filter(isRunning)).toEqual([])
}

/** What `launcher-server.ts` prints. */
async function runServer<Seen>(fault: 'killed' | 'no-files'): Promise<Seen> {
  const command = [process.execPath, fileURLToPath(new URL('./launcher-server.ts', import.meta.url)), fault]
  const { stdout } = spawn('sh', ['-c', 'ulimit -n 128 && exec "$@"', 'sh', ...command], {
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  return JSON.parse(await text(stdout))
}

describe.runIf(hasPrograms('git'))('the launcher', () => {
  test('ends with all gits if the server is killed while a socket is on its way', async () => {
    const pids = await runServer<number[]>('killed')
    await expect.poll(() => pids.filter(isRunning)).toEqual([])
  })

  test('fails only the git for which the server has no free file descriptor', async () => {
    expect(await runServer('no-files')).toEqual({
      refused: expect.stringContaining('too many files are open'),
      earlier: 'whole',
    })
  })

  test('stays while a git runs, exits when it is idle, and is started again', async () => {
    const { launcher, git, pids } = await setUp()
    await expectToWork(launcher)
    vi.advanceTimersByTime(2 * LIMITS.replyMs)
    git.kill()
    expect(await git.exit).toMatchObject({ signal: 'SIGKILL' })
    vi.advanceTimersByTime(LIMITS.idleMs)
    await expectToEnd(pids)
    await expectToWork(launcher)
  })

  test('leaves no git behind if it is killed, and is replaced', async () => {
    const { launcher, git, pids } = await setUp()
    process.kill(pids.launcher, 'SIGKILL')
    await expect(git.exit).rejects.toThrow('has ended (SIGKILL)')
    await expectToEnd(pids)
    await expectToWork(launcher)
  })

  test.each(['start', 'kill'])('is replaced if it hangs at a %s', async (request) => {
    const { launcher, git, pids } = await setUp()
    process.kill(pids.launcher, 'SIGSTOP')
    if (request === 'kill') git.kill()
    const waiting = request === 'kill' ? git.exit : launcher.start(['version'], CONTEXT)
    vi.advanceTimersByTime(LIMITS.replyMs)
    await expect(waiting).rejects.toThrow('does not respond')
    await expectToEnd(pids)
    await expectToWork(launcher)
  })

  test('fails only the git that it cannot start', async () => {
    const { launcher, git } = await setUp()
    await expect(launcher.start(['\0'], CONTEXT)).rejects.toMatchObject({ code: 'GIT_UNAVAILABLE' })
    git.kill()
    expect(await git.exit).toMatchObject({ signal: 'SIGKILL' })
    vi.advanceTimersByTime(LIMITS.idleMs)
  })

  test('does not load the agents of the server', async () => {
    vi.stubEnv('NODE_OPTIONS', '--require=/nonexistent')
    await expectToWork(new Launcher(LIMITS))
  })
})
