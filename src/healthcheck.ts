import { parseArgs } from 'node:util'
import { z } from 'zod'
import { type ConfigCliOptions, listListenOverrides, loadConfigFromOptions } from './command-line/config-options.ts'
import { readListenOverrides } from './command-line/listen-overrides.ts'
import { printCommandFailure } from './command-line/report-failure.ts'
import { findLocalHealthzProblem } from './server/startup/health-check.ts'

/** Undefined for `--help`, usage errors and a repeated `--config`, which need the whole command line. */
export function parseHealthcheckOptions(args: string[]): ConfigCliOptions | undefined {
  try {
    const options = {
      config: { type: 'string', short: 'c', multiple: true },
      set: { type: 'string', multiple: true },
    } as const
    const { config: [config, ...repeated] = [], set = [] } = parseArgs({ args, options }).values
    if (repeated.length > 0) return undefined
    return config === undefined ? { set } : { config, set }
  } catch {
    return undefined
  }
}

/** `terramirror healthcheck`. Probes run it every few seconds, so it starts without loading the other commands. */
export async function runHealthcheck(options: ConfigCliOptions): Promise<void> {
  // Compiling a schema costs more than parsing one document without that.
  z.config({ jitless: true })
  try {
    const problem = await findProblem(options)
    if (problem === undefined) return
    process.stderr.write(`terramirror: ${problem}\n`)
  } catch (error) {
    printCommandFailure(error)
  }
  process.exitCode = 1
}

/** Checks the listener that the options name, or else the one that the running `serve` was given. */
async function findProblem(options: ConfigCliOptions): Promise<string | undefined> {
  const files: string[] = []
  const load = (set: readonly string[]) =>
    loadConfigFromOptions({ ...options, set }, { skipsAccessChecks: true, onFile: ({ path }) => files.push(path) })
  const config = await load(options.set)
  // A pipe cannot be read a second time.
  const isPipe = options.config !== undefined && files.length === 0
  if (isPipe || listListenOverrides(options).length > 0) return findLocalHealthzProblem(config)
  const overrides = await readListenOverrides(config.dataDir, files[0])
  // An override can name an environment variable that only the server has.
  const running = overrides.length === 0 ? config : await load([...options.set, ...overrides]).catch(() => config)
  const problem = await findLocalHealthzProblem(running)
  return problem && `${problem}. If the mirror is running, pass the same --config and --set as to "serve"`
}
