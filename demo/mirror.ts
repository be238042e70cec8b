import { readFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Agent, request } from 'undici'
import type { MirrorVersionJson } from '../src/terraform/protocol/network-mirror.ts'
import { OwnedProcess, unlessAborted } from './owned-process.ts'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
/** The longest wait for something that the mirror does in the background, in milliseconds. */
const POLL_TIMEOUT_MS = 20_000

/** A line of the mirror's log about one request; other lines have another `msg`. */
export interface MirrorLogEntry {
  readonly msg: string
  readonly requestId?: string
  readonly method?: string
  readonly route?: string
  readonly provider?: string
  readonly version?: string
  readonly platform?: string
  readonly status?: number
  /** The cache outcome, such as `miss`, `hit` or `stale`. */
  readonly outcome?: string
  readonly bytes?: number
  readonly err?: { readonly code: string; readonly message: string; readonly actual?: string }
}

/** The mirror in its own process, started by the `start` script of package.json. */
export class DemoMirror implements AsyncDisposable {
  /** Base URL for clients; ends in `/`. */
  readonly url: string
  readonly caFile: string
  readonly caBundleFile: string
  readonly #process: OwnedProcess
  readonly #log: string[]
  readonly #signal: AbortSignal
  readonly #agent: Agent
  #linesRead = 0

  private constructor(parts: {
    process: OwnedProcess
    url: string
    tlsDir: string
    caPem: string
    log: string[]
    signal: AbortSignal
  }) {
    this.#process = parts.process
    this.url = parts.url
    this.caFile = join(parts.tlsDir, 'ca.pem')
    this.caBundleFile = join(parts.tlsDir, 'ca-bundle.pem')
    this.#log = parts.log
    this.#signal = parts.signal
    this.#agent = new Agent({ connect: { ca: parts.caPem } })
  }

  /**
   * Runs what `npm start -- --config FILE` runs once it has built.
   * @throws Error if it cannot start, with its log; the signal's reason if that fires
   */
  static async start(
    { configFile, dataDir, env }: { configFile: string; dataDir: string; env: NodeJS.ProcessEnv },
    signal: AbortSignal,
  ): Promise<DemoMirror> {
    await using stack = new AsyncDisposableStack()
    const { scripts } = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8')) as { scripts: { start: string } }
    const child = stack.use(
      new OwnedProcess('sh', ['-c', `${scripts.start} "$@"`, 'sh', '--config', configFile], {
        cwd: ROOT,
        env: { ...env, PATH: [dirname(process.execPath), env.PATH].join(delimiter) },
        stdio: ['ignore', 'pipe', 'pipe'],
      }),
    )
    const log: string[] = []
    child.readLines(child.child.stderr, (line) => log.push(line))
    const ready = new Promise<string>((resolve) => {
      child.readLines(child.child.stdout, (line) => line.startsWith('at https://') && resolve(line.slice(3)))
    })
    const died = child.ended.then((how) => {
      throw new Error(`the mirror ended with ${how} before it served:\n${log.join('\n')}`)
    })
    const url = await unlessAborted(Promise.race([ready, died]), signal)
    died.catch(() => undefined)
    const tlsDir = join(dataDir, 'state', 'tls')
    const caPem = await readFile(join(tlsDir, 'ca.pem'), 'utf8')
    stack.move()
    return new DemoMirror({ process: child, url, tlsDir, caPem, log, signal })
  }

  get pid(): number {
    return this.#process.pid
  }

  /**
   * Requests a path below the base URL, as a client does.
   * @throws Error if there is no response
   */
  async get(path: string): Promise<{ url: string; status: number; requestId: string; body: Buffer }> {
    const url = new URL(path, this.url).href
    const { statusCode, headers, body } = await request(url, { dispatcher: this.#agent, signal: this.#signal })
    return {
      url,
      status: statusCode,
      requestId: String(headers['x-request-id']),
      body: Buffer.from(await body.arrayBuffer()),
    }
  }

  /** Fetches `VERSION.json`. Waits for the platform's `h1:` hash, which is computed in the background. */
  async fetchVersionMetadata(provider: string, version: string, platform: string): Promise<MirrorVersionJson> {
    const path = `${provider}/${version}.json`
    const read = async () => JSON.parse((await this.get(path)).body.toString()) as MirrorVersionJson
    const complete = ({ archives }: MirrorVersionJson): boolean =>
      archives[platform]?.hashes.some((hash) => hash.startsWith('h1:')) === true
    return this.#pollUntil(read, complete)
  }

  /** Returns false if the mirror does not list the version before the timeout. */
  async waitUntilListed(provider: string, version: string): Promise<boolean> {
    const read = async () => JSON.parse((await this.get(`${provider}/index.json`)).body.toString())
    const document = await this.#pollUntil(read, ({ versions }) => versions[version] !== undefined)
    return document.versions[version] !== undefined
  }

  /**
   * The log entries since the last call, including every request that has already been answered. The log is in order,
   * so an extra request marks the end. That request is omitted.
   */
  async readNewLogEntries(): Promise<MirrorLogEntry[]> {
    const { requestId } = await this.get('/healthz')
    const isMark = (line: string): boolean => line.includes(requestId)
    await this.#pollUntil(
      async () => this.#log,
      (log) => log.some(isMark),
    )
    const mark = this.#log.findIndex(isMark)
    const fresh = this.#log.slice(this.#linesRead, mark < 0 ? undefined : mark)
    this.#linesRead = mark < 0 ? this.#log.length : mark + 1
    return fresh.filter((line) => line.startsWith('{')).map((line) => JSON.parse(line) as MirrorLogEntry)
  }

  /** Shuts down gracefully, and returns the exit code or signal. */
  stop(): Promise<number | string> {
    return this.#process.end()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#agent.destroy()
    await this.#process[Symbol.asyncDispose]()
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
