import { join } from 'node:path'
import fc from 'fast-check'
import * as openpgp from 'openpgp'
import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { loadConfig } from '../../../src/config/load.ts'
import { parseReleaseFileName } from '../../../src/terraform/protocol/release-files.ts'
import { readPublisherKeys } from '../../../src/terraform/verify/key-files.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { encodeLikePowerShell } from '../../fixtures/powershell-text.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { IN_HOUSE_HOST, tempDirectoryWithFiles } from './in-house-fixture.ts'

const load = async (config: object) =>
  await loadConfig({ set: [], cwd: await tempDirectoryWithFiles({ 'config.yaml': stringify(config) }), env: {} })

test('configuring an in-house origin keeps the default or configured registries', async () => {
  const inHouse = { [IN_HOUSE_HOST]: { filesystem: '.' } }
  const { origins, defaultOrigin } = await load({ origins: inHouse })
  expect(origins).toEqual({ ...(await load({})).origins, [IN_HOUSE_HOST]: expect.anything() })
  expect(defaultOrigin).toBe('registry.terraform.io')
  const own = await load({ origins: { 'registry.acme.example': {}, ...inHouse } })
  expect(Object.keys(own.origins)).toEqual(['registry.acme.example', IN_HOUSE_HOST])
  expect(own.defaultOrigin).toBe('registry.acme.example')
})

const operator = (more: object) => ({ admin: { tokens: { ci: { sha256: 'a'.repeat(64), ...more } } } })
const optIn = { verification: { signatures: 'whenListed' } }

test.each([
  [{ origins: { acme: { filesystem: '.' } } }, 'with a dot'],
  [{ origins: { '*.acme.example': { filesystem: '.' } } }, 'one host name'],
  [{ origins: { [IN_HOUSE_HOST]: { keys: 'a.asc' } } }, 'only to an origin with filesystem'],
  [
    { origins: { [IN_HOUSE_HOST]: { filesystem: '.', keys: 'a', signingKeyFile: 'b' } } },
    'cannot be combined with keys',
  ],
  [{ origins: { [IN_HOUSE_HOST]: { filesystem: '.', networkMirror: 'https://a.example/', ...optIn } } }, 'one source'],
  [{ origins: { [IN_HOUSE_HOST]: { networkMirror: 'https://a.example/' } }, ...optIn }, 'has no signatures'],
  [{ origins: { [IN_HOUSE_HOST]: { networkMirror: 'http://a.example/', ...optIn } } }, 'allowHttp'],
  [operator({ role: 'publish' }), 'needs a list of addresses'],
  [operator({ role: 'write', addresses: [`${IN_HOUSE_HOST}/team/*`] }), 'no other role'],
  [operator({ role: 'publish', addresses: ['team/*'] }), 'expected providers such as'],
])('rejects the invalid configuration %j', async (config, message) => {
  await expect(load(config)).rejects.toThrow(message)
})

test('`token --role publish` requires --address, and prints a valid configuration entry', async () => {
  expect((await runCommand(['token', 'ci', '--role', 'publish'])).code).toBe(2)
  const { stdout } = await runCommand([
    'token',
    'ci',
    '--role',
    'publish',
    '--address',
    `${IN_HOUSE_HOST}/team/*`,
    '--json',
  ])
  const { admin } = await load(operator(JSON.parse(stdout).entry))
  expect(admin).toMatchObject({ tokens: { ci: { role: 'publish', addresses: [`${IN_HOUSE_HOST}/team/*`] } } })
})

test('publisher key files may be armored, binary, CRLF or UTF-16, but not empty', async () => {
  const [first, second] = await Promise.all([createOriginSigningKey(), createOriginSigningKey()])
  const text = first.asciiArmor + second.asciiArmor
  const binary = await Promise.all([first, second].map(({ asciiArmor }) => openpgp.readKey({ armoredKey: asciiArmor })))
  const files = {
    plain: text,
    utf16: encodeLikePowerShell(text),
    windows: `\ufeff${text.replaceAll('\n', '\r\n')}`,
    binary: Buffer.concat(binary.map((key) => key.write())),
  }
  const directory = await tempDirectoryWithFiles({
    ...files,
    empty: '',
  })
  for (const name of Object.keys(files)) {
    const keys = await readPublisherKeys(join(directory, name), 'keys')
    expect(
      keys.map(({ document }) => document.key_id),
      name,
    ).toEqual([first.keyId, second.keyId])
  }
  await expect(readPublisherKeys(join(directory, 'empty'), 'keys')).rejects.toThrow('gpg --armor --export')
})

test("parses the type, version and platform from any provider package's file name", () => {
  const type = fc.stringMatching(/^[a-z][a-z0-9_-]{0,20}$/)
  const version = fc.stringMatching(/^[1-9]\.[0-9]\.[0-9](-rc[1-9])?(\+b[0-9])?$/)
  const readsBack = fc.property(type, version, fc.constantFrom('', 'v'), (type, version, prefix) => {
    expect(parseReleaseFileName(`terraform-provider-${type}_${prefix}${version}_linux_386.zip`)).toEqual({
      role: 'package',
      release: { type, version, spelling: prefix + version },
      platform: { os: 'linux', arch: '386' },
    })
  })
  fc.assert(readsBack, { seed: 1 })
})

test('rejects release file names that contain path separators or NUL', () => {
  const name = 'terraform-provider-tool_1.0.0-rc1_linux_amd64.zip'
  for (let at = 0; at <= name.length; at++) {
    for (const inserted of ['/', '\\', '/../', '\0']) {
      expect(parseReleaseFileName(name.slice(0, at) + inserted + name.slice(at))).toBeUndefined()
    }
  }
})
