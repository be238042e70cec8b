import { readFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Agent, type Dispatcher, request } from 'undici'
import type { DemoDirectory } from './demo-directory.ts'
import { OwnedProcess, unlessAborted } from './owned-process.ts'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
/** The longest wait for something that the mirror does in the background, in milliseconds. */
const POLL_TIMEOUT_MS = 20_000

/** A line of the mirror's log about one request; other lines have another `msg`. */
export interface MirrorLogEntry {
  readonly msg: string
  readonly provider?: string
  readonly module?: string
  readonly version?: string
  readonly status?: number
  readonly bytes?: number
  readonly err?: { readonly code: string; readonly actual?: string }
}

export interface MirrorResponse {
  readonly status: number
  readonly headers: Dispatcher.ResponseData['headers']
  readonly body: Buffer
}

/** A mirror or sidecar in its own process, started by the `start` script of package.json. */
export class DemoMirror implements AsyncDisposable {
  /** Base URL of the network mirror; ends in `/`. */
  readonly url: string
  readonly #process: OwnedProcess
  readonly #notice: string[]
  readonly #log: string[]
  readonly #signal: AbortSignal
  readonly #agent: Agent
  #linesRead = 0

  private constructor(parts: {
    process: OwnedProcess
    url: string
    agent: Agent
    notice: string[]
    log: string[]
    signal: AbortSignal
  }) {
    this.#process = parts.process
    this.url = parts.url
    this.#agent = parts.agent
    this.#notice = parts.notice
    this.#log = parts.log
    this.#signal = parts.signal
  }

  /**
   * Runs what `npm start -- --config FILE` runs once it has built. `caFile` is where it writes its CA, if it uses TLS.
   * @throws Error if it cannot start, with its log; the signal's reason if that fires
   */
  static async start(
    { directory, configFile, caFile }: { directory: DemoDirectory; configFile: string; caFile?: string },
    signal: AbortSignal,
  ): Promise<DemoMirror> {
    await using stack = new AsyncDisposableStack()
    const { path, env } = directory
    const { scripts } = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8')) as { scripts: { start: string } }
    const child = stack.use(
      new OwnedProcess('sh', ['-c', `${scripts.start} "$@"`, 'sh', '--config', join(path, configFile)], {
        cwd: ROOT,
        env: { ...env, PATH: [dirname(process.execPath), env.PATH].join(delimiter) },
        stdio: ['ignore', 'pipe', 'pipe'],
      }),
    )
    const notice: string[] = []
    const log: string[] = []
    child.readLines(child.child.stderr, (line) => log.push(line))
    const ready = new Promise<string>((resolve) => {
      child.readLines(child.child.stdout, (line) => {
        notice.push(line)
        if (line.startsWith('at http')) resolve(line.slice(3))
      })
    })
    const died = child.ended.then((how) => {
      throw new Error(`the server of ${configFile} ended with ${how} before it served:\n${log.join('\n')}`)
    })
    const url = await unlessAborted(Promise.race([ready, died]), signal)
    died.catch(() => undefined)
    const agent = new Agent(caFile === undefined ? {} : { connect: { ca: await readFile(join(path, caFile)) } })
    stack.move()
    return new DemoMirror({ process: child, url, agent, notice, log, signal })
  }

  get pid(): number {
    return this.#process.pid
  }

  /**
   * The URL of the admin API, as the mirror printed it; ends in `/`.
   * @throws Error if it printed none
   */
  async findAdminUrl(): Promise<string> {
    const read = async () => /admin API .*\bat (\S+);/.exec(this.#notice.join('\n'))?.[1]
    const url = await this.#pollUntil(read, (found) => found !== undefined)
    if (url === undefined) throw new Error(`the mirror printed no URL of its admin API:\n${this.#notice.join('\n')}`)
    return url
  }

  /**
   * Requests a URL, which may be relative to the base URL, as a client does.
   * @throws Error if there is no response
   */
  get(url: string): Promise<MirrorResponse> {
    return this.#request(url, { method: 'GET' })
  }

  /**
   * Sends a request to the admin API, as an operator does.
   * @throws Error if there is no response
   */
  async post(url: string, body: string, tokenFile: string): Promise<MirrorResponse> {
    const token = (await readFile(tokenFile, 'utf8')).trim()
    return this.#request(url, { method: 'POST', headers: { authorization: `Bearer ${token}` }, body })
  }

  /** Returns false if the mirror does not list the version before the timeout. */
  async waitUntilListed(provider: string, version: string): Promise<boolean> {
    const read = async () => JSON.parse((await this.get(`${provider}/index.json`)).body.toString())
    const document = await this.#pollUntil(read, ({ versions }) => versions[version] !== undefined)
    return document.versions[version] !== undefined
  }

  /**
   * The logged requests since the last call, including every one that has already been answered. The log is in order,
   * so an extra request marks the end. That request is omitted.
   */
  async readNewRequests(): Promise<MirrorLogEntry[]> {
    const requestId = String((await this.get('/healthz')).headers['x-request-id'])
    const isMark = (line: string): boolean => line.includes(requestId)
    await this.#pollUntil(
      async () => this.#log,
      (log) => log.some(isMark),
    )
    const mark = this.#log.findIndex(isMark)
    const fresh = this.#log.slice(this.#linesRead, mark < 0 ? undefined : mark)
    this.#linesRead = mark < 0 ? this.#log.length : mark + 1
    const entries = fresh.filter((line) => line.startsWith('{')).map((line) => JSON.parse(line) as MirrorLogEntry)
    return entries.filter(({ msg }) => msg === 'request')
  }

  /** Shuts down gracefully, and returns the exit code or signal. */
  stop(): Promise<number | string> {
    return this.#process.end()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#agent.destroy()
    await this.#process[Symbol.asyncDispose]()
  }

  async #request(
    url: string,
    options: Pick<Dispatcher.RequestOptions, 'method' | 'headers' | 'body'>,
  ): Promise<MirrorResponse> {
    const settings = { ...options, dispatcher: this.#agent, signal: this.#signal }
    const { statusCode, headers, body } = await request(new URL(url, this.url), settings)
    return { status: statusCode, headers, body: Buffer.from(await body.arrayBuffer()) }
  }

  /** Polls until `isDone` accepts the result or the timeout expires. Returns the last result. */
  async #pollUntil<T>(read: () => Promise<T>, isDone: (result: T) => boolean): Promise<T> {
    const end = performance.now() + POLL_TIMEOUT_MS
    for (;;) {
      const result = await read()
      if (isDone(result) || performance.now() > end) return result
      await sleep(50, undefined, { signal: this.#signal })
    }
  }
}
