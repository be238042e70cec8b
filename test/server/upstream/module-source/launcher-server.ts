import { closeSync, openSync, writeSync } from 'node:fs'
import { text } from 'node:stream/consumers'
import { GitProcessLauncher } from '../../../../src/server/upstream/git/launcher/launcher.ts'
import { listChildPids } from '../../../fixtures/processes.ts'
import { gitArgsForShellScript, HANGING_GIT_ARGS, NO_REPOSITORY_GIT_CONTEXT, readGitProcessIds } from './git-script.ts'

/**
 * `launcher-server.ts killed | no-files` simulates a server that hits this fault while it starts git. It prints its
 * observations as JSON.
 */

const launcher = new GitProcessLauncher({ idleMs: 600_000, replyMs: 600_000 })

async function getKilled(): Promise<void> {
  const pids = await readGitProcessIds((await launcher.start(HANGING_GIT_ARGS, NO_REPOSITORY_GIT_CONTEXT)).output)
  void launcher.start(HANGING_GIT_ARGS, NO_REPOSITORY_GIT_CONTEXT)
  // Block the event loop, so that the launcher waits in vain for this process to take a socket.
  while (listChildPids(pids.launcher).length < 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
  writeSync(1, JSON.stringify([...Object.values(pids), ...listChildPids(pids.launcher)]))
  process.kill(process.pid, 'SIGKILL')
}

async function runOutOfFiles(): Promise<void> {
  const earlier = await launcher.start(gitArgsForShellScript('cat'), NO_REPOSITORY_GIT_CONTEXT)
  const files: number[] = []
  try {
    for (;;) files.push(openSync('/dev/null', 'r'))
  } catch {
    const refused = await launcher
      .start(HANGING_GIT_ARGS, NO_REPOSITORY_GIT_CONTEXT)
      .catch((error: Error) => error.message)
    // The last descriptor comes and goes, as in an overloaded server.
    closeSync(files.pop() ?? -1)
    const starts = Array.from({ length: 30 }, () => launcher.start(['version'], NO_REPOSITORY_GIT_CONTEXT))
    await Promise.allSettled(starts.map(async (start) => text((await start).output)))
    for (const file of files) closeSync(file)
    earlier.write('whole')
    earlier.end()
    writeSync(1, JSON.stringify({ refused, earlier: await text(earlier.output) }))
  }
}

await (process.argv[2] === 'killed' ? getKilled() : runOutOfFiles())
