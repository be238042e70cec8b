import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process'
import type { Readable } from 'node:stream'
import { StringDecoder } from 'node:string_decoder'
import { setTimeout as sleep } from 'node:timers/promises'

/** How long a process has to exit after SIGTERM. */
const GRACE_PERIOD_MS = 15_000

/**
 * A child process that is killed on disposal, along with its descendants. It has its own process group, so Ctrl-C
 * reaches only the demo, which then shuts everything down in order.
 */
export class OwnedProcess implements AsyncDisposable {
  readonly child: ChildProcess
  /** Exit code, or the name of the signal that ended it; or why it could not start. Never rejects. */
  readonly ended: Promise<number | string>

  constructor(command: string, args: readonly string[], options: SpawnOptions) {
    this.child = spawn(command, args, { ...options, detached: true })
    this.ended = new Promise((resolve) => {
      this.child.once('error', (error) => resolve(error.message))
      this.child.once('close', (code, signal) => resolve(code ?? signal ?? 'an unknown end'))
    })
  }

  get pid(): number {
    return this.child.pid ?? 0
  }

  /** Calls `onLine` for every line of an output stream, including an unterminated last line. */
  readLines(stream: Readable | null, onLine: (line: string) => void): void {
    const decoder = new StringDecoder('utf8')
    let rest = ''
    stream?.on('data', (chunk: Buffer) => {
      const lines = (rest + decoder.write(chunk)).split('\n')
      rest = lines.pop() ?? ''
      lines.forEach(onLine)
    })
    stream?.on('end', () => rest !== '' && onLine(rest))
  }

  /** Sends SIGTERM, and SIGKILL after some seconds if its group still runs. Returns how it ended. */
  async end(): Promise<number | string> {
    this.#kill('SIGTERM')
    const timer = new AbortController()
    const late = sleep(GRACE_PERIOD_MS, undefined, { signal: timer.signal }).then(
      () => this.#kill('SIGKILL'),
      () => undefined,
    )
    const outcome = await this.ended
    timer.abort()
    await late
    // Kill any descendants that it left behind.
    this.#kill('SIGKILL')
    return outcome
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end()
  }

  #kill(signal: NodeJS.Signals): void {
    if (this.child.pid === undefined) return
    try {
      process.kill(-this.child.pid, signal)
    } catch {
      // The whole group is gone.
    }
  }
}

/**
 * Waits for `promise` unless the signal aborts first.
 * @throws the signal's reason
 */
export async function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  // Avoid an unhandled rejection after the caller has stopped waiting.
  promise.catch(() => undefined)
  signal.throwIfAborted()
  const aborted = Promise.withResolvers<never>()
  const onAbort = (): void => aborted.reject(signal.reason)
  signal.addEventListener('abort', onAbort, { once: true })
  try {
    return await Promise.race([promise, aborted.promise])
  } finally {
    signal.removeEventListener('abort', onAbort)
  }
}
