import { hash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { mkdir, open, readdir, rm, stat, symlink, utimes, writeFile } from 'node:fs/promises'
import { connect, createServer, type Socket } from 'node:net'
import { hostname } from 'node:os'
import { join, resolve, sep } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { tryOrUndefined } from '../base/errors.ts'
import { fallbackIfFileMissing, getErrnoCode } from '../base/files/storage-error.ts'

/**
 * To take the lock, a process puts a claim file into the directory. It has the lock if it then finds no other live
 * claim. A claim is a listening socket, so the kernel knows whether its process is alive, in any container. A claim
 * from another machine, or on a file system without sockets, is live as long as its modification time is renewed.
 */

/** `lock-MOUNT-RANDOM`, with `.sock` if its process listens. */
const CLAIM = /^lock-([\da-f]{8})-[\da-f]{16}(\.sock)?$/
const HEARTBEAT_MS = 10_000
const HEARTBEAT_TIMEOUT_MS = 45_000
const RETRY_MS = 100
/** `sockaddr_un` has 104 bytes on macOS, and 108 on Linux. */
const MAX_SOCKET_PATH = 103
/** On Windows, a claim is an empty file, and its process listens on a pipe of the same name. */
const PIPES = sep === '\\' ? '\\\\.\\pipe\\terramirror-' : undefined

const ownClaims = new Set<string>()
process.on('exit', () => ownClaims.forEach(removeClaim))

/**
 * Waits for the lock of a directory, which is created if needed. The lock of a killed process is free immediately, and
 * a copy of the directory is not locked. With an already aborted signal, it tries once. Disposing of the result, or the
 * end of this process, releases the lock.
 * @throws an `AbortError` when `signal` fires; plain system errors
 */
export async function lockDirectory(directory: string, signal: AbortSignal): Promise<AsyncDisposable> {
  const create = () => mkdir(directory, { recursive: true, mode: 0o700 })
  for (;;) {
    using attempt = new DisposableStack()
    // The directory may be removed at any time, even while `mkdir` looks at it.
    await create().catch(create)
    const own = await fallbackIfFileMissing(placeClaim(resolve(directory), attempt), undefined)
    const competitor = own === undefined ? undefined : await findCompetingClaim(resolve(directory), own)
    // A competitor that checked before our socket was listening has removed our claim.
    if (own !== undefined && competitor === undefined && existsSync(join(directory, own))) {
      const held = attempt.move()
      return { [Symbol.asyncDispose]: async () => held.dispose() }
    }
    attempt.dispose()
    const connection = competitor?.connection
    if (connection?.closed === false) await once(connection.resume(), 'close', { signal }).catch(() => undefined)
    connection?.destroy()
    // Jitter, so that two processes that both backed off do not collide again.
    await sleep(Math.random() * RETRY_MS, undefined, { signal })
  }
}

/**
 * Tries once. Undefined if a live process has the lock, or wants it at this moment.
 * @throws plain system errors
 */
export function tryLockDirectory(directory: string): Promise<AsyncDisposable | undefined> {
  return lockDirectory(directory, AbortSignal.abort()).catch((error: Error) => {
    if (error.name === 'AbortError') return undefined
    throw error
  })
}

/** Resolves to the name of the claim. Disposing of `resources` withdraws it. */
async function placeClaim(directory: string, resources: DisposableStack): Promise<string> {
  // A socket is reachable only in the same kernel, and not through a second mount of a network file system.
  const mount = hash('sha256', `${getKernelBootId()} ${(await stat(directory)).dev}`).slice(0, 8)
  const base = `lock-${mount}-${randomBytes(8).toString('hex')}`
  const waiters = new Set<Socket>()
  const server = createServer((socket) => {
    waiters.add(socket.unref().resume())
    socket.on('error', () => undefined).on('close', () => waiters.delete(socket))
  }).unref()
  resources.defer(() => {
    server.close()
    for (const socket of waiters) socket.destroy()
  })
  const listen = (path: string) => once(server.listen(path), 'listening').then(() => true)
  const isListening = await withSocketPath(directory, `${base}.sock`, listen).catch(() => false)
  const name = isListening ? `${base}.sock` : base
  const file = join(directory, name)
  const renew = () => utimes(file, new Date(), new Date()).catch(() => undefined)
  resources.use(setInterval(renew, HEARTBEAT_MS).unref())
  resources.adopt(file, removeClaim)
  ownClaims.add(file)
  if (!isListening || PIPES !== undefined) await writeFile(file, '', { flag: 'wx' })
  return name
}

function removeClaim(file: string): void {
  ownClaims.delete(file)
  try {
    rmSync(file, { force: true })
  } catch {
    // The next process finds it dead.
  }
}

/** A live claim other than `own`. Its `connection` closes when it is withdrawn. Dead claims are removed. */
async function findCompetingClaim(directory: string, own: string): Promise<{ connection?: Socket } | undefined> {
  for (const name of await fallbackIfFileMissing(readdir(directory), [])) {
    const [, mount, isSocket] = CLAIM.exec(name) ?? []
    if (mount === undefined || name === own) continue
    if (isSocket && own.startsWith(`lock-${mount}-`)) {
      try {
        return { connection: await withSocketPath(directory, name, connectTo) }
      } catch (error) {
        // A process that is too busy to accept, or that we may not connect to, still exists.
        if (!['ECONNREFUSED', 'ENOENT', 'ENOTSOCK'].includes(getErrnoCode(error) ?? '')) return {}
      }
    } else {
      const { mtimeMs } = await fallbackIfFileMissing(stat(join(directory, name)), { mtimeMs: 0 })
      if (Date.now() - mtimeMs < HEARTBEAT_TIMEOUT_MS) return {}
    }
    await rm(join(directory, name), { force: true })
  }
  return undefined
}

async function connectTo(path: string): Promise<Socket> {
  const socket = connect(path).on('error', () => undefined)
  await once(socket, 'connect')
  return socket
}

/** Calls `use` with a path of the socket that is short enough, however deep its directory is. */
async function withSocketPath<T>(directory: string, name: string, use: (path: string) => Promise<T>): Promise<T> {
  if (PIPES !== undefined) return await use(PIPES + name)
  if (Buffer.byteLength(join(directory, name)) <= MAX_SOCKET_PATH) return await use(join(directory, name))
  await using handle = await open(directory)
  if (existsSync(`/proc/self/fd/${handle.fd}`)) return await use(`/proc/self/fd/${handle.fd}/${name}`)
  const shortcut = `/tmp/terramirror-${randomBytes(8).toString('hex')}`
  await symlink(directory, shortcut)
  return await use(join(shortcut, name)).finally(() => rm(shortcut, { force: true }))
}

/** Differs between machines, and is the same for all containers of one. */
export function getKernelBootId(): string {
  return tryOrUndefined(() => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8')) ?? hostname()
}
