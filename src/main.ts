#!/usr/bin/env node
import { existsSync, readFileSync } from 'node:fs'
import { Command, CommanderError } from 'commander'
import type { Log } from './base/log.ts'
import { pinProgramFiles } from './base/runtime/program-files.ts'
import { PROJECT_FOLDER } from './base/runtime/project-folder.ts'
import { CLIENT_COMMANDS } from './client/commands/client-commands.ts'
import { addClientConfig } from './client/commands/client-config.ts'
import { CommandError } from './command-line/command-error.ts'
import { addConfigOptions, type ConfigOptions, loadConfigFor } from './command-line/config-options.ts'
import { HELP_LAYOUT } from './command-line/help.ts'
import { addLazyCommands } from './command-line/lazy-commands.ts'
import { reportFailure } from './command-line/report-failure.ts'
import { describeConfig } from './config/describe.ts'
import { findNearestWord } from './config/nearest-word.ts'
import { hasEndMarker, watchFile } from './config/watch.ts'
import { addDoctor } from './doctor/command.ts'
import { addGateway } from './gateway/command.ts'
import { addCompletion } from './operator/commands/completion.ts'
import { addConfig } from './operator/commands/config.ts'
import { OPERATOR_COMMANDS } from './operator/commands/operator-commands.ts'
import { addToken } from './operator/commands/token.ts'
import type { RunningServer } from './server/startup/server.ts'

/** npm and sudo forward a signal that the whole process group got, so a repetition within this time does not count. */
const SAME_SIGNAL_MS = 500
/** Running downloads get this long when the process is told to stop. */
const STOP_GRACE_MS = 30_000
/** For people who expect an option for each setting. */
const HOW_TO_SET = 'pass settings like this: --set listen.port=9000'

/** The first line of `terramirror` alone: many try that to see what there is. */
const NO_COMMAND =
  'No command: running the mirror, as "terramirror serve" does. "terramirror --help" lists the commands.\n'

const { version } = JSON.parse(readFileSync(new URL('package.json', PROJECT_FOLDER), 'utf8')) as { version: string }
/** The build leaves it beside this file. */
const COMMIT = new URL('commit.txt', import.meta.url)

const program = new Command('terramirror')
  .description(
    'A caching pull-through mirror for Terraform and OpenTofu that verifies everything it serves.\nWithout a command it runs the mirror, as "terramirror serve" does.',
  )
  .version(existsSync(COMMIT) ? `${version} (commit ${readFileSync(COMMIT, 'utf8')})` : version)
  .exitOverride()
  .configureHelp(HELP_LAYOUT)

addConfigOptions(program.command('serve', { isDefault: true }))
  .description('run the mirror (the default command)')
  // What is no command comes here, because it is the default.
  .argument('[nothing...]')
  .usage('[options]')
  .showHelpAfterError(`(${HOW_TO_SET})`)
  .action(async ([unknown]: string[], options: ConfigOptions) => {
    if (unknown !== undefined) program.error(`error: ${explainUnknown(unknown)}`, { exitCode: 2 })
    if (program.args[0] !== 'serve') process.stdout.write(NO_COMMAND)
    await serve(options)
  })

addConfigOptions(program.command('healthcheck'))
  .description('check the health of the local mirror that uses this configuration; exit code 1 if it is not healthy')
  .action(async (options: ConfigOptions) => {
    const { findHealthProblem } = await import('./server/startup/health-check.ts')
    const problem = await findHealthProblem(await loadConfigFor(options))
    if (problem === undefined) return
    process.stderr.write(`terramirror: ${problem}\n`)
    process.exitCode = 1
  })

// The arguments of `exec` are another program's, and name none of our commands.
const args = process.argv.slice(2)
const words = args[0] === 'exec' ? args.slice(0, 1) : args
await addLazyCommands(program, CLIENT_COMMANDS, words)
addClientConfig(program)
addConfig(program)
addDoctor(program)
addGateway(program)
addToken(program)
await addLazyCommands(program, OPERATOR_COMMANDS, words)
await addCompletion(program, words)

/** A setting without its option comes from `npm start --set …`: npm keeps options for itself. */
function explainUnknown(word: string): string {
  if (word.includes('=')) return `'${word}' must follow --set; with npm: npm start -- --set ${word}`
  if (program.args[0] === 'serve') return `serve does not accept '${word}'; ${HOW_TO_SET}`
  const names = program.commands.map((command) => command.name())
  const nearest = findNearestWord(word, names)
  return `unknown command '${word}'; ${nearest === undefined ? `the commands are ${names.join(', ')}` : `did you mean ${nearest}?`}`
}

/** Serves until SIGTERM or SIGINT, then stops in good order. A second signal ends it at once. */
async function serve(options: ConfigOptions): Promise<void> {
  const warnings: string[] = []
  const files: { path: string; text: string }[] = []
  const config = await loadConfigFor(options, {
    isForServer: true,
    onWarning: (text) => warnings.push(text),
    onFile: (file) => files.push(file),
  })
  const { createLog, gatherLines } = await import('./base/log.ts')
  const log = createLog(config.log, gatherLines(process.stderr))
  const stopping = Promise.withResolvers<number>()
  // Before the start: process 1 of a container is deaf to signals that it has not asked for.
  listenForSignals(log, stopping)
  const started = Promise.withResolvers<RunningServer>()
  reloadOnChange(started.promise, { options, file: files[0], stopping: stopping.promise, log })
  log.debug({ config: describeConfig(config) }, 'configuration')
  for (const warning of warnings) log.warn(warning)
  // Other commands do not load the server, and a wrong configuration is reported without it.
  const [{ startServer }, { startNotice }, { keepServerSmall }] = await Promise.all([
    import('./server/startup/server.ts'),
    import('./server/startup/start-notice.ts'),
    import('./server/startup/v8-flags.ts'),
  ])
  const server = await startServer({
    config,
    version,
    log,
    onFatal: (error) => {
      log.fatal({ err: error }, 'cannot continue')
      stopping.resolve(1)
    },
  })
  try {
    pinProgramFiles()
  } catch (error) {
    log.warn({ err: error }, 'cannot keep the program files open; stop the mirror before you upgrade it')
  }
  keepServerSmall()
  started.resolve(server)
  process.stdout.write(startNotice(config, server, files[0]?.path ?? options.config))
  const exitCode = await stopping.promise
  await server.close(STOP_GRACE_MS)
  log.info('stopped')
  process.exitCode = exitCode
}

function listenForSignals(log: Log, stopping: PromiseWithResolvers<number>): void {
  let told: { readonly signal: NodeJS.Signals; readonly at: number } | undefined
  const onSignal = (signal: NodeJS.Signals): void => {
    if (told?.signal === signal && performance.now() - told.at < SAME_SIGNAL_MS) return
    if (told !== undefined) process.exit(0)
    told = { signal, at: performance.now() }
    log.info({ signal }, 'stopping: running downloads may finish')
    stopping.resolve(0)
  }
  process.on('SIGTERM', onSignal)
  process.on('SIGINT', onSignal)
}

/** Reloads the configuration on SIGHUP and when its file changes, from the start of the server until it stops. */
function reloadOnChange(
  started: Promise<RunningServer>,
  parts: {
    options: ConfigOptions
    file: { path: string; text: string } | undefined
    stopping: Promise<unknown>
    log: Log
  },
): void {
  const { options, file, stopping, log } = parts
  if (file === undefined) {
    process.on('SIGHUP', () => log.warn('SIGHUP is ignored: the mirror has no configuration file to read again'))
    return
  }
  // With its path given, a deleted file is an error instead of the defaults.
  const load = () => loadConfigFor({ ...options, config: file.path }, { onWarning: (text) => log.warn(text) })
  const stopped = new AbortController()
  void stopping.then(() => stopped.abort())
  const reload = async (cause: 'signal' | 'file' | 'completeFile'): Promise<void> => {
    if (!stopped.signal.aborted) await (await started).reload(load, cause)
  }
  process.on('SIGHUP', () => void reload('signal'))
  void watchFile(file, (text) => reload(hasEndMarker(text) ? 'completeFile' : 'file'), stopped.signal)
}

/** Wrong use is 2, and a failure is 1. */
function exitCodeOf(error: unknown): number {
  // To the caller of `exec`, 0 and 2 are results of the command, as of `plan -detailed-exitcode`.
  if (args[0] === 'exec') return args.length === 2 && /^(?:-h|--help)$/.test(args[1] ?? '') ? 0 : 1
  if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : 2
  return error instanceof CommandError ? error.exitCode : 1
}

function report(error: unknown): void {
  process.exitCode = exitCodeOf(error)
  // Commander has printed its message, or the reader of the output is gone.
  if (!(error instanceof CommanderError) && process.exitCode !== 0) reportFailure(error)
}

// `terramirror … | head` closes the pipe early, and the program that reads the log may end before the mirror: neither is a
// reason to crash.
for (const output of [process.stdout, process.stderr]) output.on('error', () => undefined)
program.parseAsync().catch(report)
