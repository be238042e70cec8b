import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { build } from 'rolldown'
import type { BenchEnvironment } from './bench-environment.ts'
import { SERVER_NODE_COMMAND } from './bench-mirror.ts'
import { getOriginArchivePath } from './cached-archives.ts'
import { MonitoredProcess } from './monitored-process.ts'

/* A floor is a bare Node.js program that does only the unavoidable part of a task. The same run measures it. */

/** A running `bare-server.ts`. Disposing of it also deletes the archives that it wrote. */
export interface BareServer extends AsyncDisposable {
  readonly service: MonitoredProcess
  /** Each request to this URL fetches the provider's archive from the fast origin. */
  archiveUrl(provider: string): string
}

/** Starts the floor of a mirror, with the mirror's Node.js options. The caller disposes of it. */
export async function startBareServer(testbed: BenchEnvironment, { tls }: { tls: boolean }): Promise<BareServer> {
  await using opened = new AsyncDisposableStack()
  const directory = await mkdtemp(join(testbed.directory, 'bare-'))
  opened.defer(() => rm(directory, { recursive: true }))
  const { caFile, certFile, keyFile } = testbed.certificate
  const args = [`https://127.0.0.1:${testbed.origin.fast}`, caFile, ...(tls ? [certFile, keyFile] : [])]
  const service = opened.use(
    new MonitoredProcess({
      command: [...SERVER_NODE_COMMAND, await compile(testbed, 'bare-server'), ...args],
      cwd: directory,
      logFile: join(testbed.directory, 'bare-server.log'),
    }),
  )
  const [, port] = await service.waitForLine(/^port (\d+)\n/m)
  const resources = opened.move()
  return {
    service,
    archiveUrl: (provider) => `${tls ? 'https' : 'http'}://127.0.0.1:${port}/${getArchiveUrlPath(testbed, provider)}`,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

/** Seconds that `bare-unpack.ts` takes for a provider of `publishBigProvider`, from the origin at `port`. */
export async function timeBareUnpack(testbed: BenchEnvironment, provider: string, port: number): Promise<number> {
  const program = await compile(testbed, 'bare-unpack')
  const url = `https://127.0.0.1:${port}/${getArchiveUrlPath(testbed, provider)}`
  const outputFile = join(testbed.directory, 'bare-unpacked')
  const startedAt = performance.now()
  await promisify(execFile)(process.execPath, [program, url, testbed.caFile, outputFile], { timeout: 120_000 })
  const seconds = (performance.now() - startedAt) / 1_000
  await rm(outputFile)
  return seconds
}

function getArchiveUrlPath(testbed: BenchEnvironment, provider: string): string {
  return relative(testbed.files.root, getOriginArchivePath(testbed, provider))
}

/** Returns the path of a CommonJS bundle. Stripping types and importing ES modules would cost time and memory. */
async function compile({ directory }: BenchEnvironment, program: 'bare-server' | 'bare-unpack'): Promise<string> {
  const file = join(directory, `${program}.cjs`)
  const source = fileURLToPath(new URL(`./${program}.ts`, import.meta.url))
  await build({ input: source, platform: 'node', output: { file, format: 'cjs' } })
  return file
}
