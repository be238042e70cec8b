import { closeSync, openSync, writeSync } from 'node:fs'
import { text } from 'node:stream/consumers'
import { Launcher } from '../../../../src/server/upstream/git/launcher/launcher.ts'
import { childrenOf } from '../../../fixtures/processes.ts'
import { CONTEXT, ENDLESS, readPids, script } from './git-script.ts'

/**
 * `launcher-server.ts killed | no-files` simulates a server that hits this fault while it starts git. It prints its
 * observations as JSON.
 */

const launcher = new Launcher({ idleMs: 600_000, replyMs: 600_000 })

async function getKilled(): Promise<void> {
  const pids = await readPids((await launcher.start(ENDLESS, CONTEXT)).output)
  void launcher.start(ENDLESS, CONTEXT)
  // Block the event loop, so that the launcher waits in vain for this process to take a socket.
  while (childrenOf(pids.launcher).length < 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
  writeSync(1, JSON.stringify([...Object.values(pids), ...childrenOf(pids.launcher)]))
  process.kill(process.pid, 'SIGKILL')
}

async function runOutOfFiles(): Promise<void> {
  const earlier = await launcher.start(script('cat'), CONTEXT)
  const files: number[] = []
  try {
    for (;;) files.push(openSync('/dev/null', 'r'))
  } catch {
    const refused = await launcher.start(ENDLESS, CONTEXT).catch((error: Error) => error.message)
    // The last descriptor comes and goes, as in an overloaded server.
    closeSync(files.pop() ?? -1)
    const starts = Array.from({ length: 30 }, () => launcher.start(['version'], CONTEXT))
    await Promise.allSettled(starts.map(async (start) => text((await start).output)))
    for (const file of files) closeSync(file)
    earlier.write('whole')
    earlier.end()
    writeSync(1, JSON.stringify({ refused, earlier: await text(earlier.output) }))
  }
}

await (process.argv[2] === 'killed' ? getKilled() : runOutOfFiles())
