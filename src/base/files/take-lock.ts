import { randomUUID } from 'node:crypto'
import { open, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { MirrorError } from '../errors.ts'
import type { Log } from '../log.ts'
import {
  canCheckLockHolder,
  createDirectoryLockHolder,
  isLockHolderAlive,
  isLockHolderLocal,
  type LockHolder,
  parseLockHolder,
} from './lock-holder.ts'
import { fallbackIfFileMissing, getErrnoCode } from './storage-error.ts'

/** A process on another machine counts as gone after this time without a heartbeat. */
export const DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS = 45_000
/** An incomplete lock file is still being written, or its writer was killed. */
export const INCOMPLETE_LOCK_TIMEOUT_MS = 2000
/** A takeover needs milliseconds. After this time, its process was killed. */
const TAKEOVER_MS = 5000
const RETRY_DELAY_MS = 50
const EXPIRY_POLL_MS = 250
const MAX_ATTEMPTS = 300
export const DIRECTORY_LABELS = { dataDir: 'data directory', stateDir: 'state directory' } as const

/** The options that only `serve` sets. */
export interface ServeLockOptions extends Pick<LockHolder, 'serve'> {
  /** If given, a lock whose holder may be gone is waited for, until this signal aborts. */
  readonly waitSignal?: AbortSignal
}

export interface TakeLockOptions extends ServeLockOptions {
  /** Absolute. */
  readonly directory: string
  /** The setting that names the directory. */
  readonly key: 'dataDir' | 'stateDir'
  readonly log: Log
}

interface LockSnapshot {
  readonly text: string
  readonly mtimeMs: number
  readonly ageMs: number
}

/**
 * Creates the file of a `DataDirectoryLock`, in place of a stale one if need be, and returns its text.
 * @throws MirrorError `CONFIGURATION` if another process has it; the reason of `waitSignal`; plain system errors
 */
export async function takeLock(file: string, options: TakeLockOptions): Promise<string> {
  const thisProcess = await createDirectoryLockHolder(randomUUID(), options.directory)
  const text = `${JSON.stringify({ ...thisProcess, serve: options.serve }, null, 2)}\n`
  const silent = options.waitSignal && (await waitForExpiry(file, thisProcess, options))
  const mayDelete = async (seen: LockSnapshot): Promise<boolean> => {
    const isStillSilent = seen.text === silent?.text && seen.mtimeMs === silent.mtimeMs
    return isStillSilent || (await isStale(seen, thisProcess, options))
  }
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    await createLock(file, text)
    const seen = await readLock(file)
    if (seen?.text === text) return text
    if (seen === undefined) continue
    if (await mayDelete(seen)) await deleteIfStale(file, mayDelete, options)
    else await delay(RETRY_DELAY_MS)
  }
  const message = `Cannot lock ${DIRECTORY_LABELS[options.key]} ${options.directory}: other processes are trying at the same time.`
  throw new MirrorError('CONFIGURATION', message, { key: options.key, isInUse: true })
}

/** False if there is a lock already. */
export async function createLock(file: string, text: string): Promise<boolean> {
  try {
    const handle = await open(file, 'wx', 0o640)
    try {
      await handle.writeFile(text)
    } catch (error) {
      await rm(file, { force: true })
      throw error
    } finally {
      await handle.close()
    }
    return true
  } catch (error) {
    if (getErrnoCode(error) === 'EEXIST') return false
    throw error
  }
}

export async function readLock(file: string): Promise<LockSnapshot | undefined> {
  const text = await fallbackIfFileMissing(readFile(file, 'utf8'), undefined)
  const stats = await fallbackIfFileMissing(stat(file), undefined)
  if (text === undefined || stats === undefined) return undefined
  return { text, mtimeMs: stats.mtimeMs, ageMs: Date.now() - stats.mtimeMs }
}

/**
 * Waits until a lock expires, is released or changes hands, if only its heartbeat can show whether the holder runs.
 * Returns a lock that had no heartbeat for the whole timeout, but has not expired because its date is in the future.
 * @throws MirrorError `CONFIGURATION` at the first heartbeat; the reason of `waitSignal`
 */
async function waitForExpiry(
  file: string,
  thisProcess: LockHolder,
  options: TakeLockOptions,
): Promise<LockSnapshot | undefined> {
  const { key, log, waitSignal } = options
  const first = await readLock(file)
  if (first === undefined || hasExpired(first)) return
  const holder = parseLockHolder(first.text)
  if (holder === undefined || canCheckLockHolder(holder, thisProcess)) return
  const waitMs = DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS - Math.max(first.ageMs, 0)
  log.warn(
    { lock: file },
    `process ${holder.pid} on ${holder.hostname} has locked the ${DIRECTORY_LABELS[key]}, but may be gone; waiting up to ${Math.ceil(waitMs / 1000)} seconds for its lock to expire`,
  )
  const end = performance.now() + DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS
  while (performance.now() < end) {
    await delay(EXPIRY_POLL_MS)
    waitSignal?.throwIfAborted()
    const seen = await readLock(file)
    if (seen?.text !== first.text || hasExpired(seen)) return
    if (seen.mtimeMs !== first.mtimeMs) throw createInUseError(holder, options)
  }
  return first
}

function hasExpired({ ageMs }: LockSnapshot): boolean {
  return ageMs > DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS
}

/** @throws MirrorError `CONFIGURATION` if the holder is still running. */
async function isStale(seen: LockSnapshot, thisProcess: LockHolder, options: TakeLockOptions): Promise<boolean> {
  const holder = parseLockHolder(seen.text)
  if (holder === undefined) return seen.ageMs > INCOMPLETE_LOCK_TIMEOUT_MS
  if (canCheckLockHolder(holder, thisProcess)) {
    if (await isLockHolderAlive(holder, thisProcess)) throw createInUseError(holder, options)
    return true
  }
  if (hasExpired(seen)) return true
  const again = `start again in ${DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS / 1000} seconds`
  const advice = isLockHolderLocal(holder, thisProcess)
    ? `If this directory is a copy of that process's directory, delete the lock file, or ${again}`
    : `If that machine is gone, ${again}`
  throw createInUseError(holder, options, advice)
}

function createInUseError(
  holder: LockHolder,
  { directory, key }: TakeLockOptions,
  advice = `Stop that process, or choose another ${key}`,
): MirrorError {
  const who = `process ${holder.pid} on ${holder.hostname} has been writing to it since ${holder.since}`
  const message = `Only one process may write to a ${DIRECTORY_LABELS[key]}, and ${who} (lock file ${join(directory, 'lock')}). ${advice}.`
  return new MirrorError('CONFIGURATION', message, { key, isInUse: true })
}

/**
 * Deletes the lock if it is still stale. Starting processes do this one at a time, under a second lock file. Otherwise
 * a slow process could delete the lock that a fast one has just written.
 */
async function deleteIfStale(
  file: string,
  mayDelete: (seen: LockSnapshot) => Promise<boolean>,
  options: TakeLockOptions,
): Promise<void> {
  const takeover = `${file}.takeover`
  // It is empty, so that it also fits on a full disk.
  if (!(await createLock(takeover, ''))) {
    const other = await readLock(takeover)
    if (other !== undefined && Math.abs(other.ageMs) > TAKEOVER_MS) await rm(takeover, { force: true })
    await delay(RETRY_DELAY_MS)
    return
  }
  try {
    const seen = await readLock(file)
    if (seen === undefined || !(await mayDelete(seen))) return
    await rm(file, { force: true })
    options.log.warn(
      { lock: file, holder: seen.text },
      `took over the ${DIRECTORY_LABELS[options.key]} of a process that no longer uses it`,
    )
  } finally {
    await rm(takeover, { force: true })
  }
}
