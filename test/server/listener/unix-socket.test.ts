import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, lstat, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type HttpListener, openHttpListener } from '../../../src/server/listener/listener.ts'

let directory: string
let path: string
const opened: HttpListener[] = []

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-socket-'))
  path = join(directory, 'run', 'admin.sock')
})
afterEach(async () => {
  for (const listener of opened.splice(0)) await listener.close(0)
  await rm(directory, { recursive: true, force: true })
})

async function open(socket = path): Promise<HttpListener> {
  const listener = await openHttpListener({
    address: { socket },
    key: 'admin.listen',
    identity: undefined,
    handle: (_, outgoing) => outgoing.end('here'),
    onHandshakeFailure: () => undefined,
  })
  opened.push(listener)
  return listener
}

async function get(): Promise<string> {
  const sent = request({ socketPath: path, path: '/', agent: false })
  sent.end()
  const [response] = await once(sent, 'response')
  return (await response.toArray()).join('')
}

/** A process that listens there, as an earlier Terramirror would. */
async function listenElsewhere(): Promise<ChildProcess> {
  await mkdir(dirname(path), { mode: 0o700 })
  const program = `require('net').createServer().listen(process.argv[1], () => console.log('listening'))`
  const child = spawn(process.execPath, ['-e', program, path], { stdio: ['ignore', 'pipe', 'inherit'] })
  await once(child.stdout, 'data')
  return child
}

async function kill(child: ChildProcess): Promise<void> {
  const ended = once(child, 'exit')
  child.kill('SIGKILL')
  await ended
}

test('the Unix socket has mode 0600 in a new private directory, and is removed when the listener closes', async () => {
  const listener = await open()
  expect(await get()).toBe('here')
  expect((await lstat(path)).mode & 0o777).toBe(0o600)
  expect((await lstat(dirname(path))).mode & 0o777).toBe(0o700)
  expect(await readdir(dirname(path))).toEqual(['admin.sock'])
  await listener.close(0)
  expect(await readdir(dirname(path))).toEqual([])
})

test('the stale Unix socket of a killed process is replaced', async () => {
  await kill(await listenElsewhere())
  expect((await lstat(path)).isSocket()).toBe(true)
  await open()
  expect(await get()).toBe('here')
})

test('listening fails if another process uses the Unix socket, and leaves that socket alone', async () => {
  const child = await listenElsewhere()
  const { ino } = await lstat(path)
  await expect(open()).rejects.toThrow(`cannot listen on the socket ${path}: another process listens there; stop it`)
  expect((await lstat(path)).ino).toBe(ino)
  await kill(child)
})

test('a second listener on the same Unix socket fails, and the first keeps serving', async () => {
  await open()
  await expect(open()).rejects.toThrow('another process listens there')
  expect(await get()).toBe('here')
})

test("a regular file at the socket's path is never removed", async () => {
  await mkdir(dirname(path), { mode: 0o700 })
  await writeFile(path, 'precious')
  await expect(open()).rejects.toThrow('a file that is not a socket exists there')
  expect((await lstat(path)).isFile()).toBe(true)
})

test.each([0o770, 0o707, 0o1777])(
  'a socket directory that other users can write (0%o) is rejected, with advice',
  async (mode) => {
    await mkdir(dirname(path))
    await chmod(dirname(path), mode)
    const advice = join(dirname(path), 'terramirror', 'admin.sock')
    await expect(open()).rejects.toThrow(
      `other users can write to its directory; use a directory below it, such as ${advice}`,
    )
    expect(await readdir(dirname(path))).toEqual([])
    path = advice
    await open()
    expect(await get()).toBe('here')
  },
)

test('a socket path that is too long is rejected, not truncated', async () => {
  await expect(open(join(directory, 'a'.repeat(100), 'admin.sock'))).rejects.toThrow('its path is longer than 98 bytes')
})

test('closing a Unix socket listener does not wait for idle connections', async () => {
  const listener = await open()
  const idle = request({ socketPath: path, path: '/', headers: { connection: 'keep-alive' } })
  idle.end()
  const [response] = await once(idle, 'response')
  await response.toArray()
  await listener.close(600_000)
})

test('closing a listener leaves the socket that another listener has put at its path', async () => {
  const first = await open()
  await rm(path)
  await open()
  await first.close(0)
  expect(await get()).toBe('here')
})
