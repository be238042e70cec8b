import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import { attempt, MirrorError } from '../base/errors.ts'
import { parseSize } from '../config/units.ts'

const DEFAULT_CACHE_BYTES = 10_000_000_000

/** The root directory for a user without a home, such as a container's arbitrary user ID. */
export function findHome(): string {
  return attempt(homedir) ?? '/'
}

/** Where the built-in mirror and the unpacked providers of this user are. It may not exist yet. */
export function findCacheDirectory(env = process.env): string {
  if (env.TERRAMIRROR_CACHE_DIR) return resolve(env.TERRAMIRROR_CACHE_DIR)
  const system = process.platform === 'darwin' ? join(findHome(), 'Library', 'Caches') : join(findHome(), '.cache')
  return resolve(env.XDG_CACHE_HOME || env.LOCALAPPDATA || system, 'terramirror')
}

/** Where the settings of the built-in mirror and the logins of this user are. It may not exist yet. */
export function findConfigDirectory(env = process.env): string {
  if (env.TERRAMIRROR_CONFIG_DIR) return resolve(env.TERRAMIRROR_CONFIG_DIR)
  return resolve(env.XDG_CONFIG_HOME || env.APPDATA || join(findHome(), '.config'), 'terramirror')
}

/** The most bytes that the cache directory may hold. @throws MirrorError `CONFIGURATION` */
export function findCacheLimit({ TERRAMIRROR_CACHE_SIZE: text } = process.env): number {
  const bytes = text ? parseSize(text) : DEFAULT_CACHE_BYTES
  if (bytes !== undefined && bytes > 1) return bytes
  throw new MirrorError('CONFIGURATION', 'TERRAMIRROR_CACHE_SIZE: expected a size with its unit, such as 20GB', {})
}
