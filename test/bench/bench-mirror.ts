import { readFileSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { stringify } from 'yaml'
import { SERVER_NODE_ENVIRONMENT, SERVER_NODE_FLAGS } from '../../src/base/runtime/bundled-node.ts'
import { runBenchTool } from './load.ts'
import { MonitoredProcess } from './monitored-process.ts'
import { BENCH_REGISTRY_HOST, type OriginPorts } from './static-registry-files.ts'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))

/** Files of the one certificate that every server here has. */
export interface CertificateFiles {
  readonly certFile: string
  readonly keyFile: string
  readonly caFile: string
}

/** How a mirror of the benchmark differs from the usual one. */
export interface BenchMirrorSettings {
  readonly tls: boolean
  /** Whether every request is logged. */
  readonly accessLog?: boolean
  /** The throttled origin instead of the fast one. */
  readonly slow?: boolean
  /** How uncached archives are delivered. Default: the mirror's default. */
  readonly delivery?: 'verified' | 'progressive'
  /** The cores that it may use; default all. */
  readonly cpu?: string
  /** An existing data directory. Default: a new one. */
  readonly dataDir?: string
  /** More sections of the configuration. */
  readonly config?: Record<string, unknown>
  readonly env?: NodeJS.ProcessEnv
}

/** A mirror as `npm start` starts it, except for its port and log file. */
export interface BenchMirror extends AsyncDisposable {
  readonly service: MonitoredProcess
  readonly url: string
  readonly port: number
  readonly dataDir: string
  /** From the start of the process to the line that says that it serves, in ms. */
  readonly readyMs: number
  /** URL of a path below `/providers/HOST/`. */
  at(path: string): string
}

/** Node.js with the variables and flags of `npm start`. */
export const SERVER_NODE_COMMAND = [
  'env',
  ...Object.entries(SERVER_NODE_ENVIRONMENT).map((pair) => pair.join('=')),
  process.execPath,
  ...SERVER_NODE_FLAGS,
] as const

/**
 * The caller disposes of the mirror.
 * @throws Error with its log if it does not start
 */
export async function startBenchMirror(parts: {
  directory: string
  certificate: CertificateFiles
  origin: OriginPorts
  settings: BenchMirrorSettings
}): Promise<BenchMirror> {
  const { directory, certificate, origin, settings } = parts
  const { certFile, keyFile, caFile } = certificate
  await mkdir(directory, { recursive: true })
  const dataDir = settings.dataDir ?? join(directory, 'data')
  const configFile = join(directory, 'config.yaml')
  const config = {
    listen: { port: 0, tls: settings.tls ? { certFile, keyFile } : 'off' },
    dataDir,
    stateDir: join(directory, 'state'),
    origins: { [BENCH_REGISTRY_HOST]: { address: `127.0.0.1:${settings.slow ? origin.slow : origin.fast}`, caFile } },
    ...(settings.delivery === undefined ? {} : { archives: { delivery: settings.delivery } }),
    log: { level: settings.accessLog ? 'info' : 'warn', format: 'json' },
    ...settings.config,
  }
  await writeFile(configFile, stringify(config))
  const logFile = join(directory, 'log')
  const startedAt = performance.now()
  const service = new MonitoredProcess({
    command: [...SERVER_NODE_COMMAND, 'dist/terramirror.js', 'serve', '--config', configFile],
    logFile,
    cwd: ROOT,
    env: { PATH: process.env.PATH, ...settings.env },
    ...(settings.cpu === undefined ? {} : { cpu: settings.cpu }),
  })
  try {
    const [, url = '', port = ''] = await service.waitForLine(/^at (https?:\/\/\S+:(\d+)\/)providers\/$/m)
    const readyMs = performance.now() - startedAt
    return {
      service,
      url,
      port: Number(port),
      dataDir,
      readyMs,
      at: (path) => `${url}providers/${BENCH_REGISTRY_HOST}/${path}`,
      [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
    }
  } catch (error) {
    await service[Symbol.asyncDispose]()
    throw new Error(readFileSync(logFile, 'utf8'), { cause: error })
  }
}

/**
 * Returns the `VERSION.json` at `url` as soon as it has an `h1:`.
 * @throws Error after a minute
 */
export async function waitForH1Hash(url: string, caFile: string): Promise<string> {
  for (let tries = 0; tries < 300; tries++) {
    const document = await runBenchTool('curl', ['-fsS', '--cacert', caFile, url])
    if (document.includes('"h1:')) return document
    await sleep(200)
  }
  throw new Error('the mirror has not computed the h1 within a minute')
}

/** The environment that a mirror needs for `readLongestEventLoopBlock`. */
export const LOOP_DELAY_ENV = { NODE_OPTIONS: `--import=${new URL('./loop-delay.ts', import.meta.url)}` }

/** The longest block since the last call, in ms. */
export async function readLongestEventLoopBlock({ service }: BenchMirror): Promise<number> {
  const reported = service.waitForLine(/^loop delay ([\d.]+) ms$/m)
  service.child.kill('SIGUSR2')
  const [, ms] = await reported
  return Number(ms)
}

/** The number on the setup page of a mirror without TLS. NaN until the inventory is complete. */
export async function countCachedPackages({ url }: BenchMirror): Promise<number> {
  const page = await (await fetch(url, { headers: { accept: 'text/html' } })).text()
  return Number(/([\d,]+) packages? cached/.exec(page)?.[1]?.replaceAll(',', ''))
}

/** @throws Error after five minutes */
export async function pollUntil(condition: () => Promise<boolean>, stepMs = 20): Promise<void> {
  const limit = performance.now() + 300_000
  while (!(await condition())) {
    if (performance.now() > limit) throw new Error(`still false after five minutes: ${condition}`)
    await sleep(stepMs)
  }
}
