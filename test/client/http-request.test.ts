import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { createEnvProxyHttpAgent } from '../../src/base/net/http-transport.ts'
import { sendClientRequest } from '../../src/client/http-request.ts'

const MIRROR = new URL('https://mirror.corp.test/')

afterEach(() => void vi.unstubAllEnvs())

function setProxy(proxy: string, noProxy = 'other.test'): void {
  vi.stubEnv('HTTPS_PROXY', proxy).stubEnv('NO_PROXY', noProxy)
}

describe('the proxy to a mirror', () => {
  test.each([
    ['http://ada:secret', 'ada:secret'],
    ['ada:secret', 'ada:secret'],
    ['http://ada%40corp:50%secret', 'ada@corp:50%secret'],
  ])('the proxy receives the login %s, and errors do not show the password', async (start, login) => {
    await using proxy = createServer()
    const seen: unknown[] = []
    proxy.on('connect', ({ url, headers }, socket) => {
      seen.push(url, headers['proxy-authorization'])
      socket.end('HTTP/1.1 407 No\r\n\r\n')
    })
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    setProxy(`${start}@127.0.0.1:${(proxy.address() as AddressInfo).port}`)
    await expect(sendClientRequest(MIRROR, createEnvProxyHttpAgent(MIRROR))).rejects.toThrow(/^(?!.*secret).* 407 /)
    expect(seen).toEqual(['mirror.corp.test:443', `Basic ${btoa(login)}`])
  })

  test.each([
    [MIRROR.href, 'corp.test'],
    ['https://10.1.2.3/', 'other.test, 10.0.0.0/8'],
  ])('the proxy is bypassed for %s with NO_PROXY=%s', (url, noProxy) => {
    setProxy('http://127.0.0.1:1', noProxy)
    expect(createEnvProxyHttpAgent(new URL(url))).toMatchObject({ options: { proxyEnv: undefined } })
  })

  test('a SOCKS proxy causes an error instead of being ignored', () => {
    setProxy('socks5://127.0.0.1:1')
    expect(() => createEnvProxyHttpAgent(MIRROR)).toThrow('SOCKS')
  })
})
