import type { IOType } from 'node:child_process'
import type { EventEmitter } from 'node:events'
import { createRequire } from 'node:module'
import { constants } from 'node:os'
import type { Writable } from 'node:stream'
import { listInheritedStdio, spawnPreservingEnv } from './inheritance.ts'

const FORWARDED_SIGNALS: readonly NodeJS.Signals[] = [
  'SIGINT',
  'SIGTERM',
  'SIGHUP',
  'SIGQUIT',
  'SIGUSR1',
  'SIGUSR2',
  'SIGALRM',
]
/** How long the child waits for its own copy of a reported signal. systemd signals one process after the other. */
const COPY_WAIT_MS = 100
/** A signal that the child received more than this long before the launcher's report is a separate signal. */
const REPORT_DELAY_MS = 1_000
/** With these flags and variables, a mirror uses less memory and is no slower. */
export const SERVER_NODE_FLAGS = ['--max-semi-space-size=2']
export const SERVER_NODE_ENVIRONMENT = { MALLOC_ARENA_MAX: '2' }

/**
 * Runs the program again with the Node.js that npm installs with it, for machines whose Node.js is too old. This
 * process becomes a launcher, and exits the way the child does. The child has the same arguments, descriptors, terminal
 * and process group. `variables` are added unless they are set. Returns false if there is no bundled Node.js.
 */
export function restartWithBundledNode(variables: NodeJS.ProcessEnv = {}): boolean {
  const node = findBundledNode()
  if (node === undefined) return false
  const [, file = '', ...args] = process.argv
  const stdio: IOType[] = [...listInheritedStdio(), 'ignore']
  // An IPC channel as Node.js sets it up: a socket that carries lines of JSON. It takes the lowest free number, because
  // after a gap Node.js no longer marks descriptors close-on-exec, and the command of `exec` would get it.
  const fd = stdio.indexOf('ignore')
  const env = { ...variables, ...process.env, NODE_CHANNEL_FD: String(fd) }
  const child = spawnPreservingEnv(node, [...SERVER_NODE_FLAGS, file, ...args], { env, stdio: stdio.with(fd, 'pipe') })
  const channel = (child.stdio[fd] as Writable).on('error', () => undefined)
  // Only the child can tell whether it got the signal too. Sending fails only if the child has ended.
  for (const signal of FORWARDED_SIGNALS) process.on(signal, () => channel.write(`"${signal}"\n`))
  child.on('error', (error) => {
    process.stderr.write(`terramirror: cannot start ${node}: ${error.message}\n`)
    process.exitCode = 1
  })
  child.on('exit', (code, signal) => {
    if (signal === null) process.exit(code ?? 1)
    // For signals that do not end Node.js, such as SIGPIPE.
    process.exitCode = 128 + constants.signals[signal]
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
  return true
}

/**
 * The child's side of `restartWithBundledNode`. A signal arrives once, whether it was sent to the launcher or to the
 * whole process group. If the launcher is killed, this process gets SIGTERM.
 */
export function receiveNodeLauncherSignals(): void {
  const events: EventEmitter = process
  const emit = events.emit.bind(events)
  /** Signals that this process got itself, and that the launcher has not reported yet. */
  let received: { readonly signal: string; readonly at: number }[] = []
  // A listener would disable the default action of the signal.
  events.emit = (event: string, ...args: unknown[]) => {
    if (FORWARDED_SIGNALS.some((signal) => signal === event)) received.push({ signal: event, at: performance.now() })
    return emit(event, ...args)
  }
  const raise = (signal: NodeJS.Signals, reportedAt: number): void => {
    received = received.filter(({ at }) => at > reportedAt - REPORT_DELAY_MS)
    const copy = received.findIndex((each) => each.signal === signal)
    if (copy >= 0) received.splice(copy, 1)
    else if (!emit(signal, signal)) process.kill(process.pid, signal)
  }
  process.on('message', (message) => {
    const signal = FORWARDED_SIGNALS.find((name) => name === message)
    if (signal !== undefined) setTimeout(raise, COPY_WAIT_MS, signal, performance.now())
  })
  process.once('disconnect', () => process.kill(process.pid, 'SIGTERM'))
  // Otherwise the channel would keep a finished command alive.
  process.channel?.unref()
}

/** The path of the Node.js that npm installs with the program. Undefined if there is none. */
export function findBundledNode(): string | undefined {
  try {
    return createRequire(import.meta.url).resolve(`node-linux-${process.arch}/bin/node`)
  } catch {
    return undefined
  }
}
