import { describe, expect, test } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { getConfiguredAdminAddress, parseAdminServerAddress } from '../../../src/operator/api/server-address.ts'

describe('--server', () => {
  test.each([
    ['https://mirror.example.com:8444/', { host: 'mirror.example.com', port: 8444 }, '/', false],
    ['https://mirror.example.com:8444', { host: 'mirror.example.com', port: 8444 }, '/', false],
    ['https://mirror.example.com/ops', { host: 'mirror.example.com', port: 443 }, '/ops/', false],
    ['https://mirror.example.com/ops/admin/api/v1/', { host: 'mirror.example.com', port: 443 }, '/ops/', false],
    ['https://localhost:8444/admin/api/v1', { host: 'localhost', port: 8444 }, '/', true],
    ['https://[::1]:8444/', { host: '::1', port: 8444 }, '/', true],
    ['http://127.0.0.1:8444/', { host: '127.0.0.1', port: 8444 }, '/', true],
    ['unix:/run/admin.sock', { socketPath: '/run/admin.sock' }, '/', true],
    ['unix:///run/admin.sock', { socketPath: '/run/admin.sock' }, '/', true],
    ['unix:admin.sock', { socketPath: 'admin.sock' }, '/', true],
  ])('--server %s is parsed into a target and a base path', (text, target, basePath, isOurs) => {
    expect(parseAdminServerAddress(text)).toMatchObject({ target, basePath, isOurs, isConfigured: false })
  })

  test.each([
    ['mirror.example.com:8444', 'expected https://HOST:PORT/ or unix:PATH'],
    ['ftp://mirror.example.com/', 'expected https://HOST:PORT/ or unix:PATH'],
    ['https://mirror.example.com/?a=b', 'expected https://HOST:PORT/'],
    ['https://user:hidden@mirror.example.com/', 'pass the token with --token-file'],
    ['http://mirror.example.com/', 'the token would be sent unencrypted'],
    ['http://127.0.0.1.example.com/', 'the token would be sent unencrypted'],
    ['unix:', 'the path of a socket'],
  ])('--server %s is a usage error', (text, reason) => {
    expect(() => parseAdminServerAddress(text)).toThrow(
      expect.objectContaining({ exitCode: 2, message: expect.stringContaining(reason) }),
    )
    expect(() => parseAdminServerAddress(text)).not.toThrow(/hidden/)
  })
})

describe('the admin endpoint from the configuration', () => {
  test.each([
    [[], 'https://localhost:8444/', { host: '127.0.0.1', port: 8444 }],
    [['admin.listen.port=9444'], 'https://localhost:9444/', { host: '127.0.0.1', port: 9444 }],
    [['admin.listen.host=0.0.0.0'], 'https://localhost:8444/', { host: '127.0.0.1', port: 8444 }],
    [['admin.listen.host=::'], 'https://localhost:8444/', { host: '127.0.0.1', port: 8444 }],
    [['admin.listen.host=10.0.0.5'], 'https://10.0.0.5:8444/', { host: '10.0.0.5', port: 8444 }],
    [['listen.tls=off'], 'http://localhost:8444/', { host: '127.0.0.1', port: 8444 }],
    [['admin.listen={socket: /run/a.sock}'], 'unix:/run/a.sock', { socketPath: '/run/a.sock' }],
  ])('with the settings %j, the admin API is at %s', async (set, name, target) => {
    const config = await loadConfig({ set, cwd: '/', env: {} })
    expect(getConfiguredAdminAddress(config)).toMatchObject({ name, target, isOurs: true, isConfigured: true })
  })

  test.each([
    ['admin=off', 'no admin API (admin: off)'],
    ['admin.listen.port=0', 'any free port'],
  ])("with %s, the error explains why the admin API's address is unknown", async (set, reason) => {
    const config = await loadConfig({ set: [set], cwd: '/', env: {} })
    expect(() => getConfiguredAdminAddress(config)).toThrow(reason)
  })
})
