import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, readlink, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { MIRROR_PROCESS_ENV } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { CHAOS_MIRROR } from '../../programs.ts'
import { ChaosHttpClient, type ChaosRequestOptions, type ChaosResponse } from './client.ts'
import type { CpuContentionMonitor } from './cpu-contention-monitor.ts'
import type { DiskFault } from './disk-fault.ts'
import { UNSIGNED_ALLOWED_HOST } from './edition.ts'
import { type MirrorFaultConditions, MirrorFaultHistory } from './mirror-history.ts'
import type { MirrorProcessCommand, ProcessResourceUsage } from './mirror-process.ts'
import type { TimeSpan } from './timeline.ts'
import type { ChaosOriginModel } from './world.ts'

const LOG_LINES = 4_000
/** How long the process may take to start, stop or execute a command. */
const PROCESS_TIMEOUT_MS = 120_000

/** A mirror process that can be restarted on the same data directory. Each run of the process is one "life". */
export class ChaosMirrorProcess implements AsyncDisposable {
  readonly directory: string
  /** Set when the process has ended by itself. */
  crash: string | undefined
  readonly #log: string[] = []
  readonly #origin: TestOrigin
  readonly #machine: CpuContentionMonitor
  readonly #history = new MirrorFaultHistory()
  readonly #waiting = new Map<number, (result: unknown) => void>()
  #commandCount = 0
  #child: ChildProcess | undefined
  #client: ChaosHttpClient | undefined
  #expectsEnd = false

  private constructor(directory: string, { origin, machine }: ChaosOriginModel) {
    this.directory = directory
    this.#origin = origin
    this.#machine = machine
  }

  /** Prepares the directory. Call `start` next. */
  static async create(world: ChaosOriginModel): Promise<ChaosMirrorProcess> {
    const directory = await mkdtemp(join(tmpdir(), 'chaos-mirror-'))
    await writeFile(join(directory, 'origin-ca.pem'), world.origin.caPem)
    return new ChaosMirrorProcess(directory, world)
  }

  get dataDir(): string {
    return join(this.directory, 'data')
  }

  /** Counts the starts, from 1. */
  get life(): number {
    return this.#history.life
  }

  get running(): boolean {
    return this.#child !== undefined
  }

  get pid(): number {
    return this.#child?.pid ?? 0
  }

  /** The last lines of its log, all lives together. */
  get logTail(): readonly string[] {
    return this.#log
  }

  /**
   * Starts the process.
   * @throws Error with the log if it does not come up
   */
  async start({ sealed = false, aheadMs }: { sealed?: boolean; aheadMs: number }): Promise<void> {
    const configFile = join(this.directory, 'config.yaml')
    await writeFile(configFile, stringify(this.#config(sealed)))
    this.#history.recordStarting({ sealed })
    this.#expectsEnd = false
    const child = spawn(process.execPath, ['--expose-gc', CHAOS_MIRROR, configFile, String(aheadMs)], {
      // Nothing is inherited: what is open must be the mirror's own.
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      // Compiled once for all lives.
      env: MIRROR_PROCESS_ENV,
    })
    this.#child = child
    this.#machine.follow(this.pid)
    child.stderr?.on('data', (chunk: Buffer) => this.#appendLog(chunk))
    child.once('exit', (code, signal) => this.#onExit(child, `code ${code}, signal ${signal}`))
    const started = Promise.withResolvers<{ url: string; caFile: string }>()
    child.on('message', (message: { id?: number; result?: unknown; url?: string; caFile?: string }) => {
      const { id, url, caFile } = message
      if (url !== undefined && caFile !== undefined) started.resolve({ url, caFile })
      if (id === undefined) return
      this.#waiting.get(id)?.(message.result)
      this.#waiting.delete(id)
    })
    const { url, caFile } = await this.#withTimeout(started.promise, child, 'start')
    this.#client = new ChaosHttpClient(url, await readFile(caFile, 'utf8'))
    await this.#history.recordUp()
  }

  /** Stops the process gracefully, with a readable disk. It must exit by itself, with code 0. */
  async stop(): Promise<void> {
    if (this.#history.activeDiskFault === 'unreadable') await this.setDisk({ kind: 'none' })
    await this.#endWith('stop', async (child) => {
      this.#sendCommand({ order: 'stop', graceMs: 3_000 }).catch(() => undefined)
      const [code] = await this.#withTimeout(once(child, 'exit'), child, 'end')
      if (code !== 0) throw new Error(`the mirror ended with code ${code} when it was stopped`)
    })
  }

  /** SIGKILL. */
  async kill(): Promise<void> {
    await this.#endWith('kill', async (child) => {
      const exited = once(child, 'exit')
      child.kill('SIGKILL')
      await exited
    })
  }

  setClock(aheadMs: number): Promise<unknown> {
    return this.#sendCommand({ order: 'clock', aheadMs })
  }

  /** The disk behaves like this until the next call, or the end of the process. */
  async setDisk(fault: DiskFault): Promise<void> {
    const apply = (): Promise<unknown> => this.#sendCommand({ order: 'disk', fault })
    if (fault.kind === 'none') await this.#history.endDiskFault(apply)
    else if (this.#history.activeDiskFault === undefined) await this.#history.beginDiskFault(fault.kind, apply)
  }

  async usage(): Promise<ProcessResourceUsage> {
    return (await this.#sendCommand({ order: 'usage' })) as ProcessResourceUsage
  }

  /** Where the file descriptors of the process lead. */
  async openFiles(): Promise<string[]> {
    const directory = `/proc/${this.pid}/fd`
    const names = await readdir(directory)
    return Promise.all(names.map((name) => readlink(join(directory, name)).catch(() => 'gone')))
  }

  async request(path: string, options?: ChaosRequestOptions): Promise<ChaosResponse> {
    const client = this.#client
    if (client !== undefined) return client.request(path, options)
    const now = performance.now()
    const nothing = { status: 0, headers: {}, body: Buffer.alloc(0), whole: false, left: false }
    return { ...nothing, span: { from: now, to: now }, trouble: 'the mirror does not run' }
  }

  /** Closes idle client connections, so that what is left belongs to the mirror. */
  closeClient(): void {
    this.#client?.close()
  }

  /** The state of the mirror during a request. */
  getConditions(span: TimeSpan): MirrorFaultConditions {
    return this.#history.getConditions(span)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#child?.exitCode === null && this.#child.signalCode === null) await this.kill()
    this.closeClient()
    await rm(this.directory, { recursive: true, force: true })
  }

  async #endWith(how: string, end: (child: ChildProcess) => Promise<void>): Promise<void> {
    const child = this.#child
    if (child === undefined) throw new Error(`cannot ${how} a mirror that does not run`)
    if (child.exitCode !== null || child.signalCode !== null) throw new Error('the mirror has ended by itself')
    this.#expectsEnd = true
    await this.#history.recordStopping()
    await end(child)
    this.#child = undefined
    this.#client?.close()
    this.#client = undefined
    await this.#history.endDiskFault(async () => undefined)
  }

  #sendCommand(command: MirrorProcessCommand): Promise<unknown> {
    const child = this.#child
    if (child === undefined) return Promise.resolve(undefined)
    this.#commandCount += 1
    const id = this.#commandCount
    return this.#withTimeout(
      new Promise((resolve) => {
        this.#waiting.set(id, resolve)
        child.send({ id, ...command })
      }),
      child,
      `obey ${command.order}`,
    )
  }

  async #withTimeout<T>(work: Promise<T>, child: ChildProcess, what: string): Promise<T> {
    const late = Promise.withResolvers<never>()
    const fail = (why: string) => (): void => {
      late.reject(new Error(`the mirror did not ${what}: ${why}\n${this.#log.slice(-10).join('\n')}`))
    }
    const timer = setTimeout(fail(`${PROCESS_TIMEOUT_MS} ms passed`), PROCESS_TIMEOUT_MS)
    const ended = fail('it ended')
    // `stop` expects the exit.
    if (what !== 'end') child.once('exit', ended)
    try {
      return await Promise.race([work, late.promise])
    } finally {
      clearTimeout(timer)
      child.off('exit', ended)
    }
  }

  #onExit(child: ChildProcess, how: string): void {
    if (this.#child === child && !this.#expectsEnd) this.crash = how
  }

  #appendLog(chunk: Buffer): void {
    this.#log.push(...chunk.toString().split('\n').filter(Boolean))
    if (this.#log.length > 2 * LOG_LINES) this.#log.splice(0, this.#log.length - LOG_LINES)
  }

  #config(sealed: boolean): unknown {
    const { hosts, address } = this.#origin
    const origin = { address, caFile: './origin-ca.pem' }
    const origins = Object.fromEntries(
      hosts.map((host) => [
        host,
        host === UNSIGNED_ALLOWED_HOST ? { ...origin, verification: { signatures: 'whenListed' } } : origin,
      ]),
    )
    return {
      listen: { port: 0 },
      dataDir: './data',
      mode: sealed ? 'sealed' : 'online',
      // This timeout uses real time. It is short, so that thousands of steps fit in a few minutes.
      upstream: { retries: 1, idleTimeout: '1500ms' },
      log: { format: 'json', level: 'info' },
      origins,
    }
  }
}
