import { readFile, stat } from 'node:fs/promises'
import { hostname } from 'node:os'
import { z } from 'zod'
import { parseJson } from '../json.ts'
import { isProcessIdInUse } from '../runtime/process-liveness.ts'

/** The content of a lock file: the process that has the lock. */
const lockHolderSchema = z.object({
  pid: z.int().positive(),
  hostname: z.string(),
  /** ISO 8601. */
  since: z.string(),
  /** A random id of this lock. */
  token: z.string(),
  /** The boot id of the machine, if it has one. It differs between machines of the same name, and after each reboot. */
  bootId: z.string().optional(),
  /** When the process started, in ticks since boot. It differs between processes that had the same pid. */
  processStart: z.string().optional(),
  /** Device and inode of the directory. If they differ from the real ones, the directory is a copy. */
  folder: z.string().optional(),
  /** How `serve` was started, so that `healthcheck` finds its listener. */
  serve: z.object({ configFile: z.string().optional(), listenOverrides: z.array(z.string()) }).optional(),
})
export type LockHolder = z.infer<typeof lockHolderSchema>

/**
 * Describes this process, for a new lock on `directory`.
 * @throws plain system errors
 */
export async function createDirectoryLockHolder(token: string, directory: string): Promise<LockHolder> {
  const bootId = await findBootId()
  const start = (await findProcess(process.pid))?.start
  return {
    pid: process.pid,
    hostname: hostname(),
    since: new Date().toISOString(),
    token,
    folder: await getDirectoryId(directory),
    ...(bootId === undefined ? {} : { bootId }),
    ...(start === undefined ? {} : { processStart: start }),
  }
}

/** Parses a lock file; undefined if it is incomplete. */
export function parseLockHolder(text: string): LockHolder | undefined {
  return lockHolderSchema.safeParse(parseJson(text)).data
}

/** True if the holder runs, or ran, on this machine. Only then does `isLockHolderAlive` work. */
export function isLockHolderLocal(holder: LockHolder, thisProcess: LockHolder): boolean {
  if (holder.hostname !== thisProcess.hostname) return false
  return holder.bootId === undefined || thisProcess.bootId === undefined || holder.bootId === thisProcess.bootId
}

/** True if the holder still runs: a process has its pid and its start time. */
export async function isLockHolderAlive(holder: LockHolder, thisProcess: LockHolder): Promise<boolean> {
  if (!isProcessIdInUse(holder.pid)) return false
  const found = await findProcess(holder.pid)
  // A zombie: killed, but its parent has not collected it yet.
  if (found !== undefined && 'ZX'.includes(found.state)) return false
  if (found !== undefined && holder.processStart !== undefined) return found.start === holder.processStart
  // Without start times, only this is certain: if the holder has our own pid, it is gone.
  return holder.pid !== thisProcess.pid
}

/**
 * True if `isLockHolderAlive` tells whether the directory is in use. It does not for another machine's lock, or for
 * one that came with a copy of a directory. A share that is mounted twice looks like such a copy.
 */
export function canCheckLockHolder(holder: LockHolder, thisProcess: LockHolder): boolean {
  const isCopy = holder.folder !== undefined && holder.folder !== thisProcess.folder
  return isLockHolderLocal(holder, thisProcess) && !isCopy
}

async function getDirectoryId(directory: string): Promise<string> {
  const { dev, ino } = await stat(directory, { bigint: true })
  return `${dev}:${ino}`
}

/** From `/proc/PID/stat` (proc_pid_stat(5), fields 3 and 22); undefined where there is none. */
async function findProcess(pid: number): Promise<{ state: string; start: string } | undefined> {
  const text = await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => undefined)
  // The name of the program comes before, in parentheses, and may contain spaces and parentheses.
  const [state, ...rest] = text?.slice(text.lastIndexOf(')') + 2).split(' ') ?? []
  const start = rest[18]
  return state === undefined || start === undefined ? undefined : { state, start }
}

async function findBootId(): Promise<string | undefined> {
  const text = await readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => undefined)
  return text?.trim()
}
