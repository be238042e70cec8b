import { mkdtemp, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { loadConfig } from '../../src/config/load.ts'
import { applyReloadableSettings, listChangedSettings } from '../../src/config/reloadable.ts'
import { runCommand } from '../fixtures/run-command.ts'

const PUBLIC = 'registry.terraform.io'
const ON_NETWORK = { listen: { host: '0.0.0.0' } }
const PRIVATE = { origins: ['registry.acme.example'] }
const TOKENS = { auth: { tokens: { ci: { sha256: 'a'.repeat(64) } } } }
const PARENT = { parent: { url: 'https://parent.example/' } }
const FILES = 'https://files.acme.example/terraform/'
const FILES_LOGIN = { hosts: { 'files.acme.example': { basic: 'user:secret' } } }
const TRANSPARENT = { mode: 'sealed', transparent: { hosts: ['registry.acme.example'], listen: { host: '10.0.0.5' } } }
const git = (settings = {}) => ({ git: { 'git.acme.example': { include: ['**'], ...settings } } })

const load = (settings: object) => loadConfig({ set: [], cwd: '/', env: {}, skipsFile: true, adjust: () => settings })

async function writeConfig(text: string): Promise<string> {
  const file = resolve(join(await mkdtemp('config'), 'config.yaml'))
  await writeFile(file, text)
  return file
}

describe('a mirror without auth that other machines can reach', () => {
  test.each([
    PRIVATE,
    { origins: ['*.acme.example'] },
    { origins: [`${PUBLIC}:8443`] },
    { origins: { 'tf.acme.example': { filesystem: '/in-house' } } },
    { origins: { [PUBLIC]: { filesystem: '/in-house' } } },
    { origins: { [PUBLIC]: { token: 'secret' } } },
    { origins: { [PUBLIC]: { useHostCredentials: true } } },
    { hosts: { [PUBLIC]: { token: 'secret' } } },
    { origins: { [PUBLIC]: { services: { 'modules.v1': FILES } } }, ...FILES_LOGIN },
    { origins: { [PUBLIC]: { networkMirror: FILES, verification: { signatures: 'whenListed' } } }, ...FILES_LOGIN },
    { ...git(), hosts: { 'git.acme.example': { token: 'secret' } } },
    { ...git(), hosts: { 'git.acme.example': { basic: 'user:secret' } } },
    {
      ...git({ url: 'ssh://git@SSH.acme.example:2222/' }),
      hosts: { 'ssh.acme.example:2222': { sshKeyFile: '/key', knownHostsFile: '/known' } },
    },
    git({ allowPrivateAddresses: true }),
    git({ address: '10.1.2.3:443' }),
    { ...git(), ...PARENT },
    { ...git(), mode: 'sealed' },
    { ...git(), seed: '/seed' },
  ])('does not start with the private items of %j, but does on loopback', async (settings) => {
    await expect(load({ ...ON_NETWORK, ...settings })).rejects.toMatchObject({ fields: { key: 'auth' } })
    await load(settings)
  })

  test.each([
    {},
    PARENT,
    { mode: 'sealed', programs: {} },
    { origins: { [PUBLIC]: { url: 'https://proxy.acme.example', useHostCredentials: false } } },
    { hosts: { 'github.com': { token: 'secret' } } },
    { ...git(), hosts: { 'git.acme.example': { caFile: '/ca.pem' }, 'other.example': { token: 'secret' } } },
  ])('starts with only the public items of %j', async (settings) => {
    expect((await load({ ...ON_NETWORK, ...settings })).auth).toBeUndefined()
  })

  test.each([
    ['listen.host', { listen: { host: '::' } }],
    ['listen.host', { listen: { host: 'mirror.acme.example' } }],
    ['publicUrl', { publicUrl: 'https://mirror.acme.example/' }],
    ['transparent.listen.host', TRANSPARENT],
  ])('is recognized by %s in %j', async (setting, settings) => {
    await expect(load({ ...PRIVATE, ...settings })).rejects.toThrow(`(${setting})`)
  })

  test.each(['localhost', '127.0.0.2', '[::1]', 'mirror.localhost'])('is not one at https://%s/', async (host) => {
    expect((await load({ ...PRIVATE, publicUrl: `https://${host}/` })).auth).toBeUndefined()
  })

  test.each(['LOCALHOST', 'Mirror.Localhost'])('is not one if it listens on %s', async (host) => {
    expect((await load({ ...PRIVATE, listen: { host } })).auth).toBeUndefined()
  })

  test('starts with mutual TLS', async () => {
    const tls = { certFile: '/tls.crt', keyFile: '/tls.key', clientCaFile: '/ca.pem' }
    expect((await load({ ...PRIVATE, listen: { host: '::', tls } })).auth).toBeUndefined()
  })

  test('starts after either remedy in its error is pasted into the file', async () => {
    const text = stringify({ ...ON_NETWORK, ...PRIVATE })
    const { code, stderr } = await runCommand(['config', '--config', await writeConfig(text)])
    const [, command = '', off] = /run "terramirror (.+?)".* or add "(.+?)"/.exec(stderr) ?? []
    expect([code, stderr]).toEqual([1, expect.stringContaining('registry.acme.example')])
    const section = (await runCommand(command.split(' '))).stdout.split('\n\n').at(-1)
    for (const remedy of [section, off]) {
      const { stdout } = await runCommand(['config', '--config', await writeConfig(`${text}${remedy}`)])
      expect(parse(stdout)).toMatchObject(parse(remedy ?? ''))
    }
  })

  test('reports its mistakes in access rules at the same time', async () => {
    const policy = { providers: { exclude: ['typo.example/acme/old'] } }
    await expect(load({ ...ON_NETWORK, ...PRIVATE, policy })).rejects.toThrow(/auth: off.*\n.*typo\.example/)
  })

  test('is only offered "auth: off" if it serves real names', async () => {
    await expect(load({ ...PRIVATE, ...TRANSPARENT })).rejects.toThrow(/^(?!.*terramirror token).*"auth: off"/)
  })

  test('is a problem for doctor, but not for client-config, which only prints its address', async () => {
    const file = await writeConfig(stringify({ ...PRIVATE, publicUrl: 'https://mirror.acme.example/' }))
    expect((await runCommand(['doctor', '--config', file])).stdout).toContain('auth: off')
    expect(await runCommand(['client-config', '--config', file])).toMatchObject({ code: 0 })
  })
})

describe('auth: off', () => {
  test.each(['off', false])('written as %j, starts a mirror that has no authentication', async (auth) => {
    const listen = { host: '::', tls: 'off' }
    expect((await load({ ...PRIVATE, ...TRANSPARENT, listen, auth })).auth).toBeUndefined()
  })

  test('is not implied by an empty section, which admits no one', async () => {
    expect((await load({ ...ON_NETWORK, ...PRIVATE, auth: null })).auth).toMatchObject({ anonymous: 'refuse' })
  })

  test.each([true, 'on', 'none'])('is named in the error for %j', async (auth) => {
    await expect(load({ auth })).rejects.toThrow('auth: expected off')
  })

  test('is reported as a change of auth', async () => {
    const off = await load({ auth: 'off' })
    for (const before of [{}, TOKENS]) expect(listChangedSettings(await load(before), off)).toEqual(['auth'])
  })
})

test.each([
  ['removes auth', { ...ON_NETWORK, ...PRIVATE, ...TOKENS }, PRIVATE],
  ['removes "auth: off"', { ...ON_NETWORK, ...PRIVATE, auth: 'off' }, PRIVATE],
  ['adds a private origin', { publicUrl: 'https://mirror.acme.example/' }, PRIVATE],
  ['adds credentials', { ...ON_NETWORK, ...git() }, { ...git(), hosts: { 'git.acme.example': { token: 'secret' } } }],
])('a reload that %s cannot count on a loopback address that needs a restart', async (_, before, after) => {
  const [running, loaded, off] = await Promise.all([load(before), load(after), load({ ...after, auth: 'off' })])
  expect(() => applyReloadableSettings(running, loaded)).toThrow('other machines can reach this mirror')
  expect(applyReloadableSettings(running, off).auth).toBeUndefined()
})
