import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { CLIENT_CPU } from './monitored-process.ts'
import { type BenchToolName, resolveToolPath } from './tools.ts'

export interface WrkResult {
  readonly requests: number
  readonly requestsPerSecond: number
  readonly p99Ms: number
}

/**
 * Requests one URL over keep-alive connections (64 by default), from the client's core.
 * @throws Error for any status other than 2xx or 3xx
 */
export async function runWrkLoadTest(
  url: string,
  {
    seconds,
    connections = 64,
    headers = {},
  }: { seconds: number; connections?: number; headers?: Record<string, string> },
): Promise<WrkResult> {
  const header = Object.entries(headers).flatMap(([name, value]) => ['-H', `${name}: ${value}`])
  const output = await runBenchTool(
    'wrk',
    ['-t1', `-c${connections}`, `-d${seconds}s`, '--latency', ...header, url],
    CLIENT_CPU,
  )
  if (/Non-2xx|Socket errors/.test(output)) throw new Error(`${url}: ${output}`)
  const [, rate] = /^Requests\/sec:\s+([\d.]+)/m.exec(output) ?? []
  const [, requests] = /^\s+(\d+) requests in /m.exec(output) ?? []
  const [, amount, unit] = /^\s+99%\s+([\d.]+)(us|ms|s)$/m.exec(output) ?? []
  return { requests: Number(requests), requestsPerSecond: Number(rate), p99Ms: toMilliseconds(Number(amount), unit) }
}

function toMilliseconds(amount: number, unit: string | undefined): number {
  if (unit === 's') return amount * 1_000
  if (unit === 'us') return amount * 0.001
  return amount
}

export interface CurlDownloadResult {
  /** Until the last byte of the last download. */
  readonly seconds: number
  readonly bytes: number
}

export interface CurlDownloadOptions {
  /** Concurrent clients. Default: 1. */
  readonly clients?: number
  /** Sequential downloads of each client, over the same connection. Default: 1. */
  readonly repetitions?: number
  readonly caFile: string
  readonly cpu?: string
  /** `NAME:PORT:ADDRESS`, as curl takes it. */
  readonly resolve?: string
}

/**
 * Downloads a URL, throwing the bytes away.
 * @throws Error if any of the downloads fails
 */
export async function downloadWithCurl(url: string, options: CurlDownloadOptions): Promise<CurlDownloadResult> {
  const { clients = 1, repetitions = 1 } = options
  const startedAt = performance.now()
  const output = await runBenchTool('curl', curlArguments(url, options), options.cpu)
  const seconds = (performance.now() - startedAt) / 1_000
  const responses = output
    .trim()
    .split('\n')
    .map((line) => line.split(' ').map(Number))
  const failed = responses.length !== clients * repetitions || responses.some(([status]) => status !== 200)
  if (failed) throw new Error(`${url}: ${output}`)
  return { seconds, bytes: responses.reduce((total, [, size = 0]) => total + size, 0) }
}

/** The arguments for `repetitions` downloads by each of `clients`. */
export function curlArguments(
  url: string,
  { clients = 1, repetitions = 1, caFile, resolve }: CurlDownloadOptions,
): string[] {
  const targets = Array.from({ length: clients * repetitions }, () => ['-o', '/dev/null', url]).flat()
  const parallel = clients === 1 ? [] : ['-Z', '--parallel-immediate', '--parallel-max', String(clients)]
  const names = resolve === undefined ? [] : ['--resolve', resolve]
  const format = '%{http_code} %{size_download}\\n'
  return [...parallel, '-sS', '--http1.1', '--cacert', caFile, '-w', format, ...names, ...targets]
}

/**
 * Runs a program to its end and gives its output.
 * @throws Error with its output if it fails
 */
export async function runBenchTool(tool: BenchToolName, args: readonly string[], cpu?: string): Promise<string> {
  const command = [resolveToolPath(tool), ...args]
  const [program = '', ...rest] = cpu === undefined ? command : [resolveToolPath('taskset'), '-c', cpu, ...command]
  const child = spawn(program, rest, { stdio: ['ignore', 'pipe', 'pipe'] })
  const ended = once(child, 'close')
  const [[code], stdout, stderr] = await Promise.all([ended, text(child.stdout), text(child.stderr)])
  if (code !== 0) throw new Error(`${tool} ${args.join(' ').slice(0, 300)} ended with ${code}: ${stderr}${stdout}`)
  return stdout
}
