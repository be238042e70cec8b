import { randomUUID } from 'node:crypto'
import { open, readFile, rm, stat, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { MirrorError } from '../errors.ts'
import type { Log } from '../log.ts'
import {
  describeThisProcess,
  isAlive,
  isOfOtherDirectory,
  isOnThisMachine,
  type LockHolder,
  parseLockHolder,
} from './lock-holder.ts'
import { errnoOf, unlessMissing } from './storage-error.ts'

const HEARTBEAT_MS = 10_000
/** A process on another machine counts as gone after this time without a heartbeat. */
export const SILENT_MS = 45_000
/** An incomplete lock file is still being written, or its writer was killed. */
const TORN_MS = 2000
/** A takeover needs milliseconds. After this time, its process was killed. */
const TAKEOVER_MS = 5000
const STEP_MS = 50
const MAX_ATTEMPTS = 300
const KINDS = { dataDir: 'data directory', stateDir: 'state directory' } as const

export interface FolderLockOptions {
  /** Absolute. */
  readonly folder: string
  /** The configuration key of the directory. */
  readonly key: 'dataDir' | 'stateDir'
  readonly log: Log
  /** Called once if another process takes over the directory. Then this process must stop writing. */
  readonly onLost?: (() => void) | undefined
  /** 10,000 if not given. */
  readonly heartbeatMs?: number
}

interface SeenLock {
  readonly text: string
  readonly ageMs: number
}

/**
 * The lock of a data directory or state directory, which only one process may write. The file `lock` names that process. If it has
 * ended on this machine, the lock is free at once. If it runs on another machine (on a shared volume), or the lock came with a
 * copy of the directory, it is free when its heartbeat, the time of the file, is older than 45 seconds. So the clocks of these
 * machines must agree within that time.
 */
export class FolderLock implements AsyncDisposable {
  readonly #file: string
  readonly #text: string
  readonly #options: FolderLockOptions
  readonly #timer: NodeJS.Timeout
  #beat: Promise<void> | undefined
  #ended = false

  private constructor(file: string, text: string, options: FolderLockOptions) {
    this.#file = file
    this.#text = text
    this.#options = options
    this.#timer = setInterval(() => this.#startBeat(), options.heartbeatMs ?? HEARTBEAT_MS).unref()
  }

  /**
   * Takes the lock. The caller disposes of it to release it.
   * @throws MirrorError `CONFIGURATION` if another process has it; plain system errors otherwise.
   */
  static async acquire(options: FolderLockOptions): Promise<FolderLock> {
    const file = join(options.folder, 'lock')
    const us = await describeThisProcess(randomUUID(), options.folder)
    const text = `${JSON.stringify(us, null, 2)}\n`
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
      await createLock(file, text)
      const seen = await readLock(file)
      if (seen?.text === text) return new FolderLock(file, text, options)
      if (seen === undefined) continue
      if (await isStale(seen, us, options)) await deleteIfStale(file, us, options)
      else await delay(STEP_MS)
    }
    const message = `Cannot lock ${KINDS[options.key]} ${options.folder}: other processes are trying at the same time.`
    throw new MirrorError('CONFIGURATION', message, { key: options.key, isInUse: true })
  }

  /** Deletes the lock if it is still ours. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#ended) return
    this.#end()
    await this.#beat
    if ((await readLock(this.#file))?.text === this.#text) await rm(this.#file, { force: true })
  }

  get #kind(): string {
    return KINDS[this.#options.key]
  }

  #end(): void {
    this.#ended = true
    clearInterval(this.#timer)
  }

  #startBeat(): void {
    this.#beat ??= this.#heartbeat()
      .catch((error: unknown) => this.#options.log.warn({ err: error }, `cannot renew the lock of the ${this.#kind}`))
      .finally(() => {
        this.#beat = undefined
      })
  }

  async #heartbeat(): Promise<void> {
    if ((await this.#renew()) || this.#ended) return
    // The file was only deleted, not taken over.
    if (await createLock(this.#file, this.#text)) {
      this.#options.log.warn({ lock: this.#file }, `the lock of the ${this.#kind} was missing; wrote it again`)
      return
    }
    this.#end()
    const holder = (await readLock(this.#file))?.text
    this.#options.log.fatal({ lock: this.#file, holder }, `another process has taken the ${this.#kind}`)
    this.#options.onLost?.()
  }

  /** False if the lock is not ours now. */
  async #renew(): Promise<boolean> {
    if ((await readLock(this.#file))?.text !== this.#text) return false
    const now = new Date()
    const touching = utimes(this.#file, now, now).catch(async (error: unknown) => {
      // Only the owner of a file may set its times. Where the mount options choose the owner, writing still updates them.
      if (errnoOf(error) !== 'EPERM') throw error
      await using handle = await open(this.#file, 'r+')
      if ((await handle.readFile('utf8')) === this.#text) await handle.write(this.#text, 0)
    })
    await unlessMissing(touching, undefined)
    return true
  }
}

/** False if there is a lock already. */
async function createLock(file: string, text: string): Promise<boolean> {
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
    if (errnoOf(error) === 'EEXIST') return false
    throw error
  }
}

async function readLock(file: string): Promise<SeenLock | undefined> {
  const text = await unlessMissing(readFile(file, 'utf8'), undefined)
  const facts = await unlessMissing(stat(file), undefined)
  if (text === undefined || facts === undefined) return undefined
  return { text, ageMs: Date.now() - facts.mtimeMs }
}

/** @throws MirrorError `CONFIGURATION` if the holder is still running. */
async function isStale(seen: SeenLock, us: LockHolder, { folder, key }: FolderLockOptions): Promise<boolean> {
  const holder = parseLockHolder(seen.text)
  if (holder === undefined) return seen.ageMs > TORN_MS
  const here = isOnThisMachine(holder, us)
  // The lock came with a copy, and its heartbeats go to the original directory. A share that is mounted twice looks the same.
  const isCopy = here && isOfOtherDirectory(holder, us)
  const isSilent = seen.ageMs > SILENT_MS
  if (here && !isCopy ? !(await isAlive(holder, us)) : isSilent) return true
  const who = `process ${holder.pid} on ${holder.hostname} has been writing to it since ${holder.since}`
  const again = `start again in ${SILENT_MS / 1000} seconds`
  const advice = isCopy
    ? `If this directory is a copy of that process's directory, delete the lock file, or ${again}`
    : here
      ? `Stop that process, or choose another ${key}`
      : `If that machine is gone, ${again}`
  const message = `Only one process may write to a ${KINDS[key]}, and ${who} (lock file ${join(folder, 'lock')}). ${advice}.`
  throw new MirrorError('CONFIGURATION', message, { key, isInUse: true })
}

/**
 * Deletes the lock if it is still stale. Starters do this one at a time, under a second lock file: otherwise a slow one could
 * delete the lock that a fast one has just written.
 */
async function deleteIfStale(file: string, us: LockHolder, options: FolderLockOptions): Promise<void> {
  const takeover = `${file}.takeover`
  // It is empty, so that it also fits on a full disk.
  if (!(await createLock(takeover, ''))) {
    const other = await readLock(takeover)
    if (other !== undefined && Math.abs(other.ageMs) > TAKEOVER_MS) await rm(takeover, { force: true })
    await delay(STEP_MS)
    return
  }
  try {
    const seen = await readLock(file)
    if (seen === undefined || !(await isStale(seen, us, options))) return
    await rm(file, { force: true })
    options.log.warn(
      { lock: file, holder: seen.text },
      `took over the ${KINDS[options.key]} of a process that no longer runs`,
    )
  } finally {
    await rm(takeover, { force: true })
  }
}
