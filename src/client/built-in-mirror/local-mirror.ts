import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, rmSync } from 'node:fs'
import { access, constants, mkdir, open, readdir, readFile, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { MirrorError, tryOrUndefined } from '../../base/errors.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { NO_DEBUGGER_FLAG } from '../../base/runtime/service-signals.ts'
import { createCacheDirectory, toCacheDirectoryError } from '../cache-directory.ts'
import { lockDirectory, tryLockDirectory } from '../directory-lock.ts'
import { MirrorConnection, type MirrorEndpoint } from '../mirror-connection.ts'
import { findClientCacheDirectory } from '../user-directories.ts'
import {
  type BuiltInMirrorInstancePaths,
  type BuiltInMirrorProcessInfo,
  chooseExtraBuiltInMirrorInstance,
  EXIT_DATA_DIRECTORY_IN_USE,
  getBuiltInMirrorInstancePaths,
  listBuiltInMirrorInstances,
  readBuiltInMirrorState,
} from './local-files.ts'
import { type BuiltInMirrorSettings, readBuiltInMirrorSettings } from './local-settings.ts'

/** A process that stops first gives its running downloads 30 seconds. */
const WAIT_LIMIT_MS = 90_000
const RESPONSE_LIMIT_MS = 10_000
const START_POLL_MS = 25
const STOP_POLL_MS = 100

/**
 * Connects to a built-in mirror process with this command's settings, and to a new one if that process ends. The caller
 * disposes of the result.
 * @param registryTokens see `readBuiltInMirrorSettings`
 * @throws MirrorError `CONFIGURATION` with the reason if it does not start; `UPSTREAM_TIMEOUT`, `STORAGE_FULL`
 */
export async function connectToBuiltInMirror(registryTokens?: NodeJS.ProcessEnv): Promise<MirrorConnection> {
  const find = async (): Promise<MirrorEndpoint> => toEndpoint(await ensureLocalMirror(registryTokens))
  return new MirrorConnection(await find(), find)
}

/** Commands with equal settings share one process. A process with other settings is never stopped or waited for. */
function ensureLocalMirror(registryTokens?: NodeJS.ProcessEnv): Promise<BuiltInMirrorProcessInfo> {
  return withCacheDirectory('did not start in time', async (signal) => {
    const settings = await readBuiltInMirrorSettings(registryTokens)
    const running = await findRunning(listBuiltInMirrorInstances(), settings)
    if (running !== undefined) return running
    const startLockPath = join(findClientCacheDirectory(), 'locks', `start-${settings.id.slice(0, 16)}`)
    try {
      await using _startLock = await lockDirectory(startLockPath, signal)
      for (;;) {
        const mirror =
          (await findRunning(listBuiltInMirrorInstances(), settings)) ??
          (await startMainIfFree(settings, signal)) ??
          (await start(chooseExtraBuiltInMirrorInstance(), settings, signal))
        if (mirror !== undefined) return mirror
      }
    } finally {
      await rmdir(startLockPath).catch(() => undefined)
    }
  })
}

/**
 * The main instance, for an operator's command. Extra instances are stopped and merged into it, and their commands
 * start new ones. Until this process ends, no other command stops the main instance.
 * @throws MirrorError `CONFIGURATION`, `UPSTREAM_TIMEOUT`, `STORAGE_FULL`
 */
export function ensureMainBuiltInMirror(): Promise<BuiltInMirrorProcessInfo> {
  return withCacheDirectory('is still in use with other settings', async (signal) => {
    const settings = await readBuiltInMirrorSettings()
    // Extra instances would keep serving purged items, and miss imported ones.
    process.once('exit', signalExtraInstancesToStop)
    while ((await tryLockDirectory(findControlLock())) === undefined) {
      const running = await findRunning([getBuiltInMirrorInstancePaths()], settings)
      if (running !== undefined) return running
      await sleep(STOP_POLL_MS, undefined, { signal })
    }
    let mirror =
      listBuiltInMirrorInstances().length === 1
        ? await findRunning([getBuiltInMirrorInstancePaths()], settings)
        : undefined
    while (mirror === undefined) {
      await stopAll(signal)
      mirror = await start(getBuiltInMirrorInstancePaths(), settings, signal)
    }
    return mirror
  })
}

/**
 * Waits for any operator's command, stops all background processes, and leaves all items in the main instance.
 * @throws MirrorError `CONFIGURATION`, `UPSTREAM_TIMEOUT`, `STORAGE_FULL`
 */
export async function stopBuiltInMirror(): Promise<void> {
  if (!existsSync(getBuiltInMirrorInstancePaths().data) && listBuiltInMirrorInstances().length === 1) return
  await withCacheDirectory('is still in use', async (signal) => {
    await using _control = await lockDirectory(findControlLock(), signal)
    await stopAll(signal)
  })
}

function toEndpoint({ url, ca, token }: BuiltInMirrorProcessInfo): MirrorEndpoint {
  return { url: new URL(url), ca: [ca], getToken: async () => token }
}

export async function isBuiltInMirrorResponding(mirror: BuiltInMirrorProcessInfo): Promise<boolean> {
  using connection = new MirrorConnection(toEndpoint(mirror))
  return await connection.fetch('readyz', undefined, RESPONSE_LIMIT_MS).then(
    () => true,
    () => false,
  )
}

async function withCacheDirectory<T>(timeoutMessage: string, use: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const cache = await createCacheDirectory()
  const signal = AbortSignal.timeout(WAIT_LIMIT_MS)
  try {
    await access(cache, constants.W_OK)
    return await use(signal)
  } catch (error) {
    if (!signal.aborted) throw toCacheDirectoryError(error)
    const message = `the built-in mirror ${timeoutMessage}; "terramirror local status" lists its processes and their logs`
    throw new MirrorError('UPSTREAM_TIMEOUT', message, {}, error)
  }
}

/** Only the holder of this lock starts or stops the main instance. */
function findControlLock(): string {
  return join(findClientCacheDirectory(), 'locks', 'control')
}

async function findRunning(
  instances: readonly BuiltInMirrorInstancePaths[],
  { id }: BuiltInMirrorSettings,
): Promise<BuiltInMirrorProcessInfo | undefined> {
  for (const instance of instances) {
    const mirror = await readBuiltInMirrorState(instance)
    if (mirror?.settings === id && (await isBuiltInMirrorResponding(mirror))) return mirror
  }
  return undefined
}

async function stopAll(signal: AbortSignal): Promise<void> {
  const { mergeBuiltInMirrorCaches } = await import('./local-data.ts')
  const stop = async (instance: BuiltInMirrorInstancePaths): Promise<void> => {
    // Repeated, because a process that is just starting writes its state file later.
    while (existsSync(instance.home)) {
      await rm(instance.state, { force: true })
      await using lock = await tryLockDirectory(instance.lock)
      if (lock !== undefined && (instance.name !== undefined || (await mergeBuiltInMirrorCaches(instance)))) return
      await sleep(STOP_POLL_MS, undefined, { signal })
    }
  }
  const [main, ...extra] = listBuiltInMirrorInstances()
  await Promise.all([...extra.map(stop), rm(main.state, { force: true })])
  await stop(main)
}

function signalExtraInstancesToStop(): void {
  const [, ...extra] = listBuiltInMirrorInstances()
  for (const { state } of extra) tryOrUndefined(() => rmSync(state, { force: true }))
}

async function startMainIfFree(
  settings: BuiltInMirrorSettings,
  signal: AbortSignal,
): Promise<BuiltInMirrorProcessInfo | undefined> {
  await using control = await tryLockDirectory(findControlLock())
  const unused = control && (await tryLockDirectory(getBuiltInMirrorInstancePaths().lock))
  await unused?.[Symbol.asyncDispose]()
  return unused && (await start(getBuiltInMirrorInstancePaths(), settings, signal))
}

/** Undefined if the data directory is in use after all, or if the new process was stopped immediately. */
async function start(instance: BuiltInMirrorInstancePaths, { id, env }: BuiltInMirrorSettings, signal: AbortSignal) {
  const { name, home, log } = instance
  await mkdir(home, { recursive: true, mode: 0o700 })
  await using output = await open(log, 'w', 0o600)
  const [, program = ''] = process.argv
  // An inherited descriptor would keep the caller's `flock` or pipe open. Node.js can only put another in its place.
  const inherited = process.platform === 'win32' ? [] : (await readdir('/dev/fd').catch(() => [])).map(Number)
  const others = Array.from({ length: Math.max(2, ...inherited) - 2 }, (_, index) =>
    inherited.includes(index + 3) ? output.fd : ('ignore' as const),
  )
  const before = await readBuiltInMirrorState(instance)
  const flags = ['--max-semi-space-size=2', NO_DEBUGGER_FLAG]
  const args = [...flags, program, 'local', 'serve', ...(name === undefined ? [] : [name])]
  const child = spawn(process.execPath, args, {
    cwd: findClientCacheDirectory(),
    env: { ...env, TERRAMIRROR_SETTINGS_ID: id },
    detached: true,
    windowsHide: true,
    stdio: ['ignore', 'ignore', output.fd, ...others],
  })
  await once(child, 'spawn')
  child.unref()
  while (child.exitCode === null && child.signalCode === null) {
    const mirror = await readBuiltInMirrorState(instance)
    if (mirror?.settings === id && mirror.token !== before?.token) return mirror
    await sleep(START_POLL_MS, undefined, { signal })
  }
  if (child.exitCode === 0 || child.exitCode === EXIT_DATA_DIRECTORY_IN_USE) return undefined
  const reason = await readFile(log, 'utf8').catch((error: unknown) => `${log} cannot be read (${getErrnoCode(error)})`)
  if (name !== undefined && !existsSync(instance.data)) await rm(home, { recursive: true }).catch(() => undefined)
  const message = `the built-in mirror did not start:\n${reason.replaceAll(/^terramirror: /gm, '').trim()}`
  throw new MirrorError('CONFIGURATION', message, {})
}
