import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  canCheckLockHolder,
  createDirectoryLockHolder,
  isLockHolderAlive,
  parseLockHolder,
} from '../base/files/lock-holder.ts'
import { findLockDirectory } from '../base/files/lock-location.ts'
import { type LoadConfigOptions, loadConfig } from '../config/load.ts'
import type { Config } from '../config/schema.ts'
import { listListenOverrides } from './config-options.ts'

const PORT_OVERRIDE = 'listen.port='

/**
 * The `--set` values for `listen` of the mirror that runs on this machine, with this data directory and configuration
 * file. Empty if there is no such mirror, or if this user cannot read its lock. Unless it `mustRun`, a killed mirror
 * counts, because another one may respond at its configured port.
 */
export async function readListenOverrides(
  dataDir: string,
  configFile: string | undefined,
  { mustRun = false } = {},
): Promise<string[]> {
  const directory = findLockDirectory(dataDir)
  const holder = parseLockHolder(await readFile(join(directory, 'lock'), 'utf8').catch(() => ''))
  if (holder?.serve === undefined || holder.serve.configFile !== configFile) return []
  const thisProcess = await createDirectoryLockHolder('', directory)
  if (!canCheckLockHolder(holder, thisProcess)) return []
  return mustRun && !(await isLockHolderAlive(holder, thisProcess)) ? [] : holder.serve.listenOverrides
}

/**
 * Loads a configuration, with the port that the running `serve` was given, unless the options override `listen`
 * themselves. It ignores port 0 and the other overrides, such as `listen.tls=off`, which leave the URL unknown.
 * @throws MirrorError `CONFIGURATION`
 */
export async function loadConfigOfRunningMirror(options: Omit<LoadConfigOptions, 'onFile'>): Promise<Config> {
  const files: string[] = []
  const config = await loadConfig({ ...options, onFile: ({ path }) => files.push(path) })
  if (listListenOverrides(options).length > 0) return config
  const overrides = await readListenOverrides(config.dataDir, files[0], { mustRun: true })
  const port = Number(overrides.findLast((each) => each.startsWith(PORT_OVERRIDE))?.slice(PORT_OVERRIDE.length))
  return port > 0 ? { ...config, listen: { ...config.listen, port } } : config
}
