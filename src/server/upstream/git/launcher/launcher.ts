import { type ChildProcess, fork } from 'node:child_process'
import type { Socket } from 'node:net'
import { fileURLToPath } from 'node:url'
import { MirrorError } from '../../../../base/errors.ts'
import { NO_DEBUGGER_FLAG } from '../../../../base/runtime/service-signals.ts'
import { killProcessGroup } from './kill-group.ts'
import type {
  GitCwdAndEnv,
  GitExitStatus,
  GitLauncherEnvelope,
  GitLauncherEvent,
  GitLauncherRequest,
} from './messages.ts'

const PROGRAM = new URL(import.meta.url.endsWith('.ts') ? './git-launcher.ts' : './git-launcher.js', import.meta.url)

export interface GitLauncherTimeouts {
  /** A launcher without work exits after this time, and the next git starts another one. */
  readonly idleMs: number
  /** A launcher is replaced if it takes longer to report that a git has started, or that a killed one has ended. */
  readonly replyMs: number
}

/** A git that the launcher has started. */
export interface LaunchedGitProcess {
  /** Its standard output. The caller destroys it. */
  readonly output: Socket
  /** @throws MirrorError `GIT_UNAVAILABLE` if the launcher was lost. Git is killed then. */
  readonly exit: Promise<GitExitStatus>
  /** Writes to its standard input. */
  write(bytes: Uint8Array | string): void
  /** Closes its standard input. */
  end(): void
  /** Kills it and the processes that it started. Does nothing after the exit. */
  kill(): void
}

interface Run {
  readonly started: PromiseWithResolvers<Socket>
  readonly exited: PromiseWithResolvers<GitExitStatus>
  output?: Socket | undefined
  pid?: number
  /** Runs while a report is due. */
  timer?: NodeJS.Timeout
}

/** The server's side of the program `git-launcher.ts`. It keeps this process alive only while a git runs. */
export class GitProcessLauncher {
  readonly #timeouts: GitLauncherTimeouts
  readonly #runs = new Map<number, Run>()
  #child: ChildProcess | undefined
  #idle: NodeJS.Timeout | undefined
  #count = 0

  constructor(timeouts: GitLauncherTimeouts) {
    this.#timeouts = timeouts
  }

  /**
   * Starts git, and first the launcher if there is none.
   * @throws MirrorError `GIT_UNAVAILABLE`
   */
  async start(args: readonly string[], { cwd, env }: GitCwdAndEnv): Promise<LaunchedGitProcess> {
    this.#child ??= this.#open()
    this.#child.ref()
    clearTimeout(this.#idle)
    const id = ++this.#count
    const run: Run = { started: Promise.withResolvers(), exited: Promise.withResolvers() }
    run.exited.promise.catch(() => undefined)
    this.#runs.set(id, run)
    this.#send({ id, kind: 'start', args, cwd, env })
    this.#expectReport(run)
    const output = await run.started.promise
    const write = (bytes: Uint8Array | string): void => this.#send({ id, kind: 'write', bytes })
    // Git waits for this line.
    write('\n')
    const end = (): void => this.#send({ id, kind: 'end' })
    return { output, exit: run.exited.promise, write, end, kill: () => this.#kill(id) }
  }

  #open(): ChildProcess {
    const child = forkLauncher()
    child.channel?.unref()
    child.on('message', (report: GitLauncherEnvelope<GitLauncherEvent>, socket) =>
      this.#onReport(report, socket as Socket),
    )
    child.on('error', (error) => child === this.#child && this.#abandon(`cannot be started (${error.message})`))
    child.on(
      'exit',
      (code, signal) => child === this.#child && this.#abandon(`has ended (${signal ?? `code ${code}`})`),
    )
    return child
  }

  #send(request: GitLauncherEnvelope<GitLauncherRequest>): void {
    // Sending fails only if the launcher is gone, which its events report.
    if (this.#runs.has(request.id) && this.#child?.connected) this.#child.send(request, () => undefined)
  }

  #kill(id: number): void {
    const run = this.#runs.get(id)
    if (run === undefined) return
    killProcessGroup(run.pid)
    this.#expectReport(run)
  }

  #expectReport(run: Run): void {
    clearTimeout(run.timer)
    run.timer = setTimeout(() => this.#abandon('does not respond'), this.#timeouts.replyMs)
  }

  #onReport(report: GitLauncherEnvelope<GitLauncherEvent>, socket: Socket | undefined): void {
    const run = this.#runs.get(report.id)
    if (run === undefined) socket?.destroy()
    else if (report.kind === 'output') run.output = socket
    else if (report.kind === 'started') this.#onStarted(report.id, run, report.pid)
    else if (report.kind === 'failed') this.#fail(report.id, report.reason)
    else {
      run.exited.resolve(report)
      this.#forget(report.id)
    }
  }

  #onStarted(id: number, run: Run, pid: number): void {
    clearTimeout(run.timer)
    run.pid = pid
    if (run.output === undefined) this.#fail(id, 'too many files are open')
    else run.started.resolve(run.output)
  }

  /** Kills the launcher and all of its gits. The next git starts another one. */
  #abandon(reason: string): void {
    this.#child?.kill('SIGKILL')
    this.#child = undefined
    for (const id of this.#runs.keys()) this.#fail(id, `the process that starts it ${reason}`)
  }

  /** Kills a git process, and rejects its pending promises. */
  #fail(id: number, reason: string): void {
    const run = this.#runs.get(id)
    if (run === undefined) return
    const error = cannotRunGitError(reason)
    // No one has the socket before git has started.
    if (run.pid === undefined) run.output?.destroy()
    killProcessGroup(run.pid)
    run.started.reject(error)
    run.exited.reject(error)
    this.#forget(id)
  }

  #forget(id: number): void {
    clearTimeout(this.#runs.get(id)?.timer)
    this.#runs.delete(id)
    if (this.#runs.size > 0) return
    this.#child?.unref()
    this.#idle = setTimeout(() => {
      if (this.#child?.connected) this.#child.disconnect()
      this.#child = undefined
    }, this.#timeouts.idleMs).unref()
  }
}

/** For a fault of this machine, which says nothing about a repository. */
export function cannotRunGitError(reason: string, cause?: unknown): MirrorError<'GIT_UNAVAILABLE'> {
  const advice =
    'Try again. If the error persists, check that the mirror may execute git and has enough memory, processes and open files, and restart it'
  return new MirrorError('GIT_UNAVAILABLE', `this mirror could not run git: ${reason}. ${advice}`, { reason }, cause)
}

function forkLauncher(): ChildProcess {
  try {
    return fork(fileURLToPath(PROGRAM), {
      // Debuggers and agents are meant for the server.
      env: { ...process.env, NODE_OPTIONS: '' },
      execArgv: ['--max-semi-space-size=1', '--no-warnings', NO_DEBUGGER_FLAG],
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      serialization: 'advanced',
      // Ctrl-C must not reach it: the server finishes running responses before it stops.
      detached: true,
    })
  } catch (error) {
    throw cannotRunGitError(`the process that starts it cannot be started (${(error as Error).message})`, error)
  }
}
