import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import {
  canCheckLockHolder,
  createDirectoryLockHolder,
  isLockHolderAlive,
  parseLockHolder,
} from '../base/files/lock-holder.ts'
import { findLockDirectory } from '../base/files/lock-location.ts'
import { DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS } from '../base/files/take-lock.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** Which process writes to the data directory. `elsewhere` is a process on another machine or in another container. */
export type DataDirLockState =
  { readonly kind: 'free' } | { readonly kind: 'running' | 'elsewhere' | 'stale'; readonly holder: string }

/** Reads the lock of a data directory, without touching it. */
export async function readDataDirLockState(dataDir: string): Promise<DataDirLockState> {
  const directory = findLockDirectory(dataDir)
  const file = join(directory, 'lock')
  const text = await readFile(file, 'utf8').catch(() => undefined)
  const stats = await stat(file).catch(() => undefined)
  if (text === undefined || stats === undefined) return { kind: 'free' }
  const holder = parseLockHolder(text)
  if (holder === undefined) return { kind: 'stale', holder: `an unknown process (${file} is damaged)` }
  const name = `process ${holder.pid} on ${holder.hostname}, since ${holder.since}`
  const thisProcess = await createDirectoryLockHolder('', directory)
  if (canCheckLockHolder(holder, thisProcess))
    return { kind: (await isLockHolderAlive(holder, thisProcess)) ? 'running' : 'stale', holder: name }
  return { kind: Date.now() - stats.mtimeMs > DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS ? 'stale' : 'elsewhere', holder: name }
}

/** Reports whether a mirror holds the data directory's lock, or could acquire it. */
export function diagnoseDataDirLock(
  state: DataDirLockState,
  { config: { dataDir }, otherUser }: DoctorContext,
): DoctorFinding {
  const report = createDoctorFindingFactory('lock')
  if (state.kind === 'free' && otherUser !== undefined) return report.inaccessible(join(dataDir, 'lock'), otherUser)
  if (state.kind === 'free') return report.ok('not locked: the mirror is not running')
  if (state.kind === 'running') return report.ok(`the mirror is running: ${state.holder}`)
  if (state.kind === 'stale') {
    return report.warning(
      `left by ${state.holder}, which no longer runs: it was killed, or its machine stopped`,
      'Nothing to do: the next start replaces it.',
    )
  }
  return report.problem(
    `another machine or container writes to ${dataDir}: ${state.holder}`,
    'Only one process may write to a data directory: stop that one, or choose another dataDir here.',
  )
}
