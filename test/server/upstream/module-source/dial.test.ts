import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createProxySelector } from '../../../../src/base/net/proxy.ts'
import { createSsrfSafeDialer, type TcpDialerOptions } from '../../../../src/server/upstream/git/dial.ts'
import { AddressRefused } from '../../../../src/server/upstream/http/address-guard.ts'
import { createTlsTrustStore } from '../../../../src/server/upstream/http/tls-trust-store.ts'
import { startForwardProxy, startSocksProxy, type TestForwardProxy } from '../../../fixtures/proxy-fixture.ts'
import { getSharedTestCa } from '../origin-fixture.ts'

/** Speaks first, as ssh servers do, and then echoes. */
const server = createServer((socket) => {
  socket.on('error', () => undefined)
  socket.write('hello ')
  socket.pipe(socket)
})
beforeAll(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening')
})
afterAll(() => void server.close())

const TARGET = new URL('https://git.example.test:2222/a.git')

async function dial(proxyUrl: string, options: Partial<TcpDialerOptions> = {}, url = TARGET): Promise<Socket> {
  const connect = createSsrfSafeDialer({
    hostname: 'registry.example.test',
    address: undefined,
    allowPrivateAddresses: false,
    proxies: createProxySelector({ httpsProxy: proxyUrl, noProxy: '' }),
    roots: createTlsTrustStore([(await getSharedTestCa()).caPem], new Map()),
    connectTimeoutMs: 5_000,
    ...options,
  })
  return await connect(url)
}

/** Reads as `pipe` does. A greeting in the same packet as a SOCKS reply is a `data` event, which `for await` misses. */
async function expectEcho(socket: Socket): Promise<void> {
  let text = ''
  socket.on('data', (bytes) => {
    text += String(bytes)
  })
  socket.resume().write('world')
  try {
    await expect.poll(() => text).toBe('hello world')
  } finally {
    socket.destroy()
  }
}

const startTestProxy = (options: { tls?: boolean } = {}): Promise<TestForwardProxy> =>
  startForwardProxy((server.address() as AddressInfo).port, options)

describe('the TCP dialer for git', () => {
  it.each([
    ['http', false],
    ['https', true],
  ])('opens a tunnel through an %s proxy, with its credentials, and loses no byte', async (scheme, tls) => {
    await using proxy = await startTestProxy({ tls })
    await expectEcho(await dial(`${scheme}://user:p%40ss@localhost:${proxy.port}`))
    expect(proxy.requests).toEqual(['CONNECT git.example.test:2222'])
    expect(proxy.authorizations).toEqual([`Basic ${btoa('user:p@ss')}`])
  })

  it('connects through a socks5 proxy, with its credentials, and loses no byte', async () => {
    await using proxy = await startSocksProxy((server.address() as AddressInfo).port)
    await expectEcho(await dial(`socks5://user:p%40ss@localhost:${proxy.port}`))
    await expectEcho(await dial(`socks5h://localhost:${proxy.port}`))
    expect(proxy.requests).toEqual(['user:p@ss@git.example.test:2222', 'git.example.test:2222'])
  })

  it('loses no greeting that shares a packet with the reply of a socks5 proxy', async () => {
    await using proxy = createServer(async (socket) => {
      socket.on('error', () => undefined)
      await once(socket, 'data')
      socket.write(Buffer.from([5, 0]))
      await once(socket, 'data')
      socket.write(Buffer.from([5, 0, 0, 1, 127, 0, 0, 1, 0, 0, ...Buffer.from('hello ')]))
      socket.pipe(socket)
    })
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    await expectEcho(await dial(`socks5://127.0.0.1:${(proxy.address() as AddressInfo).port}`))
  })

  it('trusts an https proxy only if its certificate has its name and comes from a known CA', async () => {
    await using proxy = await startTestProxy({ tls: true })
    const roots = createTlsTrustStore([], new Map())
    await expect(dial(`https://localhost:${proxy.port}`, { roots })).rejects.toMatchObject({
      code: expect.stringMatching(/^(UNABLE_TO_|SELF_SIGNED_)/),
    })
    await expect(dial(`https://127.0.0.1:${proxy.port}`)).rejects.toMatchObject({
      code: 'ERR_TLS_CERT_ALTNAME_INVALID',
    })
    expect(proxy.requests).toEqual([])
  })

  it.each([407, 503])('reports status %i of the proxy', async (status) => {
    await using proxy = await startTestProxy()
    proxy.status = status
    await expect(dial(`http://localhost:${proxy.port}`)).rejects.toThrow(`Proxy response (${status})`)
  })

  it('times out if a proxy never responds', async () => {
    await using proxy = await startTestProxy()
    proxy.status = 0
    const dialing = dial(`http://localhost:${proxy.port}`, { connectTimeoutMs: 100 })
    await expect(dialing).rejects.toMatchObject({ code: 'UND_ERR_HEADERS_TIMEOUT' })
  })

  it('connects directly without a proxy, and blocks private addresses unless they are allowed', async () => {
    const { port } = server.address() as AddressInfo
    const options = { proxies: createProxySelector(undefined), roots: createTlsTrustStore([], new Map()) }
    const url = new URL(`https://127.0.0.1:${port}/a.git`)
    await expectEcho(await dial('', { ...options, allowPrivateAddresses: true }, url))
    await expect(dial('', options, url)).rejects.toThrow(AddressRefused)
  })
})
