import { hash } from 'node:crypto'
import { readFile, readlink, stat } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { decodeTextFileOrProblem } from '../../base/files/text-file.ts'
import { getKernelBootId } from '../directory-lock.ts'
import { findClientCacheDirectory, findClientCacheSizeLimit, findUserConfigDirectory } from '../user-directories.ts'
import { getBuiltInMirrorConfigPath } from './local-files.ts'

/** The variables that change how the built-in mirror reaches origins. */
const NETWORK_VARIABLES =
  /^(?:(?:https?|no)_proxy|SSL_CERT_(?:FILE|DIR)|OPENSSL_CONF|NODE_(?:EXTRA_CA_CERTS|USE_SYSTEM_CA|OPTIONS))$/i
/** What Node.js and git need in order to run. Any job's values will do. */
const SYSTEM_VARIABLES =
  /^(?:PATH|PATHEXT|LD_LIBRARY_PATH|TMPDIR|TZ|NODE_COMPILE_CACHE|MALLOC_ARENA_MAX|TERRAMIRROR_IDLE_TIMEOUT)$/i

/** The settings that a command requires of a background process. */
export interface BuiltInMirrorSettings {
  /** Equal for commands that may share a process. */
  readonly id: string
  /** The whole environment of that process. */
  readonly env: NodeJS.ProcessEnv
}

/** `registryTokens` are `TF_TOKEN_*` variables for registries to serve in addition. The cache directory must exist. */
export async function readBuiltInMirrorSettings(
  registryTokens: NodeJS.ProcessEnv = {},
): Promise<BuiltInMirrorSettings> {
  const file = getBuiltInMirrorConfigPath()
  const decoded = decodeTextFileOrProblem(await readFile(file).catch(() => Buffer.alloc(0)))
  const text = 'text' in decoded ? decoded.text : decoded.problem
  const listPlaceholders = (kind: string): string[] =>
    [...text.matchAll(new RegExp(`\\$\\{${kind}:([^}]+)\\}`, 'g'))].map(([, name = '']) => name)
  const select = (names: RegExp): string[] => Object.keys(process.env).filter((name) => names.test(name))
  const pick = (names: string[]) => Object.fromEntries(names.sort().map((name) => [name, process.env[name]]))
  const relevant = {
    ...pick([...select(NETWORK_VARIABLES), ...listPlaceholders('env')]),
    ...registryTokens,
    TERRAMIRROR_CACHE_DIR: findClientCacheDirectory(),
    TERRAMIRROR_CACHE_SIZE: `${findClientCacheSizeLimit()}B`,
    TERRAMIRROR_CONFIG_DIR: findUserConfigDirectory(),
  }
  const facts = await Promise.all([
    // npm gives the files of every version the same modification time.
    stat(process.argv[1] ?? '').then(({ ctimeMs }) => ctimeMs, String),
    // A copy of the cache has the state file of the original.
    stat(findClientCacheDirectory()).then(({ ino }) => ino),
    ...listPlaceholders('file').map((name) => readFile(resolve(dirname(file), name), 'utf8').catch(() => '')),
    // A process in another container has another network and other files, and ends with that container.
    ...['net', 'pid', 'mnt'].map((name) => readlink(`/proc/self/ns/${name}`).catch(() => '')),
  ])
  return {
    id: hash('sha256', JSON.stringify([relevant, text, facts, getKernelBootId()])),
    env: { MALLOC_ARENA_MAX: '2', ...pick(select(SYSTEM_VARIABLES)), ...relevant },
  }
}
