import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { canCheckLockHolder, createDirectoryLockHolder, parseLockHolder } from '../../base/files/lock-holder.ts'
import { findLockDirectory } from '../store/disk/lock-directory.ts'

/**
 * The `--set` values for `listen` of the mirror that runs on this machine, with this data directory and configuration
 * file. Empty if there is no such mirror, or if this user cannot read its lock. A killed mirror counts, because another
 * one may respond at its configured port.
 */
export async function readListenOverrides(dataDir: string, configFile: string | undefined): Promise<string[]> {
  const directory = findLockDirectory(dataDir)
  const holder = parseLockHolder(await readFile(join(directory, 'lock'), 'utf8').catch(() => ''))
  if (holder?.serve === undefined || holder.serve.configFile !== configFile) return []
  const thisProcess = await createDirectoryLockHolder('', directory)
  return canCheckLockHolder(holder, thisProcess) ? holder.serve.listenOverrides : []
}
