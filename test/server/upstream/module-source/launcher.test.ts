import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { GitProcessLauncher } from '../../../../src/server/upstream/git/launcher/launcher.ts'
import { isProcessRunning } from '../../../fixtures/processes.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { HANGING_GIT_ARGS, NO_REPOSITORY_GIT_CONTEXT, readGitProcessIds } from './git-script.ts'

const LIMITS = { idleMs: 1_000, replyMs: 100_000 }

afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllEnvs()
})

/** A launcher with a running git. Its timeouts expire only when a test advances the time. */
async function setUp() {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  const launcher = new GitProcessLauncher(LIMITS)
  const git = await launcher.start(HANGING_GIT_ARGS, NO_REPOSITORY_GIT_CONTEXT)
  return { launcher, git, pids: await readGitProcessIds(git.output) }
}

async function expectToWork(launcher: GitProcessLauncher): Promise<void> {
  const git = await launcher.start(['version'], NO_REPOSITORY_GIT_CONTEXT)
  expect([await text(git.output), (await git.exit).code]).toEqual([expect.stringMatching(/^git version/), 0])
}

async function expectToEnd(pids: Record<string, number>): Promise<void> {
  vi.useRealTimers()
  await expect.poll(() => Object.values(pids).filter(isProcessRunning)).toEqual([])
}

/** What `launcher-server.ts` prints. */
async function runServer<Seen>(fault: 'killed' | 'no-files'): Promise<Seen> {
  const command = [process.execPath, fileURLToPath(new URL('./launcher-server.ts', import.meta.url)), fault]
  const { stdout } = spawn('sh', ['-c', 'ulimit -n 128 && exec "$@"', 'sh', ...command], {
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  return JSON.parse(await text(stdout))
}

describe.runIf(hasPrograms('git'))('the git launcher process', () => {
  test('exits with all its git processes if the server is killed while a socket is being passed', async () => {
    const pids = await runServer<number[]>('killed')
    await expect.poll(() => pids.filter(isProcessRunning)).toEqual([])
  })

  test('fails only the new git process if the server runs out of file descriptors', async () => {
    expect(await runServer('no-files')).toEqual({
      refused: expect.stringContaining('too many files are open'),
      earlier: 'whole',
    })
  })

  test('says so if the repository was removed before git could start in it', async () => {
    const context = { ...NO_REPOSITORY_GIT_CONTEXT, cwd: '/nonexistent/net.git' }
    await expect(new GitProcessLauncher(LIMITS).start(['version'], context)).rejects.toThrow('was just removed')
  })

  test('stays alive while git runs, exits when idle, and restarts on demand', async () => {
    const { launcher, git, pids } = await setUp()
    await expectToWork(launcher)
    vi.advanceTimersByTime(2 * LIMITS.replyMs)
    git.kill()
    expect(await git.exit).toMatchObject({ signal: 'SIGKILL' })
    vi.advanceTimersByTime(LIMITS.idleMs)
    await expectToEnd(pids)
    await expectToWork(launcher)
  })

  test('survives the signals of log rotation, and starts without a debugger', async () => {
    const { launcher, git, pids } = await setUp()
    expect(readFileSync(`/proc/${pids.launcher}/cmdline`, 'utf8')).toContain('--disable-sigusr1')
    for (const signal of ['SIGHUP', 'SIGUSR1', 'SIGUSR2']) process.kill(pids.launcher, signal)
    await expectToWork(launcher)
    git.kill()
    expect(await git.exit).toMatchObject({ signal: 'SIGKILL' })
  })

  test('leaves no git process behind if it is killed, and is replaced', async () => {
    const { launcher, git, pids } = await setUp()
    process.kill(pids.launcher, 'SIGKILL')
    await expect(git.exit).rejects.toThrow('has ended (SIGKILL)')
    await expectToEnd(pids)
    await expectToWork(launcher)
  })

  test.each(['start', 'kill'])('is replaced if it does not respond when told to %s git', async (request) => {
    const { launcher, git, pids } = await setUp()
    process.kill(pids.launcher, 'SIGSTOP')
    if (request === 'kill') git.kill()
    const waiting = request === 'kill' ? git.exit : launcher.start(['version'], NO_REPOSITORY_GIT_CONTEXT)
    vi.advanceTimersByTime(LIMITS.replyMs)
    await expect(waiting).rejects.toThrow('does not respond')
    await expectToEnd(pids)
    await expectToWork(launcher)
  })

  test('keeps other git processes running if one cannot be started', async () => {
    const { launcher, git } = await setUp()
    await expect(launcher.start(['\0'], NO_REPOSITORY_GIT_CONTEXT)).rejects.toMatchObject({ code: 'GIT_UNAVAILABLE' })
    git.kill()
    expect(await git.exit).toMatchObject({ signal: 'SIGKILL' })
    vi.advanceTimersByTime(LIMITS.idleMs)
  })

  test("does not inherit the server's NODE_OPTIONS", async () => {
    vi.stubEnv('NODE_OPTIONS', '--require=/nonexistent')
    await expectToWork(new GitProcessLauncher(LIMITS))
  })
})
