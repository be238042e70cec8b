import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { loadConfig } from '../../src/config/load.ts'
import { isLeafSetting, listDocumentedConfigKeys } from './configuration-page.ts'

const keys = listDocumentedConfigKeys()
const settings = keys.filter(isLeafSetting).map((key) => ({ ...key, name: key.path.join('.') }))
let directory: string

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'terramirror-reference-'))
  await writeFile(join(directory, 'git-token'), 'git-secret\n')
  await writeFile(join(directory, 'admin-token'), 'admin-secret\n')
})
afterAll(() => rm(directory, { recursive: true }))

test.each(keys.filter(({ path }) => path.at(-1) !== '*').map(({ path, ...key }) => ({ name: path.join('.'), ...key })))(
  'the setting $name has a description in the schema (.describe or .meta)',
  ({ description }) => {
    expect(description).toMatch(/^[A-Z`].*\.$/)
  },
)

const KEY_BY_SECTION: Readonly<Record<string, string>> = { programs: 'tofu', policy: '*/hashicorp/aws' }

describe('the examples in docs/configuration.md', () => {
  test.each(settings.filter((key) => key.default === undefined))(
    'the setting $name, which has no default, has an example',
    ({ example }) => {
      expect(example).toBeDefined()
    },
  )

  test.each(settings.filter(({ example }) => example !== undefined))(
    'the example for the setting $name loads without access warnings',
    async ({ path, example }) => {
      const name = KEY_BY_SECTION[path[0] ?? ''] ?? 'a.example'
      const isReason = path.at(-1) === 'reason'
      const [keys, setting] = isReason ? [path.slice(0, -1), { constraint: '> 1.0', reason: example }] : [path, example]
      const whole = keys.reduceRight<unknown>((value, key) => ({ [key === '*' ? name : key]: value }), setting)
      await writeFile(join(directory, 'config.yaml'), stringify(withRequiredSettings(whole)))
      const env = { OIDC_CLIENT_SECRET: 's', LINK_KEY: 'k'.repeat(32), ACME_TOKEN: 'a', FILES_PASSWORD: 'b' }
      expect((await loadConfig({ set: [], cwd: directory, env })).accessWarnings).toEqual([])
    },
  )
})

/** Adds the settings that an example depends on, such as a certificate's key file or a git host's `include`. */
function withRequiredSettings(config: unknown): unknown {
  const {
    listen: { tls } = {},
    hosts,
    git,
    admin,
  } = config as {
    listen?: { tls?: Record<string, unknown> }
    hosts?: Record<string, Record<string, unknown>>
    git?: Record<string, Record<string, unknown>>
    admin?: { tokens?: Record<string, object> }
  }
  const [operator] = Object.values(admin?.tokens ?? {})
  if (operator !== undefined) return withFittingRole(operator)
  const [origin = {}] = Object.values((config as { origins?: Record<string, object> }).origins ?? {})
  if ('keys' in origin || 'signingKeyFile' in origin)
    return { origins: { 'a.example': { filesystem: '.', ...origin } } }
  if ('networkMirror' in origin)
    return { origins: { 'a.example': { verification: { signatures: 'whenListed' }, ...origin } } }
  const [token] = Object.values((config as { auth?: { tokens?: Record<string, object> } }).auth?.tokens ?? {})
  if (token !== undefined)
    return { auth: { tokens: { ci: { sha256: 'a'.repeat(64), ...token } } }, policies: { payments: {} } }
  const { login } = (config as { auth?: { login?: object } }).auth ?? {}
  const identities = [{ name: 'staff', issuer: 'https://sso.example', audience: 'a' }]
  if (login !== undefined) return { auth: { identities, login: { identity: 'staff', clientId: 'a', ...login } } }
  const [[gitHost, rules] = []] = Object.entries(git ?? {})
  if (gitHost !== undefined) return { git: { [gitHost]: { include: ['acme/*'], ...rules } } }
  const [[host, settings] = []] = Object.entries(hosts ?? {})
  if (host !== undefined && settings !== undefined && ('sshKeyFile' in settings || 'knownHostsFile' in settings)) {
    return { hosts: { [host]: { sshKeyFile: './id_ed25519', knownHostsFile: './known_hosts', ...settings } } }
  }
  const { policy, parent } = config as { policy?: object; parent?: object }
  if ('clientConfigDir' in Object(config)) return { ...Object(config), listen: { tls: 'off' } }
  if (parent !== undefined) return { parent: { url: 'https://mirror.example.com/', ...parent } }
  if (policy !== undefined)
    return {
      origins: { 'tf.acme.example': { filesystem: '.' } },
      git: { 'github.com': { include: ['acme/*'] } },
      policy,
    }
  const { transparent } = config as { transparent?: { listen?: { tls?: object } } }
  const ownTls = { certFile: './tls.crt', keyFile: './tls.key', ...transparent?.listen?.tls }
  if (transparent !== undefined)
    return {
      mode: 'sealed',
      transparent: { hosts: ['registry.terraform.io'], ...transparent, listen: { tls: ownTls } },
    }
  const { shared } = config as { shared?: { azure?: object } }
  if (shared !== undefined) return { shared: withRequiredFleetSettings(shared) }
  if (tls === undefined || 'auto' in tls) return config
  return { listen: { tls: { certFile: './tls.crt', keyFile: './tls.key', ...tls } } }
}

function withRequiredFleetSettings({ azure, ...shared }: { azure?: object }): object {
  return { bucket: 'mirror', key: 'k'.repeat(64), ...shared, azure: azure && { account: 'acme', ...azure } }
}

/** A configuration with an admin token whose role takes these settings. */
function withFittingRole(operator: object): unknown {
  const withToken = (settings: object) => ({ tokens: { a: { sha256: 'a'.repeat(64), ...settings, ...operator } } })
  if ('addresses' in operator) return { admin: withToken({ role: 'publish' }) }
  if (!('pins' in operator || 'policy' in operator)) return { admin: withToken({ role: 'read' }) }
  const admin = withToken({ role: 'warm', pins: ['a'], policy: 'payments' })
  return { admin, policies: { payments: { providers: {} } } }
}
