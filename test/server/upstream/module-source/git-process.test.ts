import { readFile, writeFile } from 'node:fs/promises'
import { getPriority } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import { runGit } from '../../../../src/server/upstream/git/git-command.ts'
import { startGitProcess } from '../../../../src/server/upstream/git/git-process.ts'
import { isProcessRunning } from '../../../fixtures/processes.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { createTempDirectory } from '../../store/temp-directory.ts'
import { gitArgsForShellScript, HANGING_GIT_ARGS, NO_REPOSITORY_GIT_CONTEXT, readGitProcessIds } from './git-script.ts'

const OPTIONS = { ...NO_REPOSITORY_GIT_CONTEXT, signal: new AbortController().signal }

describe.runIf(hasPrograms('git'))('a git subprocess', () => {
  test('loses no input or output when many git processes start concurrently', async () => {
    const inputs = Array.from({ length: 40 }, (_, index) => `line ${index}\n`.repeat(index * 1_000 + 1))
    const outputs = await Promise.all(inputs.map((input) => runGit(['stripspace'], { ...OPTIONS, input })))
    expect(outputs.map((output, index) => String(output) === inputs[index])).not.toContain(false)
  })

  test("loses no early output while the server's event loop is blocked", async () => {
    await runGit(['version'], OPTIONS)
    const running = runGit(['version'], OPTIONS)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200)
    expect(String(await running)).toMatch(/^git version /)
  })

  test('keeps its output readable after git has exited', async () => {
    await using git = await startGitProcess(gitArgsForShellScript('echo out; echo err >&2; exit 3'), OPTIONS)
    expect(await git.exit).toMatchObject({ code: 3, stderr: 'err\n' })
    expect(await text(git.output)).toBe('out\n')
  })

  test('receives its arguments without shell expansion', async () => {
    const value = ' $(echo x) `id` $HOME * "\' \\\n; '
    expect(String(await runGit(['-c', `a.b=${value}`, 'config', 'a.b'], OPTIONS))).toBe(`${value}\n`)
  })

  test("inherits neither the server's environment variables nor the launcher's IPC channel", async () => {
    const seen = String(await runGit(gitArgsForShellScript('env; test -e /proc/$$/fd/3 || echo no channel'), OPTIONS))
    expect(seen).not.toMatch(/^(?:NODE_|VITEST|HOME=)/m)
    expect(seen).toContain('no channel\n')
  })

  test('runs at a lower CPU priority than the server', async () => {
    expect(Number(await runGit(gitArgsForShellScript('nice'), OPTIONS))).toBe(Math.min(getPriority() + 10, 19))
  })

  test('is killed with its child processes when the abort signal fires', async () => {
    const controller = new AbortController()
    await using git = await startGitProcess(HANGING_GIT_ARGS, {
      ...NO_REPOSITORY_GIT_CONTEXT,
      signal: controller.signal,
    })
    const pids = await readGitProcessIds(git.output)
    controller.abort(new Error('stop'))
    await expect(git.output.next()).rejects.toThrow('stop')
    await expect(git.exit).rejects.toThrow('stop')
    await expect.poll(() => [pids.git, pids.child].filter(isProcessRunning)).toEqual([])
  })

  test('is aborted by a signal that fires while git is starting', async () => {
    const controller = new AbortController()
    const running = runGit(HANGING_GIT_ARGS, { ...NO_REPOSITORY_GIT_CONTEXT, signal: controller.signal })
    controller.abort(new Error('stop'))
    await expect(running).rejects.toThrow('stop')
  })

  test('leaves no hanging version check behind once its last caller has given up', async () => {
    await using directory = await createTempDirectory()
    const pidFile = join(directory.path, 'pid')
    await writeFile(join(directory.path, 'git'), `#!/bin/sh\necho $$ > ${pidFile}\nexec sleep 600\n`, { mode: 0o755 })
    const env = { PATH: `${directory.path}:${OPTIONS.env.PATH}` }
    const callers = [new AbortController(), new AbortController()].map((controller) => ({
      controller,
      running: runGit(['status'], { ...OPTIONS, env, signal: controller.signal }),
    }))
    await expect.poll(() => readFile(pidFile, 'utf8')).toMatch(/\n/)
    const pid = Number(await readFile(pidFile, 'utf8'))
    for (const [index, { controller, running }] of callers.entries()) {
      expect(isProcessRunning(pid)).toBe(true)
      controller.abort(new Error(`stop ${index}`))
      await expect(running).rejects.toThrow(`stop ${index}`)
    }
    // The check has a time limit of its own, which is 30 seconds.
    await expect.poll(() => isProcessRunning(pid), { timeout: 15_000 }).toBe(false)
  })

  test('is no longer running once it has been disposed of', async () => {
    const git = await startGitProcess(HANGING_GIT_ARGS, OPTIONS)
    const pids = await readGitProcessIds(git.output)
    await git[Symbol.asyncDispose]()
    expect(isProcessRunning(pids.git)).toBe(false)
  })

  test('leaves no child process behind when git exits', async () => {
    const pid = Number(await runGit(gitArgsForShellScript('sleep 600 & echo $!'), OPTIONS))
    await expect.poll(() => isProcessRunning(pid)).toBe(false)
  })

  test('fails with GIT_UNAVAILABLE, not a repository error, if the system kills git', async () => {
    await expect(runGit(gitArgsForShellScript('kill -9 $PPID'), OPTIONS)).rejects.toMatchObject({
      code: 'GIT_UNAVAILABLE',
      message: expect.stringContaining('it was killed (SIGKILL)'),
    })
  })

  test('fails with GIT_UNAVAILABLE, not "git is not installed", if its working directory is missing', async () => {
    await expect(runGit(['version'], { ...OPTIONS, cwd: '/nonexistent' })).rejects.toMatchObject({
      code: 'GIT_UNAVAILABLE',
    })
  })
})
