import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe } from 'vitest'
import { stringify } from 'yaml'
import { findPrograms } from '../../clients.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { createTempDirectory } from '../store/temp-directory.ts'

/** `deploy/monitoring` of the project. */
export const MONITORING_CONFIG_DIRECTORY = fileURLToPath(new URL('../../../deploy/monitoring', import.meta.url))

/** A suite that needs `prometheus` and `promtool`. It is skipped with a notice if they are missing. */
export const describeIfPrometheusInstalled: typeof describe.skip = hasPrograms('prometheus', 'promtool')
  ? describe
  : describe.skip

export function runPromtool(args: readonly string[], options: { cwd?: string; input?: string } = {}) {
  const { status, stdout, stderr } = spawnSync(findPrograms('promtool')[0] ?? 'promtool', args, {
    ...options,
    encoding: 'utf8',
  })
  return { ok: status === 0, text: stdout + stderr }
}

/** One result of an instant query. */
export interface PrometheusSample {
  readonly metric: Readonly<Record<string, string>>
  readonly value: number
}

/** A running Prometheus on loopback. */
export interface TestPrometheus extends AsyncDisposable {
  /**
   * Evaluates an expression now.
   * @throws Error with the message from Prometheus, if it cannot be evaluated
   */
  query(expression: string): Promise<readonly PrometheusSample[]>
  /** Requests any other path below `/api/v1/`. */
  // biome-ignore lint/suspicious/noExplicitAny: responses of another program
  get(path: string): Promise<any>
}

/** Starts Prometheus with the project's rules and this job, which is scraped every second. */
export async function startPrometheus(job: Record<string, unknown>): Promise<TestPrometheus> {
  await using stack = new AsyncDisposableStack()
  const directory = stack.use(await createTempDirectory()).path
  const config = {
    global: { scrape_interval: '1s', evaluation_interval: '1s' },
    rule_files: [join(MONITORING_CONFIG_DIRECTORY, 'terramirror.rules.yaml')],
    scrape_configs: [job],
  }
  await writeFile(join(directory, 'prometheus.yml'), stringify(config))
  const port = await freePort()
  const args = [
    `--config.file=${join(directory, 'prometheus.yml')}`,
    `--storage.tsdb.path=${join(directory, 'data')}`,
    `--web.listen-address=127.0.0.1:${port}`,
  ]
  const child = spawn(findPrograms('prometheus')[0] ?? 'prometheus', args, { stdio: ['ignore', 'ignore', 'pipe'] })
  stack.defer(() => stop(child))
  let log = ''
  child.stderr.on('data', (text) => {
    log += text
  })
  const base = `http://127.0.0.1:${port}`
  for (let tries = 0; !(await isReady(base)); tries++) {
    if (tries > 600 || child.exitCode !== null) throw new Error(`prometheus did not start:\n${log}`)
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
  const resources = stack.move()
  const get: TestPrometheus['get'] = async (path) => {
    const response = await (await fetch(`${base}/api/v1/${path}`)).json()
    if (response.status !== 'success') throw new Error(`${path}: ${response.error}`)
    return response.data
  }
  return {
    get,
    async query(expression) {
      const data = await get(`query?query=${encodeURIComponent(expression)}`)
      if (data.resultType !== 'vector') throw new Error(`${expression} is not a vector`)
      return data.result.map(({ metric, value }: { metric: PrometheusSample['metric']; value: [number, string] }) => ({
        metric,
        value: Number(value[1]),
      }))
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const ended = once(child, 'exit')
  child.kill('SIGTERM')
  await ended
}

async function isReady(base: string): Promise<boolean> {
  return fetch(`${base}/-/ready`).then(
    ({ ok }) => ok,
    () => false,
  )
}
