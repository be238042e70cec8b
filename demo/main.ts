import { writeFile } from 'node:fs/promises'
import { DemoDirectory } from './demo-directory.ts'
import { DEMO_HELP, type DemoOptions, parseDemoOptions } from './options.ts'
import { DemoScreen, shouldUseColors, supportsUnicode } from './screen.ts'
import { renderTerminalSvg } from './svg.ts'
import { BrokenPromise, runDemoWalkthrough } from './walkthrough.ts'

/**
 * `npm run demo` shows what Terramirror does, with real programs on this machine. See `options.ts` for the usage and
 * `walkthrough.ts` for the steps.
 */

/** The conventional exit code after Ctrl-C. */
const INTERRUPTED = 130

process.exitCode = await main(process.argv.slice(2))

async function main(args: readonly string[]): Promise<number> {
  let options: DemoOptions
  try {
    options = parseDemoOptions(args)
  } catch (error) {
    process.stderr.write(`demo: ${(error as Error).message}\n\n${DEMO_HELP}`)
    return 2
  }
  if (options.help) {
    process.stdout.write(DEMO_HELP)
    return 0
  }
  const interrupted = createInterruptSignal()
  const screen = createScreen(options)
  try {
    if (options.serve) {
      await (await import('./serve.ts')).serveShowcase((text) => process.stdout.write(text), interrupted)
      return 0
    }
    await runDemo(screen, options, interrupted)
    if (options.svg !== undefined) await writeFile(options.svg, renderTerminalSvg(screen.lines))
    return 0
  } catch (error) {
    if (interrupted.aborted) {
      process.stderr.write('demo: interrupted; its processes have stopped\n')
      return INTERRUPTED
    }
    process.stderr.write(`demo: ${describe(error)}\n`)
    return 1
  }
}

/** Runs the demo. Afterward its processes have stopped, and its directory is removed unless `keep` is set. */
async function runDemo(screen: DemoScreen, { keep }: DemoOptions, signal: AbortSignal): Promise<void> {
  const directory = await DemoDirectory.create()
  let results: string[]
  try {
    results = await runDemoWalkthrough(screen, directory, signal)
  } finally {
    if (keep) screen.facts('kept', [directory.path])
    else await directory[Symbol.asyncDispose]()
  }
  screen.heading('Results')
  for (const result of results) screen.result(result)
}

/** Aborts on the first termination signal, or when the output pipe closes. Later signals are ignored. */
function createInterruptSignal(): AbortSignal {
  const controller = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => controller.abort())
  process.stdout.on('error', () => controller.abort())
  return controller.signal
}

function createScreen({ plain }: DemoOptions): DemoScreen {
  const { stdout, env } = process
  return new DemoScreen({
    write: (text) => stdout.write(text),
    colors: !plain && shouldUseColors(env, stdout.isTTY === true),
    unicode: supportsUnicode(env),
    pictures: !plain,
  })
}

function describe(error: unknown): string {
  if (error instanceof BrokenPromise) return `a check failed: ${error.message}`
  return error instanceof Error ? error.message : String(error)
}
