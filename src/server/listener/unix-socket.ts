import { chmod, lstat, mkdir, mkdtemp, rename, rm, stat } from 'node:fs/promises'
import { connect } from 'node:net'
import { dirname, join } from 'node:path'
import { MirrorError } from '../../base/errors.ts'

const KEY = 'admin.listen.socket'
/** The longest path in `sockaddr_un`, without the name of the directory in which a socket is prepared. */
const MAX_BYTES = 107 - '/.tXXXXXX'.length
const GROUP_AND_OTHERS_WRITE = 0o022
/** On the same machine, a listening process accepts a connection immediately. */
const CONNECT_MS = 2_000

/**
 * Listens on a Unix socket that only this user can use (mode 0600). The socket is created in a private directory next
 * to its final path and then renamed, so that no other user can connect before its mode is set. The socket of a killed
 * process is replaced. Resolves to a function that removes the socket. Call it before closing the server.
 * @throws MirrorError `CONFIGURATION` if a process listens there, the path is not a socket, or other users can write to
 *   the directory
 */
export async function listenOnPrivateUnixSocket(
  path: string,
  listen: (path: string) => Promise<void>,
): Promise<() => Promise<void>> {
  if (Buffer.byteLength(path) > MAX_BYTES) throw unusableSocketError(path, `its path is longer than ${MAX_BYTES} bytes`)
  try {
    await prepareDirectory(path)
    await assertFree(path)
    const directory = await mkdtemp(join(dirname(path), '.t'))
    try {
      const prepared = join(directory, 's')
      await listen(prepared)
      await chmod(prepared, 0o600)
      await rename(prepared, path)
    } finally {
      await rm(directory, { recursive: true, force: true })
    }
    const { ino } = await lstat(path)
    return () => removeSocket(path, ino)
  } catch (error) {
    if (error instanceof MirrorError) throw error
    throw unusableSocketError(path, (error as NodeJS.ErrnoException).code ?? String(error), error)
  }
}

/** Another user who can write the directory could replace the socket, and would then receive the token. */
async function prepareDirectory(path: string): Promise<void> {
  const directory = dirname(path)
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const { mode, uid } = await stat(directory)
  const own = process.geteuid?.()
  if (uid !== 0 && uid !== own) throw unusableSocketError(path, `its directory belongs to another user (uid ${uid})`)
  if ((mode & GROUP_AND_OTHERS_WRITE) === 0) return
  const advice = `use a directory below it, such as ${join(directory, 'terramirror', 'admin.sock')}, which is created with the right mode`
  throw unusableSocketError(path, `other users can write to its directory; ${advice}`)
}

async function assertFree(path: string): Promise<void> {
  const found = await lstat(path).catch(ignoreMissing)
  if (found === undefined) return
  if (!found.isSocket())
    throw unusableSocketError(path, 'a file that is not a socket exists there; remove it or choose another path')
  if (await hasListener(path))
    throw unusableSocketError(path, 'another process listens there; stop it or choose another path')
}

/** Only a refused connection proves that no process listens: one that is too busy to respond still exists. */
function hasListener(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path)
    const end = (isListening: boolean): void => {
      socket.destroy()
      resolve(isListening)
    }
    socket.setTimeout(CONNECT_MS, () => end(true))
    socket.once('connect', () => end(true))
    socket.once('error', (error: NodeJS.ErrnoException) =>
      end(error.code !== 'ECONNREFUSED' && error.code !== 'ENOENT'),
    )
  })
}

/** By now the path may belong to another process. */
async function removeSocket(path: string, ino: number): Promise<void> {
  const found = await lstat(path).catch(ignoreMissing)
  if (found?.ino === ino) await rm(path, { force: true })
}

function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code === 'ENOENT') return undefined
  throw error
}

function unusableSocketError(path: string, reason: string, cause?: unknown): MirrorError {
  return new MirrorError('CONFIGURATION', `cannot listen on the socket ${path}: ${reason}`, { key: KEY }, cause)
}
