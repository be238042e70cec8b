import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect } from 'vitest'
import type { Client } from '../../clients.ts'
import { GitTestbed } from '../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin, TestOriginOptions } from '../../fixtures/origin/origin.ts'
import { startForwardProxy, type TestForwardProxy } from '../../fixtures/proxy-fixture.ts'
import { PROGRAM } from '../../programs.ts'
import { type LaptopRunOptions, type LaptopRunResult, TestLaptop, waitForProcessResult } from '../laptop.ts'

export interface ExecComparisonOptions<T> extends LaptopRunOptions {
  /** The directory of the command. Each run finds it in the same state. */
  readonly cwd: string
  /** What must be equal, besides the exit code. */
  readonly observe: (run: LaptopRunResult) => T | Promise<T>
  /** Starts the command, and `exec` with it. */
  readonly wrapper?: readonly string[]
  /** Terramirror's command line, if not the built program. */
  readonly program?: readonly string[]
}

/** An origin and a team's mirror of it. Its users reach both, so a command can run with and without `exec`. */
export class ExecComparisonFixture implements AsyncDisposable {
  readonly stage: GitTestbed
  readonly mirror: TestMirror
  readonly #proxy: TestForwardProxy

  private constructor(testbed: GitTestbed, mirror: TestMirror, proxy: TestForwardProxy) {
    this.stage = testbed
    this.mirror = mirror
    this.#proxy = proxy
  }

  static async open(config?: Record<string, unknown>, origin?: TestOriginOptions): Promise<ExecComparisonFixture> {
    const testbed = await GitTestbed.open(origin)
    return new ExecComparisonFixture(testbed, await testbed.start(config), await startForwardProxy(testbed.origin.port))
  }

  /** The caller disposes of the laptop. */
  async addUser(client?: Client): Promise<TestLaptop> {
    const laptop = await TestLaptop.create(client)
    await laptop.useMirror(this.mirror)
    await allowDirectOriginAccess(laptop, this.stage.origin, this.#proxy)
    return laptop
  }

  /**
   * Runs a command without and with `exec`, and expects the same exit code and observation. `directConnections` counts
   * how often the command bypassed the mirror under `exec`.
   */
  async compare<T>(
    laptop: TestLaptop,
    command: readonly string[],
    { observe, wrapper = [], program = PROGRAM, ...options }: ExecComparisonOptions<T>,
  ): Promise<LaptopRunResult & { observed: T; directConnections: number }> {
    const backup = `${options.cwd} backup`
    await cp(options.cwd, backup, { recursive: true, verbatimSymlinks: true })
    const plain = await waitForProcessResult(laptop.start([...wrapper, ...command], options))
    const expected = { code: plain.code, observed: await observe(plain) }
    await rm(options.cwd, { recursive: true })
    await cp(backup, options.cwd, { recursive: true, verbatimSymlinks: true })
    await rm(backup, { recursive: true })

    const connections = this.#proxy.requests.length
    const run = await waitForProcessResult(laptop.start([...wrapper, ...program, 'exec', '--', ...command], options))
    const directConnections = this.#proxy.requests.length - connections
    // After a failure, explanations come before the summary.
    const own = run.code === 0 ? /^terramirror: .*\n$/m : /(?:^terramirror: .*\n)+$/m
    const observed = await observe({ ...run, stderr: run.stderr.replace(own, '') })
    expect({ code: run.code, observed }, run.stderr).toEqual(expected)
    return { ...run, observed, directConnections }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const each of [this.#proxy, this.mirror, this.stage]) await each[Symbol.asyncDispose]()
  }
}

/** Lets the clients of a laptop reach an origin without a mirror, through a proxy that records their connections. */
export async function allowDirectOriginAccess(
  laptop: TestLaptop,
  { caPem }: TestOrigin,
  { port }: TestForwardProxy,
): Promise<void> {
  await laptop.write({ 'origin-ca.pem': caPem })
  const ca = join(laptop.home, 'origin-ca.pem')
  Object.assign(laptop.env, { https_proxy: `http://127.0.0.1:${port}`, SSL_CERT_FILE: ca, GIT_SSL_CAINFO: ca })
}
