import { parseArgs } from 'node:util'
import { z } from 'zod'
import { type ConfigCliOptions, loadConfigFromOptions } from './command-line/config-options.ts'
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
    const problem = await findLocalHealthzProblem(await loadConfigFromOptions(options))
    if (problem === undefined) return
    process.stderr.write(`terramirror: ${problem}\n`)
  } catch (error) {
    printCommandFailure(error)
  }
  process.exitCode = 1
}
