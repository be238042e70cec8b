import { fileURLToPath } from 'node:url'
import type { OriginReadyMessage, PublishedItem } from './origin-process.ts'
import { OwnedProcess, unlessAborted } from './owned-process.ts'

/** Controls the origin registry's process. All data here comes from that process. */
export class DemoOrigin implements AsyncDisposable {
  readonly facts: OriginReadyMessage
  readonly #process: OwnedProcess
  readonly #signal: AbortSignal

  private constructor(process: OwnedProcess, facts: OriginReadyMessage, signal: AbortSignal) {
    this.#process = process
    this.facts = facts
    this.#signal = signal
  }

  /** @throws Error if the process cannot start, or the signal's reason if it aborts */
  static async start(env: NodeJS.ProcessEnv, signal: AbortSignal): Promise<DemoOrigin> {
    await using stack = new AsyncDisposableStack()
    const program = fileURLToPath(new URL('origin-process.ts', import.meta.url))
    const child = stack.use(
      new OwnedProcess(process.execPath, [program], { env, stdio: ['ignore', 'ignore', 'pipe', 'ipc'] }),
    )
    let stderr = ''
    child.readLines(child.child.stderr, (line) => {
      stderr += `\n${line}`
    })
    const ready = new Promise<OriginReadyMessage>((resolve) => {
      child.child.once('message', (facts) => resolve(facts as OriginReadyMessage))
    })
    const died = child.ended.then((how) => {
      throw new Error(`the origin ended with ${how} before it served${stderr}`)
    })
    const facts = await unlessAborted(Promise.race([ready, died]), signal)
    died.catch(() => undefined)
    stack.move()
    return new DemoOrigin(child, facts, signal)
  }

  get pid(): number {
    return this.#process.pid
  }

  /** Publishes a new, correctly signed version, but serves its archives with one byte changed. */
  async tamper(): Promise<PublishedItem> {
    const { child, ended } = this.#process
    const reply = new Promise<PublishedItem>((resolve) => {
      child.once('message', (item) => resolve(item as PublishedItem))
    })
    child.send('tamper')
    const died = ended.then((how) => {
      throw new Error(`the origin ended with ${how}`)
    })
    return unlessAborted(Promise.race([reply, died]), this.#signal)
  }

  /** Stops the process, and returns the exit code or signal. */
  stop(): Promise<number | string> {
    return this.#process.end()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#process[Symbol.asyncDispose]()
  }
}
