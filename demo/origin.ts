import { fileURLToPath } from 'node:url'
import type {
  OriginCommand,
  OriginReadyMessage,
  PublishedVersionInfo,
  ReceivedOriginRequest,
} from './origin-process.ts'
import { OwnedProcess, unlessAborted } from './owned-process.ts'

/** Controls the origin registry's process. All data here comes from that process. */
export class DemoOrigin implements AsyncDisposable {
  readonly facts: OriginReadyMessage
  readonly #process: OwnedProcess
  readonly #signal: AbortSignal
  #lastCommandId = 0
  #requestsRead = 0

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

  /** The requests received since the last call, oldest first. */
  async newRequests(): Promise<ReceivedOriginRequest[]> {
    const requests = (await this.#send('requests')) as ReceivedOriginRequest[]
    const fresh = requests.slice(this.#requestsRead)
    this.#requestsRead = requests.length
    return fresh
  }

  /** Publishes a new, correctly signed version, but serves its archives with one byte changed. */
  async tamper(): Promise<PublishedVersionInfo> {
    return (await this.#send('tamper')) as PublishedVersionInfo
  }

  /** Stops the process, and returns the exit code or signal. */
  stop(): Promise<number | string> {
    return this.#process.end()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#process[Symbol.asyncDispose]()
  }

  async #send(order: OriginCommand): Promise<unknown> {
    const { child, ended } = this.#process
    this.#lastCommandId += 1
    const id = this.#lastCommandId
    const reply = Promise.withResolvers<unknown>()
    const onMessage = (message: unknown): void => {
      const { id: of, result } = message as { id: number; result: unknown }
      if (of === id) reply.resolve(result)
    }
    child.on('message', onMessage)
    child.send({ id, order })
    const died = ended.then((how) => {
      throw new Error(`the origin ended with ${how}`)
    })
    died.catch(() => undefined)
    try {
      return await unlessAborted(Promise.race([reply.promise, died]), this.#signal)
    } finally {
      child.off('message', onMessage)
    }
  }
}
