import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { SILENT_MS } from '../base/files/folder-lock.ts'
import {
  describeThisProcess,
  isAlive,
  isOfOtherDirectory,
  isOnThisMachine,
  parseLockHolder,
} from '../base/files/lock-holder.ts'
import type { CheckContext } from './check-context.ts'
import { type Finding, findingsAbout } from './finding.ts'

/** Which process writes to the data directory. `elsewhere`: one of another machine or container. */
export type LockState =
  | { readonly kind: 'free' }
  | { readonly kind: 'running' | 'elsewhere' | 'stale'; readonly holder: string }

/** Reads the lock of a data directory, without touching it. */
export async function findLockState(dataDir: string): Promise<LockState> {
  const file = join(dataDir, 'lock')
  const text = await readFile(file, 'utf8').catch(() => undefined)
  const facts = await stat(file).catch(() => undefined)
  if (text === undefined || facts === undefined) return { kind: 'free' }
  const holder = parseLockHolder(text)
  if (holder === undefined) return { kind: 'stale', holder: `an unknown process (${file} is damaged)` }
  const name = `process ${holder.pid} on ${holder.hostname}, since ${holder.since}`
  const us = await describeThisProcess('', dataDir)
  if (isOnThisMachine(holder, us) && !isOfOtherDirectory(holder, us))
    return { kind: (await isAlive(holder, us)) ? 'running' : 'stale', holder: name }
  return { kind: Date.now() - facts.mtimeMs > SILENT_MS ? 'stale' : 'elsewhere', holder: name }
}

/** Whether a mirror writes here, or could. */
export function judgeLock(state: LockState, { config: { dataDir }, otherUser }: CheckContext): Finding {
  const about = findingsAbout('lock')
  if (state.kind === 'free' && otherUser !== undefined) return about.closed(join(dataDir, 'lock'), otherUser)
  if (state.kind === 'free') return about.ok('not locked: the mirror is not running')
  if (state.kind === 'running') return about.ok(`the mirror is running: ${state.holder}`)
  if (state.kind === 'stale') {
    return about.warning(
      `left by ${state.holder}, which no longer runs: it was killed, or its machine stopped`,
      'Nothing to do: the next start replaces it.',
    )
  }
  return about.problem(
    `another machine or container writes to ${dataDir}: ${state.holder}`,
    'Only one process may write to a data directory: stop that one, or choose another dataDir here.',
  )
}
