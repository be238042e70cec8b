import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import type { Socket } from 'node:net'
import { constants, getPriority, setPriority } from 'node:os'
import type { Readable } from 'node:stream'
import { ignoreSignal } from '../../../../base/runtime/service-signals.ts'
import { killProcessGroup } from './kill-group.ts'
import type { GitCwdAndEnv, GitLauncherEnvelope, GitLauncherEvent, GitLauncherRequest } from './messages.ts'

/**
 * The helper process that starts git for the server. `launcher.ts` is the server's side. Starting a program forks the
 * caller, which blocks a process as large as the server for 5 ms or more. When the server is gone, even after SIGKILL,
 * this process kills every git and exits.
 */

const MAX_STDERR = 16_384
/** How soon the end of the server is noticed. */
const WATCH_MS = 100
/** Added to the nice value of the server: git gets a tenth of a core that both want. */
const NICENESS = 10
/**
 * Node.js starts reading a program's output immediately, so the server would miss the beginning. Git therefore starts
 * only after a first line of input, which the server sends once it has the socket.
 */
const WAIT_THEN_EXEC = 'read -r _ && exec git "$@"'

const running = new Map<number, ChildProcessWithoutNullStreams>()

function handleRequest(request: GitLauncherEnvelope<GitLauncherRequest>): void {
  const git = running.get(request.id)
  // The server sends input only when it has the socket. From then on, it alone reads git's output.
  git?.stdout.destroy()
  if (request.kind === 'start') void launch(request.id, request.args, request)
  else if (request.kind === 'write') git?.stdin.write(request.bytes)
  else git?.stdin.end()
}

async function launch(id: number, args: readonly string[], { cwd, env }: GitCwdAndEnv): Promise<void> {
  try {
    // In a process group of its own, so that the programs that it starts can be killed with it.
    const git = spawn('/bin/sh', ['-c', WAIT_THEN_EXEC, 'sh', ...args], { cwd, env, detached: true })
    if (git.pid === undefined) throw (await once(git, 'error'))[0]
    running.set(id, git)
    // Writing to a process that has exited fails; its exit code tells why.
    git.stdin.on('error', () => undefined)
    report({ id, kind: 'output' }, git.stdout as Socket)
    report({ id, kind: 'started', pid: git.pid })
    git.once('exit', () => killProcessGroup(git.pid))
    const [[code, signal], stderr] = await Promise.all([once(git, 'exit'), readTail(git.stderr)])
    report({ id, kind: 'exited', code, signal, stderr })
  } catch (error) {
    // Node.js reports a missing directory as a missing program.
    const reason = existsSync(cwd) ? (error as Error).message : 'its directory was just removed, probably by a purge'
    report({ id, kind: 'failed', reason })
  } finally {
    running.delete(id)
  }
}

function report(message: GitLauncherEnvelope<GitLauncherEvent>, socket?: Socket): void {
  // Sending fails only if the server is gone, which ends this process. Without `keepOpen`, Node.js would resend a
  // socket that did not arrive, and crash if that succeeded.
  process.send?.(message, socket, { keepOpen: true }, () => undefined)
}

async function readTail(stderr: Readable): Promise<string> {
  let text = ''
  for await (const bytes of stderr) text = (text + String(bytes)).slice(-MAX_STDERR)
  return text
}

try {
  setPriority(Math.min(getPriority() + NICENESS, constants.priority.PRIORITY_LOW))
} catch {
  // A filter of system calls may forbid it. Git then competes with the server on equal terms.
}
// A signal for the whole service arrives here too. The command line takes care of SIGUSR1.
ignoreSignal('SIGHUP')
ignoreSignal('SIGUSR2')
process.on('message', handleRequest)
// The event `disconnect` never comes if the server dies while a socket is on its way to it.
setInterval(() => process.connected || process.exit(), WATCH_MS)
process.on('exit', () => {
  for (const git of running.values()) killProcessGroup(git.pid)
})
