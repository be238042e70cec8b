import type { ChildProcess } from 'node:child_process'
import type { Socket } from 'node:net'
import { yieldToEventLoop } from '../concurrency/event-loop.ts'
import { getErrorMessage } from '../errors.ts'
import {
  formatWatchdogVerdict,
  type LimitedProcessReply,
  type LimitedProcessRequest,
  type TaskFiles,
  type TaskLimits,
  type TaskOutcome,
} from './messages.ts'
import { spawnLimitedProcess } from './spawn-limited.ts'

/** Characters. The cause of a crash comes first. */
const MAX_STDERR = 4_000
/** What V8 writes before it aborts for a full heap or an oversized object, but not if the machine has no memory. */
const HEAP_EXHAUSTED = /JavaScript heap out of memory|Fatal JavaScript/

export interface LimitedProcessOptions extends TaskLimits {
  /** A file that calls `serveLimitedTasks`. */
  readonly program: URL
  /** A task that takes longer by the clock fails, but its input is not blamed. */
  readonly replyMs: number
  /** A process without work is ended after this time, and the next task starts another one. */
  readonly idleMs: number
  /** Ends the process. */
  readonly shutdown: AbortSignal
}

interface RunningTask {
  readonly id: number
  readonly finish: (outcome: TaskOutcome) => void
}

/**
 * Runs tasks on untrusted files in a child process with limits on CPU time and memory. The child starts on first use,
 * and keeps this process alive only during a task. See docs/internals/adr/0028-a-process-reads-modules.md.
 */
export class LimitedProcess<Task> {
  readonly #options: LimitedProcessOptions
  #child: ChildProcess | undefined
  #running: RunningTask | undefined
  #idle: NodeJS.Timeout | undefined
  #count = 0

  constructor(options: LimitedProcessOptions) {
    this.#options = options
  }

  /** Undefined while there is no process. */
  get pid(): number | undefined {
    return this.#child?.pid
  }

  /**
   * Calls must not overlap.
   * @throws the reason of `shutdown`
   */
  async run(task: Task, files: TaskFiles): Promise<TaskOutcome> {
    const { replyMs, idleMs, shutdown } = this.#options
    shutdown.throwIfAborted()
    clearTimeout(this.#idle)
    const { promise, resolve } = Promise.withResolvers<TaskOutcome>()
    const id = ++this.#count
    this.#running = { id, finish: resolve }
    const timer = setTimeout(() => this.#fail('did not respond in time'), replyMs)
    this.#send(id, task, files).catch((error: unknown) => this.#fail('cannot be started', getErrorMessage(error)))
    const outcome = await promise
    clearTimeout(timer)
    this.#running = undefined
    shutdown.throwIfAborted()
    this.#idle = setTimeout(() => this.#kill(), idleMs).unref()
    return outcome
  }

  async #send(id: number, task: Task, files: TaskFiles): Promise<void> {
    this.#child ??= this.#start()
    const child = this.#child
    // Sending fails only if the process is gone, which its events report.
    const send = (request: LimitedProcessRequest<Task>) =>
      new Promise((sent) => (child.connected ? child.send(request, sent) : sent(undefined)))
    for (const [path, text] of files) {
      await send({ kind: 'file', path, text })
      await yieldToEventLoop()
    }
    await send({ kind: 'run', id, task })
  }

  #start(): ChildProcess {
    const child = spawnLimitedProcess(this.#options.program, this.#options)
    const isCurrent = (): boolean => child === this.#child
    let stderr = ''
    child.stderr?.on('data', (bytes) => {
      stderr = (stderr + String(bytes)).slice(0, MAX_STDERR)
    })
    child.on('message', (reply: LimitedProcessReply) => isCurrent() && this.#onReply(reply))
    child.on('error', (error) => isCurrent() && this.#fail('cannot be started', error.message))
    child.on('close', (code, signal) => isCurrent() && this.#onEnded(signal ?? `code ${code}`, stderr))
    for (const handle of [child, child.channel, child.stderr as Socket | null]) handle?.unref()
    this.#options.shutdown.addEventListener('abort', this.#onShutdown)
    return child
  }

  #onReply({ outcome, memoryMb }: LimitedProcessReply): void {
    // What this task left behind must not count against the next one.
    const isBloated = memoryMb > this.#options.memoryMb / 2
    if (isBloated || outcome.kind === 'failed') this.#kill()
    this.#running?.finish(outcome)
  }

  #onEnded(status: string, stderr: string): void {
    const limit = this.#running && findExceededLimit(this.#running.id, stderr)
    this.#kill()
    this.#running?.finish(
      limit ? { kind: 'exceeded', limit } : { kind: 'failed', reason: `has ended (${status})`, detail: stderr },
    )
  }

  readonly #onShutdown = (): void => this.#fail('was stopped')

  #fail(reason: string, detail?: string): void {
    this.#kill()
    this.#running?.finish({ kind: 'failed', reason, detail })
  }

  #kill(): void {
    this.#options.shutdown.removeEventListener('abort', this.#onShutdown)
    this.#child?.kill('SIGKILL')
    this.#child = undefined
  }
}

/** A verdict counts only for the task that it names, because the watchdog may act just after that task has ended. */
function findExceededLimit(id: number, stderr: string): 'cpu' | 'memory' | undefined {
  if (HEAP_EXHAUSTED.test(stderr)) return 'memory'
  return (['cpu', 'memory'] as const).find((limit) => stderr.includes(formatWatchdogVerdict(id, limit)))
}
