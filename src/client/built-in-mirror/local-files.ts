import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { tryOrUndefined } from '../../base/errors.ts'
import { parseJsonObject } from '../../base/json.ts'
import { findClientCacheDirectory, findUserConfigDirectory } from '../user-directories.ts'

/** The exit code of a background process that found its data directory in use (`EX_TEMPFAIL`). */
export const EXIT_DATA_DIRECTORY_IN_USE = 75

const EXTRA_INSTANCE_NAME = /^[\da-f]{8}$/

/** The state file of a background process, readable only by its user. The process exits when the file is gone. */
const localMirrorStateSchema = z.object({
  pid: z.int().positive(),
  url: z.url(),
  adminUrl: z.url(),
  /** Valid for both listeners. */
  token: z.string(),
  /** PEM. TLS keeps another user from posing as the mirror at the port of a process that was killed. */
  ca: z.string(),
  /** The `id` of its `BuiltInMirrorSettings`. */
  settings: z.string(),
})
export type BuiltInMirrorProcessInfo = z.infer<typeof localMirrorStateSchema>

/**
 * The files of one background process. The main instance is in the cache directory itself. While that one is in use, a
 * command with other settings gets an extra instance, whose items are merged into the next instance that starts.
 */
export type BuiltInMirrorInstancePaths = ReturnType<typeof getBuiltInMirrorInstancePaths>

/** Without a name, the main instance. */
export function getBuiltInMirrorInstancePaths(name?: string) {
  const home = name === undefined ? findClientCacheDirectory() : join(findClientCacheDirectory(), 'extra', name)
  return {
    name,
    home,
    data: join(home, 'mirror'),
    state: join(home, 'mirror.json'),
    log: join(home, 'mirror.log'),
    /** The directory whose lock the process holds. */
    lock: join(home, 'locks', 'mirror'),
  }
}

/** The paths for a new extra instance. Its directory does not exist yet. */
export function chooseExtraBuiltInMirrorInstance(): BuiltInMirrorInstancePaths {
  return getBuiltInMirrorInstancePaths(randomBytes(4).toString('hex'))
}

/** All instances, running or not, with the main one first. */
export function listBuiltInMirrorInstances(): [BuiltInMirrorInstancePaths, ...BuiltInMirrorInstancePaths[]] {
  const entries = tryOrUndefined(() => readdirSync(join(findClientCacheDirectory(), 'extra'), { withFileTypes: true }))
  const extra = (entries ?? [])
    .filter((entry) => entry.isDirectory() && EXTRA_INSTANCE_NAME.test(entry.name))
    .map(({ name }) => getBuiltInMirrorInstancePaths(name))
  return [getBuiltInMirrorInstancePaths(), ...extra.filter(hasInstanceFiles)]
}

/** The name alone proves little, because a date or a short commit ID looks the same. */
function hasInstanceFiles({ log, lock, data }: BuiltInMirrorInstancePaths): boolean {
  return [log, lock, join(data, 'format')].some((path) => existsSync(path))
}

/** The process may have ended since it wrote the state file. */
export async function readBuiltInMirrorState({
  state,
}: BuiltInMirrorInstancePaths): Promise<BuiltInMirrorProcessInfo | undefined> {
  return localMirrorStateSchema.safeParse(parseJsonObject(await readFile(state, 'utf8').catch(() => ''))).data
}

/** The file may not exist. */
export function getBuiltInMirrorConfigPath(): string {
  const [usual, other] = [join(findUserConfigDirectory(), 'config.yaml'), join(findUserConfigDirectory(), 'config.yml')]
  return existsSync(usual) || !existsSync(other) ? usual : other
}
