import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import type { TcpDialer } from '../../../../src/server/upstream/git/dial.ts'
import { GitEgressProxy, type GitEgressProxyOptions } from '../../../../src/server/upstream/git/git-egress-proxy.ts'

/** Resets the connection on `reset`, ends it on `end`, and echoes everything else. */
const server = createServer((socket) => {
  socket.on('error', () => undefined)
  socket.on('data', (bytes: Buffer) => {
    if (bytes.toString() === 'reset') socket.resetAndDestroy()
    else if (bytes.toString() === 'end') socket.end('last words')
    else socket.write(bytes)
  })
})
beforeAll(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening')
})
afterAll(() => void server.close())

const dial: TcpDialer = async () => {
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
  await once(socket, 'connect')
  return socket
}

function start(options: Partial<GitEgressProxyOptions> = {}): Promise<GitEgressProxy> {
  return GitEgressProxy.start({
    assertUrlAllowed: () => undefined,
    dial,
    maxBytes: 1_000,
    idleTimeoutMs: 60_000,
    received: () => undefined,
    ...options,
  })
}

/** Opens a tunnel, and returns the socket and the proxy's status. */
async function tunnel(proxy: GitEgressProxy, login = proxy.credentials): Promise<{ socket: Socket; status: string }> {
  const socket = connect(proxy.port, '127.0.0.1')
  socket.on('error', () => undefined)
  const authorization = `Proxy-Authorization: Basic ${btoa(login)}`
  socket.write(`CONNECT git.example.test:443 HTTP/1.1\r\nHost: git.example.test\r\n${authorization}\r\n\r\n`)
  const [bytes] = await once(socket, 'data')
  return { socket, status: String(bytes).slice('HTTP/1.1 '.length, 'HTTP/1.1 200'.length) }
}

describe('GitEgressProxy', () => {
  it('relays data in both directions up to the last byte, and counts the received bytes', async () => {
    const received: [string, number][] = []
    await using proxy = await start({ received: (host, bytes) => received.push([host, bytes]) })
    const { socket, status } = await tunnel(proxy)
    expect(status).toBe('200')
    socket.write('hello')
    expect(String((await once(socket, 'data'))[0])).toBe('hello')
    socket.write('end')
    expect(String((await once(socket, 'data'))[0])).toBe('last words')
    await once(socket, 'end')
    expect(received).toEqual([
      ['git.example.test', 5],
      ['git.example.test', 10],
    ])
    socket.destroy()
  })

  it('closes one side of a tunnel when the other side is reset', async () => {
    const dialed: Socket[] = []
    await using proxy = await start({
      dial: async (url) => {
        const socket = await dial(url)
        dialed.push(socket)
        return socket
      },
    })
    const broken = await tunnel(proxy)
    broken.socket.write('reset')
    await once(broken.socket, 'close')
    const left = await tunnel(proxy)
    left.socket.resetAndDestroy()
    await expect.poll(() => dialed.at(-1)?.destroyed).toBe(true)
  })

  it('rejects clients without the proxy password with 407', async () => {
    await using proxy = await start({ dial: () => Promise.reject(new Error('must not be dialled')) })
    for (const login of ['terramirror:', 'terramirror:wrong', ':'])
      expect((await tunnel(proxy, login)).status).toBe('407')
    expect(proxy.failure).toBeUndefined()
  })

  it('lets host-specific proxy credentials connect only to that host', async () => {
    await using proxy = await start()
    const allowed = await tunnel(proxy, proxy.credentialsFor(new URL('https://git.example.test/acme/net.git')))
    expect(allowed.status).toBe('200')
    allowed.socket.destroy()
    for (const url of ['https://example.test/', 'https://git.example.test:8443/', 'https://evil-git.example.test/'])
      expect((await tunnel(proxy, proxy.credentialsFor(new URL(url)))).status).toBe('403')
  })

  it('records why it blocked a connection, and closes tunnels that are idle or over the size limit', async () => {
    const fields = { host: 'git.example.test', upstreamUrl: 'https://git.example.test/', reason: 'no' }
    await using strict = await start({
      assertUrlAllowed: () => {
        throw new MirrorError('UPSTREAM_REFUSED', 'no', fields)
      },
    })
    expect((await tunnel(strict)).status).toBe('403')
    expect(strict.failure).toMatchObject({ code: 'UPSTREAM_REFUSED' })

    await using proxy = await start({ maxBytes: 10 })
    const { socket } = await tunnel(proxy)
    socket.write('more than ten bytes')
    await once(socket, 'close')
    expect(proxy.failure).toMatchObject({ code: 'UPSTREAM_TOO_LARGE', fields: { maxBytes: 10 } })

    await using idle = await start({ idleTimeoutMs: 50 })
    await once((await tunnel(idle)).socket, 'close')
    expect(idle.failure).toMatchObject({ code: 'UPSTREAM_TIMEOUT' })
  })
})
