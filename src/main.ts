#!/usr/bin/env node
import { existsSync, readFileSync } from 'node:fs'
import { CommanderError } from 'commander'
import { nextPoll } from './base/concurrency/next-poll.ts'
import { MirrorError } from './base/errors.ts'
import type { Log } from './base/log.ts'
import { keepOwnCodeFilesOpen } from './base/runtime/own-code-files.ts'
import { PROJECT_ROOT_URL } from './base/runtime/project-root.ts'
import { listenForHangup } from './base/runtime/service-signals.ts'
import { CommandError } from './command-line/command-error.ts'
import { type ConfigCliOptions, listListenOverrides, loadConfigFromOptions } from './command-line/config-options.ts'
import { printCommandFailure } from './command-line/report-failure.ts'
import { isInContainerImage } from './config/image-defaults.ts'
import { redactConfig } from './config/redact-config.ts'
import type { Config } from './config/schema.ts'
import { CONFIG_POLL_MS, ConfigWatcher, type FileContents, type ReloadCause } from './config/watch.ts'
import { createCliProgram } from './program.ts'
import type { RunningServer } from './server/startup/server.ts'

/** npm and sudo forward a signal that the whole process group got, so a repetition within this time does not count. */
const DUPLICATE_SIGNAL_MS = 500
/** Running downloads get this long when the process is told to stop. */
const STOP_GRACE_MS = 30_000

const { version } = JSON.parse(readFileSync(new URL('package.json', PROJECT_ROOT_URL), 'utf8')) as { version: string }
/** The build writes this file. */
const COMMIT = new URL('commit.txt', import.meta.url)

const args = process.argv.slice(2)
const program = await createCliProgram({
  version: existsSync(COMMIT) ? `${version} (commit ${readFileSync(COMMIT, 'utf8')})` : version,
  // The arguments of `exec` are another program's, and name none of our commands.
  args: args[0] === 'exec' ? args.slice(0, 1) : args,
  serve,
})

/** Serves until SIGTERM or SIGINT, then shuts down gracefully. A second signal exits immediately. */
async function serve(options: ConfigCliOptions): Promise<void> {
  const warnings: string[] = []
  const files: { path: string }[] = []
  const watcher = new ConfigWatcher()
  const config = await watcher.track((read) =>
    loadConfigFromOptions(options, {
      isForServer: true,
      onWarning: (text) => warnings.push(text),
      onFile: (file) => files.push(file),
      read,
    }),
  )
  const { createLog, createBufferedLogSink } = await import('./base/log.ts')
  const log = createLog(config.log, createBufferedLogSink(process.stderr))
  const stopping = Promise.withResolvers<number>()
  // Must precede the start, because PID 1 in a container ignores signals for which it has no handler.
  listenForSignals(log, stopping)
  const stopped = new AbortController()
  void stopping.promise.then(() => stopped.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is stopping', {})))
  const started = Promise.withResolvers<RunningServer>()
  reloadOnChange(started.promise, { options, config, file: files[0], watcher, stopped: stopped.signal, log })
  log.debug({ config: redactConfig(config) }, 'configuration')
  for (const warning of warnings) log.warn(warning)
  // Other commands do not load the server, and a wrong configuration is reported without it.
  const [{ startServer }, { formatStartNotice }, { applyLowMemoryV8Flags }] = await Promise.all([
    import('./server/startup/server.ts'),
    import('./server/startup/start-notice.ts'),
    import('./server/startup/v8-flags.ts'),
  ])
  await watchNamedFiles(watcher, config)
  // Importing a seed gains more from these options than the rest of the start loses.
  if (config.seed !== undefined) applyLowMemoryV8Flags()
  const server = await startServer({
    config,
    version,
    log,
    listWatchedFiles: () => watcher.files,
    lock: {
      waitSignal: stopped.signal,
      serve: { configFile: files[0]?.path, listenOverrides: listListenOverrides(options) },
    },
    interrupt: stopped.signal,
    onFatal: (error) => {
      log.fatal({ err: error }, 'cannot continue')
      stopping.resolve(1)
    },
  }).catch((error: unknown) => {
    if (error !== stopped.signal.reason) throw error
  })
  if (server === undefined) {
    log.info(config.seed === undefined ? 'stopped' : 'stopped; the next start imports the rest of the seed')
    process.exitCode = await stopping.promise
    return
  }
  try {
    keepOwnCodeFilesOpen()
  } catch (error) {
    log.warn({ err: error }, 'cannot keep the program files open; stop the mirror before you upgrade it')
  }
  applyLowMemoryV8Flags()
  void server.checkParent()
  started.resolve(server)
  const serverInfo = { ...server, isInImage: isInContainerImage() }
  process.stdout.write(formatStartNotice(config, serverInfo, files[0]?.path ?? options.config))
  const exitCode = await stopping.promise
  await server.close(STOP_GRACE_MS)
  log.info('stopped')
  process.exitCode = exitCode
}

function listenForSignals(log: Log, stopping: PromiseWithResolvers<number>): void {
  let firstSignal: { readonly signal: NodeJS.Signals; readonly at: number } | undefined
  const onSignal = (signal: NodeJS.Signals): void => {
    if (firstSignal?.signal === signal && performance.now() - firstSignal.at < DUPLICATE_SIGNAL_MS) return
    if (firstSignal !== undefined) process.exit(0)
    firstSignal = { signal, at: performance.now() }
    log.info({ signal }, 'stopping: running downloads may finish')
    stopping.resolve(0)
  }
  process.on('SIGTERM', onSignal)
  process.on('SIGINT', onSignal)
}

/** Reloads the configuration on SIGHUP and when its files change. During the start, a reload waits for the server. */
function reloadOnChange(
  started: Promise<RunningServer>,
  parts: {
    options: ConfigCliOptions
    file: { path: string } | undefined
    watcher: ConfigWatcher
    config: Config
    stopped: AbortSignal
    log: Log
  },
): void {
  const { options, config, file, watcher, stopped, log } = parts
  const isPipe = file === undefined && watcher.path !== undefined
  const load = async (changed?: FileContents): Promise<Config> => {
    if (isPipe && changed === undefined) return config
    // With its path given, a deleted file is an error instead of the defaults.
    const source = { ...options, ...(watcher.path && { config: watcher.path }) }
    const loaded = await watcher.track(
      (read) => loadConfigFromOptions(source, { read, isForServer: true, onWarning: (text) => log.warn(text) }),
      changed,
    )
    // The running `parent` stays in use until a restart.
    await watchNamedFiles(watcher, { ...loaded, ...(config.parent && { parent: config.parent }) })
    return loaded
  }
  const reload = async (cause: ReloadCause, changed?: FileContents): Promise<void> => {
    if (!stopped.aborted) await (await started).reload(() => load(changed), cause)
  }
  listenForHangup(() => {
    const hasFile = watcher.path !== undefined && !isPipe
    if (hasFile || config.seed !== undefined) void reload('signal')
    else log.warn('SIGHUP is ignored: the mirror has no configuration file to read again')
  })
  void started.then(() => watcher.watch(reload, () => nextPoll(stopped, CONFIG_POLL_MS)))
}

async function watchNamedFiles(watcher: ConfigWatcher, config: Config): Promise<void> {
  const { listWatchedFiles } = await import('./server/startup/file-check.ts')
  await watcher.add(await listWatchedFiles(config))
}

/** 2 for a usage error, and 1 for a failure. */
function getExitCode(error: unknown): number {
  // Callers of `exec` take 0 and 2 for results of the wrapped command, such as `plan -detailed-exitcode`.
  if (args[0] === 'exec') return args.length === 2 && /^(?:-h|--help)$/.test(args[1] ?? '') ? 0 : 1
  if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : 2
  return error instanceof CommandError ? error.exitCode : 1
}

function report(error: unknown): void {
  process.exitCode = getExitCode(error)
  // Commander has printed its message, or the reader of the output is gone.
  if (!(error instanceof CommanderError) && process.exitCode !== 0) printCommandFailure(error)
}

// Do not crash if `terramirror … | head` closes the pipe early, or if the log's reader exits before the mirror.
for (const output of [process.stdout, process.stderr]) output.on('error', () => undefined)
program.parseAsync().catch(report)
