import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { accessSync, constants, readFileSync, statSync } from 'node:fs'
import { delimiter, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { isatty } from 'node:tty'
import { listInheritedStdio, spawnPreservingEnv } from '../../base/runtime/inheritance.ts'
import { SignalProbe } from './signal-probe.ts'
import { resolveWindowsCommand } from './windows-command.ts'

/** The signals that callers send and that end a process by default. */
const SIGNALS: readonly NodeJS.Signals[] =
  process.platform === 'win32'
    ? ['SIGINT', 'SIGBREAK', 'SIGHUP']
    : ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2', 'SIGALRM']

/** How a command ended: with an exit code, or by a signal. */
export type CommandExitStatus = number | NodeJS.Signals

/**
 * Runs commands with the descriptors of this process. While it is open, only SIGKILL ends this process, which also
 * kills the command. Every other signal is passed on unless the probe shows that the command got it too, because after
 * a second one, Terraform exits without saving its state.
 */
export class ExecChildProcessRunner implements Disposable {
  readonly #interrupted = new AbortController()
  readonly #ignoresHangup = wasHangupIgnored()
  #child: ChildProcess | undefined
  #signalProbe: SignalProbe | undefined
  #handled = Promise.resolve()

  constructor() {
    for (const signal of SIGNALS) process.on(signal, this.#onSignal)
  }

  /** Fires at the first signal. */
  get interrupted(): AbortSignal {
    return this.#interrupted.signal
  }

  /**
   * Resolves when the command has ended. After a signal, it is not started at all. With `onLine`, that function gets
   * its standard output, and it has no standard input or error.
   * @throws the system error if it cannot be started
   */
  async run(
    argv: readonly string[],
    env: NodeJS.ProcessEnv,
    onLine?: (line: string) => void,
  ): Promise<CommandExitStatus> {
    if (this.interrupted.aborted) return this.interrupted.reason as NodeJS.Signals
    const [program = '', ...args] = this.#ignoresHangup ? ['nohup', ...argv] : argv
    const windows = process.platform === 'win32' ? resolveWindowsCommand(argv, env) : undefined
    const { file, args: rest, ...quoting } = windows ?? { file: program, args }
    const stdio = onLine ? (['ignore', 'pipe', 'ignore'] as const) : listInheritedStdio()
    const child = spawnPreservingEnv(file, rest, { ...quoting, env, stdio })
    if (onLine && child.stdout) createInterface(child.stdout).on('line', onLine)
    this.#child = child
    using probe = process.platform === 'win32' || child.pid === undefined ? undefined : new SignalProbe(child.pid)
    this.#signalProbe = probe
    try {
      const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals]
      return code ?? signal
    } finally {
      child.stdout?.destroy()
      this.#child = undefined
      this.#signalProbe = undefined
    }
  }

  [Symbol.dispose](): void {
    for (const signal of SIGNALS) process.off(signal, this.#onSignal)
  }

  readonly #onSignal = (signal: NodeJS.Signals): void => {
    if (signal !== 'SIGHUP' || !this.#ignoresHangup) this.#interrupted.abort(signal)
    // On Windows, the console sends Ctrl-C to all its processes, and there are no other signals.
    if (process.platform === 'win32') return
    this.#handled = this.#handled.then(async () => {
      if (await this.#signalProbe?.hasReachedGroup(signal)) this.#signalOwnGroup(signal)
      else this.#child?.kill(signal)
    })
  }

  /** A command such as `timeout` moves to its own process group. Without `exec`, that group would get the signal. */
  #signalOwnGroup(signal: NodeJS.Signals): void {
    try {
      if (this.#child?.pid !== undefined) process.kill(-this.#child.pid, signal)
    } catch {
      // There is no such group, so the command got the signal with ours.
    }
  }
}

/**
 * Whether this process was started under `nohup`. Node.js forgets that before any of our code runs, but Linux shows two
 * traces: a parent that ignores SIGHUP, or the write-only standard input with which `nohup` replaces a terminal.
 */
function wasHangupIgnored(): boolean {
  const matches = (file: string, pattern: RegExp): boolean => {
    try {
      return pattern.test(readFileSync(file, 'latin1'))
    } catch {
      return false
    }
  }
  const hasTrace =
    matches(`/proc/${process.ppid}/status`, /^SigIgn:\s+\w*[13579bdf]$/m) ||
    matches('/proc/self/fdinfo/0', /^flags:\s+\d*1$/m)
  // Our own call of `nohup` would redirect a terminal.
  return hasTrace && ![0, 1, 2].some((fd) => isatty(fd)) && findOnPath('nohup') !== undefined
}

/** The file that a shell would run for this name or path. */
export function findOnPath(name: string, searchPath = process.env.PATH ?? ''): string | undefined {
  const file = process.platform === 'win32' && !name.endsWith('.exe') ? `${name}.exe` : name
  const directories = /[\\/]/.test(name) ? ['.'] : searchPath.split(delimiter)
  return directories
    .map((directory) => resolve(directory, file))
    .find((path) => {
      try {
        accessSync(path, constants.X_OK)
        return statSync(path).isFile()
      } catch {
        return false
      }
    })
}
