import { lstatSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import { MirrorError, tryOrUndefined } from '../base/errors.ts'
import { parseByteSize } from '../config/units.ts'
import { isPrivateDirectory, isWritableByOthers } from './directory-permissions.ts'

const DEFAULT_CACHE_BYTES = 10_000_000_000

/** A process keeps its choice, so that the directory that it uses is the one that it has checked. */
const chosenCaches = new Map<string, string>()

/** Falls back to `/` for a user without a home, such as a container's arbitrary user ID. */
export function findHomeDirectory(): string {
  return tryOrUndefined(homedir) ?? '/'
}

/** Where the built-in mirror and the unpacked providers of this user are. It may not exist yet. */
export function findClientCacheDirectory(): string {
  const configured = findConfiguredClientCacheDirectory()
  const chosen = chosenCaches.get(configured) ?? choosePrivateDirectory(configured)
  chosenCaches.set(configured, chosen)
  return chosen
}

/** On a volume that others can write to, the first of `user-UID`, `user-UID-2` and so on that is private or unused. */
function choosePrivateDirectory(volume: string): string {
  const [user, stats] = [process.geteuid?.(), tryOrUndefined(() => statSync(volume))]
  if (user === undefined || !stats?.isDirectory() || !isWritableByOthers(stats)) return volume
  for (let number = 1; ; number++) {
    const directory = join(volume, number === 1 ? `user-${user}` : `user-${user}-${number}`)
    const found = tryOrUndefined(() => lstatSync(directory))
    if (found === undefined || isPrivateDirectory(found)) return directory
  }
}

/** The cache directory as the environment names it. Other users may be able to write to it. */
export function findConfiguredClientCacheDirectory(env = process.env): string {
  if (env.TERRAMIRROR_CACHE_DIR) return resolve(env.TERRAMIRROR_CACHE_DIR)
  const system =
    process.platform === 'darwin' ? join(findHomeDirectory(), 'Library', 'Caches') : join(findHomeDirectory(), '.cache')
  return resolve(env.XDG_CACHE_HOME || env.LOCALAPPDATA || system, 'terramirror')
}

/** Where the settings of the built-in mirror and the logins of this user are. It may not exist yet. */
export function findUserConfigDirectory(env = process.env): string {
  if (env.TERRAMIRROR_CONFIG_DIR) return resolve(env.TERRAMIRROR_CONFIG_DIR)
  return resolve(env.XDG_CONFIG_HOME || env.APPDATA || join(findHomeDirectory(), '.config'), 'terramirror')
}

/**
 * The most bytes that the cache directory may hold.
 * @throws MirrorError `CONFIGURATION`
 */
export function findClientCacheSizeLimit({ TERRAMIRROR_CACHE_SIZE: text } = process.env): number {
  const bytes = text ? parseByteSize(text) : DEFAULT_CACHE_BYTES
  if (bytes !== undefined && bytes > 1) return bytes
  throw new MirrorError('CONFIGURATION', 'TERRAMIRROR_CACHE_SIZE: expected a size with its unit, such as 20GB', {})
}
