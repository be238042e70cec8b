import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import fc from 'fast-check'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { MirrorError } from '../../src/base/errors.ts'
import { loadConfig } from '../../src/config/load.ts'
import { redactConfig } from '../../src/config/redact-config.ts'
import { encodeLikePowerShell } from '../fixtures/powershell-text.ts'
import { RUNS_REPETITIONS } from '../repetitions.ts'

let directory: string
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'terramirror-config-'))
})
beforeEach(() => rm(join(directory, 'config.yaml'), { force: true }))
afterAll(() => rm(directory, { recursive: true }))

interface Input {
  yaml?: string
  set?: string[]
  env?: NodeJS.ProcessEnv
  file?: string
}

async function load({ yaml, set = [], env = {}, file }: Input) {
  if (yaml !== undefined) await writeFile(join(directory, 'config.yaml'), yaml)
  return loadConfig({ set, cwd: directory, env, ...(file && { file }) })
}

async function problem(input: Input): Promise<string> {
  const error: unknown = await load(input).catch((reason: unknown) => reason)
  if (error instanceof MirrorError && error.is('CONFIGURATION')) return error.message
  throw new Error('expected a configuration error', { cause: error })
}

describe('defaults', () => {
  test('all defaults apply without a configuration file', async () => {
    const defaults = { signatures: 'required', expiredKeys: 'accept' }
    const origin = {
      allowPrivateAddresses: false,
      useHostCredentials: false,
      allowHttp: false,
      services: {},
      verification: defaults,
    }
    expect(await load({})).toEqual({
      listen: {
        host: '127.0.0.1',
        port: 8443,
        maxConnections: 4_096,
        tls: { auto: true, names: [] },
        trustedProxies: [],
      },
      policies: {},
      strictAccess: true,
      seedInPlace: false,
      sessionLifetime: 12 * 3_600_000,
      accessWarnings: [],
      dataDir: join(directory, 'data'),
      stateDir: join(directory, 'data/state'),
      mode: 'online',
      admin: { listen: { host: '127.0.0.1', port: 8444 } },
      defaultOrigin: 'registry.terraform.io',
      origins: {
        'registry.terraform.io': origin,
        'registry.opentofu.org': { ...origin, verification: { signatures: 'whenListed', expiredKeys: 'accept' } },
      },
      hosts: {},
      git: {},
      upstream: {
        connectTimeout: 5000,
        idleTimeout: 60_000,
        metadataTimeout: 8000,
        minRate: 1000,
        retries: 3,
        concurrency: 32,
        allowLegacyTls: false,
      },
      freshness: { versions: 300_000, discovery: 3_600_000, notFound: 30_000 },
      archives: {
        maxArchiveSize: 2_000_000_000,
        keepLfsPointers: [],
        recheckAfter: 86_400_000,
        delivery: 'verified',
        uncompressed: false,
      },
      verification: defaults,
      verify: { every: 604_800_000, rate: 50_000_000 },
      installer: { enabled: true },
      history: { callers: true },
      page: { catalog: 'public' },
      metrics: { perProvider: false },
      log: { level: 'info', format: 'auto' },
    })
  })

  test('an explicit defaultOrigin is normalized, and must be one of the origins', async () => {
    const yaml = 'origins: { reg.example: {}, "*.corp.example": {} }'
    expect((await load({ yaml })).defaultOrigin).toBe('registry.terraform.io')
    expect((await load({ yaml: `${yaml}\ndefaultOrigin: REG.example:443` })).defaultOrigin).toBe('reg.example')
    expect((await load({ yaml: `${yaml}\ndefaultOrigin: a.corp.example` })).defaultOrigin).toBe('a.corp.example')
    for (const wrong of ['corp.example', 'elsewhere.example', 'reg.example:8443']) {
      expect(await problem({ yaml: `${yaml}\ndefaultOrigin: ${wrong}` })).toContain('defaultOrigin: expected one of')
    }
  })

  test('a single origin becomes defaultOrigin, but a pattern or several origins do not', async () => {
    const defaultOf = async (...hosts: string[]) =>
      (await load({ yaml: `origins: { ${hosts.map((host) => `"${host}": {}`).join(', ')} }` })).defaultOrigin
    expect(await defaultOf('Reg.example:8443')).toBe('reg.example:8443')
    expect(await defaultOf('*.corp.example')).toBe('registry.terraform.io')
    expect(await defaultOf('a.example', 'b.example')).toBe('registry.terraform.io')
  })

  test('an empty file, an empty section and an empty origin mean their defaults', async () => {
    expect(await load({ yaml: '' })).toEqual(await load({ yaml: '# nothing\nlisten:\nupstream: {}\n' }))
    expect(Object.keys((await load({ yaml: 'origins:\n  a.example:\n' })).origins)).toEqual(['a.example'])
  })

  test('listing origins replaces the defaults, and registry.opentofu.org still defaults to whenListed', async () => {
    const yaml = `
verification: { signatures: required, expiredKeys: refuse }
origins:
  Registry.OpenTofu.org: { token: t }
  "*.corp.example": { verification: { signatures: whenListed } }
  reg.example.test:8443: {}
  a.example:443: {}
`
    const { origins } = await load({ yaml })
    expect(Object.entries(origins).map(([host, { verification }]) => [host, verification])).toEqual([
      ['registry.opentofu.org', { signatures: 'whenListed', expiredKeys: 'refuse' }],
      ['*.corp.example', { signatures: 'whenListed', expiredKeys: 'refuse' }],
      ['reg.example.test:8443', { signatures: 'required', expiredKeys: 'refuse' }],
      ['a.example', { signatures: 'required', expiredKeys: 'refuse' }],
    ])
    const strict = 'origins: { registry.opentofu.org: { verification: { signatures: required } } }'
    expect((await load({ yaml: strict })).origins['registry.opentofu.org']?.verification.signatures).toBe('required')
  })
})

describe('the admin section', () => {
  test('the admin API defaults to 127.0.0.1:8444, or to a free port if listen.port is 0', async () => {
    expect((await load({ yaml: '' })).admin).toEqual({ listen: { host: '127.0.0.1', port: 8444 } })
    expect((await load({ yaml: 'admin:' })).admin).toEqual({ listen: { host: '127.0.0.1', port: 8444 } })
    expect((await load({ yaml: 'listen: { port: 0 }' })).admin).toEqual({ listen: { host: '127.0.0.1', port: 0 } })
    const given = 'listen: { port: 0 }\nadmin: { listen: { port: 9444 } }'
    expect((await load({ yaml: given })).admin).toMatchObject({ listen: { port: 9444 } })
  })

  test('the admin API can use a socket relative to the configuration file, or be turned off', async () => {
    const { admin } = await load({ yaml: 'admin: { listen: { socket: run/admin.sock } }\nlisten: { tls: off }' })
    expect(admin).toEqual({ listen: { socket: join(directory, 'run', 'admin.sock') } })
    expect((await load({ yaml: 'admin: off' })).admin).toBe('off')
  })

  test.each(['127.0.0.1', '127.1.2.3', '::1', 'localhost'])(
    'the admin API may listen on %s without TLS',
    async (host) => {
      const { admin } = await load({ yaml: `listen: { tls: off }\nadmin: { listen: { host: "${host}" } }` })
      expect(admin).toMatchObject({ listen: { host } })
    },
  )

  test('admin.token defaults to TERRAMIRROR_ADMIN_TOKEN', async () => {
    const env = { TERRAMIRROR_ADMIN_TOKEN: 'of-the-environment' }
    expect((await load({ yaml: '', env })).admin).toMatchObject({ token: 'of-the-environment' })
    expect((await load({ yaml: 'admin: { token: of-the-file }', env })).admin).toMatchObject({ token: 'of-the-file' })
    expect((await load({ yaml: 'admin: off', env })).admin).toBe('off')
    expect((await load({ yaml: '', env: { TERRAMIRROR_ADMIN_TOKEN: '' } })).admin).not.toHaveProperty('token')
    const message = await problem({ yaml: '', env: { TERRAMIRROR_ADMIN_TOKEN: 'se cret' } })
    expect(message).toMatch(/^environment variable TERRAMIRROR_ADMIN_TOKEN: expected a token of printable ASCII/)
    expect(message).not.toContain('se cret')
  })

  test.each(['\n', '\r\n', '\n\n'])('a token or password may end with %j', async (end) => {
    const [secret, digest] = ['s'.repeat(32), 'a'.repeat(64)]
    await writeFile(join(directory, 'secret'), secret + end)
    const yaml = `
      origins: { a.example: { token: "\${file:./secret}" } }
      hosts: { b.example: { token: "\${env:S}" }, c.example: { basic: "\${env:S}: \${env:S}" } }
      auth: { tokens: { ci: { sha256: "\${env:DIGEST}" } } }`
    const env = { S: secret + end, DIGEST: digest + end, TERRAMIRROR_ADMIN_TOKEN: secret + end }
    expect(await load({ yaml, env })).toMatchObject({
      origins: { 'a.example': { token: secret } },
      hosts: { 'b.example': { token: secret }, 'c.example': { basic: `${secret}: ${secret}` } },
      auth: { tokens: { ci: { sha256: digest } } },
      admin: { token: secret },
    })
  })
})

describe('paths', () => {
  test('relative paths are resolved against the directory of the configuration file', async () => {
    await writeFile(join(directory, 'other.yaml'), 'dataDir: d\nupstream: { caFile: ../ca.pem }')
    const config = await loadConfig({ file: join(directory, 'other.yaml'), set: ['stateDir=s'], cwd: '/', env: {} })
    expect(config).toMatchObject({ dataDir: join(directory, 'd'), stateDir: join(directory, 's') })
    expect(config.upstream.caFile).toBe(join(directory, '..', 'ca.pem'))
  })

  test('the configuration file and the files that it inserts may come from Windows PowerShell', async () => {
    const token = 'a'.repeat(40)
    await writeFile(join(directory, 'utf16-token'), encodeLikePowerShell(`${token}\n`))
    const yaml = `# Mirror\nmode: sealed\nadmin:\n  token: \${file:utf16-token}\n`
    await writeFile(join(directory, 'utf16.yaml'), encodeLikePowerShell(yaml))
    expect(await load({ file: 'utf16.yaml' })).toMatchObject({ mode: 'sealed', admin: { token } })
    expect(await load({ yaml: '\ufeffmode: sealed\n' })).toMatchObject({ mode: 'sealed' })
  })

  test('a file that is named by --config must exist', async () => {
    expect(await problem({ file: 'absent.yaml' })).toBe('configuration file absent.yaml cannot be read (ENOENT)')
  })
})

describe('unknown keys', () => {
  test('an unknown key is reported with its position and the most similar valid key', async () => {
    const yaml = 'origins:\n  a.example:\n    tokn: x\nlisten: { prt: 1, tls: { auto: true, nmaes: [] } }\nzzzzzz: 1\n'
    expect((await problem({ yaml })).split('\n')).toEqual([
      'config.yaml:4:38: unknown key listen.tls.nmaes; did you mean "names"?',
      'config.yaml:4:11: unknown key listen.prt; did you mean "port"?',
      'config.yaml:3:5: unknown key origins["a.example"].tokn; did you mean "token"?',
      expect.stringMatching(
        /^config.yaml:5:1: unknown key zzzzzz; the valid keys here are listen, .* origins, .* log$/,
      ),
    ])
  })

  test('__proto__ and toString are reported as unknown keys', async () => {
    expect(await problem({ yaml: '__proto__: { mode: sealed }' })).toContain('unknown key __proto__')
    expect(await problem({ yaml: 'listen: { __proto__: {}, toString: 1 }' })).toContain('unknown key listen.toString')
  })
})

describe('value validation', () => {
  test.each([
    ['listen: { port: 70000 }', 'listen.port: expected a whole number from 0 to 65535'],
    ['listen: { port: abc }', 'listen.port: expected a whole number from 0 to 65535'],
    ['listen: { host: "a:1" }', 'listen.host: expected a host name or an IP address, without a port'],
    [
      'listen: { tls: on }',
      'listen.tls: expected auto, off, { auto: true, names: [NAME] } or { certFile: FILE, keyFile',
    ],
    ['listen: { tls: { certFile: a } }', 'listen.tls.keyFile: this setting is required here'],
    ['listen: { tls: { auto: true, names: [a_b] } }', 'listen.tls.names[0]: expected a host name'],
    ['publicUrl: http://mirror.example/', 'publicUrl: expected an absolute https URL'],
    ['origins:', 'origins: no registry is named, so nothing would be served'],
    ['origins: {}', 'origins: no registry is named, so nothing would be served'],
    ['origins: { "https://registry.terraform.io/": {} }', 'write the host alone, without https://'],
    ['publicUrl: mirror.example', 'publicUrl: expected an absolute https URL'],
    ['publicUrl: https://u:p@mirror.example', 'publicUrl: expected an absolute https URL without user'],
    [`publicUrl: 'https://a"b/'`, 'publicUrl: expected an absolute https URL whose host is a name or an address'],
    ['publicUrl: https://a$b/', 'publicUrl: expected an absolute https URL whose host is a name or an address'],
    ['mode: offline', 'mode: expected online or sealed'],
    ['admin: on', 'admin: expected off or { listen: …, token: TOKEN }'],
    [
      'admin: { listen: { socket: a, port: 1 } }',
      'cannot be combined with the settings next to it; use either { host, port } or { socket }',
    ],
    [
      'listen: { tls: { auto: true, certFile: a, keyFile: b } }',
      'use either { auto, names } or { certFile, keyFile, clientCaFile }',
    ],
    ['port: 1', 'unknown key port; did you mean "listen.port"?'],
    ['tls: off', 'unknown key tls; did you mean "listen.tls"?'],
    ['host: localhost', 'unknown key host; did you mean "listen.host" or "hosts"?'],
    ['admin: { port: 1 }', 'unknown key admin.port; did you mean "listen.port"?'],
    ['admin: { lisen: {} }', 'unknown key admin.lisen; did you mean "listen"?'],
    ['admin: { token: "two words" }', 'admin.token: expected a token of printable ASCII characters without spaces'],
    ['listen: { port: 8444 }', 'admin.listen.port: the same as listen.port'],
    [
      'listen: { tls: off }\nadmin: { listen: { host: 0.0.0.0 } }',
      'admin.listen.host: expected 127.0.0.1, ::1 or localhost',
    ],
    [
      'freshness: { notFound: 2m }',
      'freshness.notFound: expected a time such as 500ms, 30s, 5m, 24h or 7d, at most 60s',
    ],
    ['prefetch: { usedWithin: 30s }', 'or 7d, at least 60s'],
    ['freshness: { versions: 5 }', 'freshness.versions: expected a time'],
    ['upstream: { idleTimeout: 0s }', 'upstream.idleTimeout: expected a time such as 500ms, 30s, 5m, 24h or 7d, more'],
    ['freshness: { versions: 5M }', '; M could be minutes (m) or months'],
    ['archives: { maxArchiveSize: 2 }', '2GiB; a number alone could be bytes or megabytes'],
    ['archives: { maxArchiveSize: 2G }', '; G alone could be GB (powers of 1000) or GiB (of 1024)'],
    ['origins: { 10.0.0.1: {} }', 'origins["10.0.0.1"]: not a host name'],
    [
      'origins: { "*.a.example:8443": {} }',
      'origins["*.a.example:8443"]: a pattern such as *.corp.example takes no port',
    ],
    ['origins: { A.example: {}, a.example: {} }', 'origins["a.example"]: the same host as A.example'],
    ['origins: { a.example: { address: 10.1.2.3 } }', 'origins["a.example"].address: expected \'host:port\''],
    ['origins: { a.example: { services: { providers.v1: "http://b/" } } }', 'expected an https URL (allowHttp'],
    ['hosts: { "*.a.example": {} }', 'hosts["*.a.example"]: not a host name'],
    ['hosts: { a.example: { token: a, basic: "b:c" } }', 'hosts["a.example"]: token and basic cannot be combined'],
    ['origins: { a.example: { allowHttp: 1 } }', 'allowHttp: expected true or false'],
    ['- 1', 'config.yaml: expected a map of settings at the top level'],
    ['origins: []', 'origins: expected a map of settings, not a list'],
    ['listen: 8443', 'listen: expected a map of settings, not a number'],
    ['dataDir: ~/mirror', 'dataDir: ~ is expanded only by shells'],
    ['stateDir: "~"', 'stateDir: ~ is expanded only by shells'],
    [
      'publicUrl: https://mirror.example/providers/',
      'publicUrl: it ends with providers/, which is appended automatically',
    ],
    [
      'publicUrl: https://mirror.example/providers',
      'publicUrl: it ends with providers/, which is appended automatically',
    ],
    ['mode: online\nmode: sealed', 'config.yaml:2:1: not valid YAML: duplicate key'],
    ['a: [1', 'not valid YAML'],
    ['origins: [*.example]', 'an alias has no anchor; a pattern that begins with * needs quotes'],
    ['listen: { <<: 1 }', '<< needs a map'],
  ])('the configuration %s is rejected with a specific error', async (yaml, message) => {
    expect(await problem({ yaml })).toContain(message)
  })

  test.each(['*rules', '{ <<: *rules }'])(
    'an anchor can be used 1000 times as %s, and the error states that limit',
    async (use) => {
      const teams = Array.from({ length: 1_000 }, (_, index) => `  team-${index}: ${use}\n`)
      const yaml = `policies:\n  first: &rules { providers: {} }\n${teams.join('')}`
      expect(await load({ yaml })).toHaveProperty(['policies', 'team-999', 'providers'])
      expect(await problem({ yaml: `${yaml}  last: ${use}` })).toContain('an anchor is used more than 1000 times')
    },
  )

  test.each(['origins: &a { r.example: *a }', 'origins: &a [[*a]]', 'origins: &a { <<: *a }'])(
    'an anchor that contains itself is rejected: %s',
    async (yaml) => {
      expect(await problem({ yaml })).toContain(
        `config.yaml:1:${yaml.indexOf('*') + 1}: this alias is inside its own anchor`,
      )
    },
  )

  test('aliases that multiply are rejected', async () => {
    const levels = Array.from({ length: 40 }, (_, level) => `a${level + 1}: &a${level + 1} [*a${level}, *a${level}]\n`)
    expect(await problem({ yaml: `a0: &a0 [x]\n${levels.join('')}` })).toContain('counting uses through other anchors')
  })

  test('the error says so if a line is indented with a tab', async () => {
    for (const yaml of ['listen:\n\tport: 1\n', 'listen:\n  port: 1\n \thost: a\n']) {
      expect(await problem({ yaml })).toMatch(
        /^config\.yaml:\d:\d: not valid YAML: the line is indented with a tab; use/,
      )
    }
  })

  test.each([
    ['log: { level: INFO, format: Text }', { log: { level: 'info', format: 'text' } }],
    ['log: { level: Warning }', { log: { level: 'warn' } }],
    ['listen: { tls: false }\nadmin: false\nverify: { every: false }', { listen: { tls: 'off' }, admin: 'off' }],
    ['upstream: { minRate: 0, idleTimeout: 5 min }', { upstream: { minRate: 0, idleTimeout: 300_000 } }],
    ['archives: { maxSize: 20gb }\nmetrics: { perProvider: yes }', { metrics: { perProvider: true } }],
    ['origins: { a.example./: {} }\ndefaultOrigin: A.example/', { defaultOrigin: 'a.example' }],
    ['origins: { "a.example.:8443": {} }', { defaultOrigin: 'a.example:8443' }],
  ])('unambiguous alternative spellings are accepted: %s', async (yaml, expected) => {
    expect(await load({ yaml })).toMatchObject(expected)
  })

  test('origins and hosts may be lists, also where --set adds to them', async () => {
    const yaml = 'origins:\n- a.example\n- b.example: { token: x }\nhosts: [c.example]\n'
    const { origins, hosts } = await load({ yaml, set: ['origins.a.example.token=y'] })
    expect(Object.entries(origins).map(([host, { token }]) => [host, token])).toEqual([
      ['b.example', 'x'],
      ['a.example', 'y'],
    ])
    expect(Object.keys(hosts)).toEqual(['c.example'])
    expect(Object.keys((await load({ yaml: '', set: ['origins=[d.example]'] })).origins)).toEqual(['d.example'])
  })

  test('hosts, ports, URLs and paths are normalized', async () => {
    const yaml = `
listen: { host: "[::1]", port: "9443", tls: { certFile: a, keyFile: b } }
publicUrl: https://mirror.example/base
auth: off
origins:
  a.example:
    address: "[fd00::1]:8443"
    services: { providers.v1: https://b.example/v1 }
    allowedHosts: ["*.a.example", 10.0.0.1:8443, "[FD00::0:1]"]
`
    expect(await load({ yaml })).toMatchObject({
      listen: { host: '::1', port: 9443, tls: { certFile: join(directory, 'a'), keyFile: join(directory, 'b') } },
      publicUrl: 'https://mirror.example/base/',
      origins: {
        'a.example': {
          services: { 'providers.v1': 'https://b.example/v1/' },
          allowedHosts: ['*.a.example', '10.0.0.1:8443', '[fd00::1]'],
        },
      },
    })
  })
})

describe('secrets', () => {
  const secret = 'S3cr3t-Value'
  test.each([
    `origins: { a.example: { token: [${secret}] } }`,
    `origins: { a.example: { token: "${secret} x" } }`,
    `origins: { a.example: ${secret} }`,
    `origins: { a.example: { token: *${secret} } }`,
    `origins: { a.example: { token: !${secret} x } }`,
    `origins: { a.example: { token: "${secret} } }`,
    `origins:\n  a.example:\n    token: ${secret}: x\n`,
    `origins:\n  a.example:\n    token: "x" "${secret}"\n`,
    `origins:\n  a.example:\n    token: @${secret}\n`,
    `hosts: { a.example: { basic: ${secret} } }`,
    `upstream: { proxy: "ftp://u:${secret}@proxy" }`,
    `upstream: { retries: ${secret} }`,
    `freshness: { versions: ${secret} }`,
    `publicUrl: ${secret}`,
    `mode: ${secret}`,
    `listen: { tls: ${secret} }`,
    `origins: { a.example: { allowedHosts: ["${secret}!"] } }`,
  ])('a value never appears in the error: %s', async (yaml) => {
    expect(await problem({ yaml })).not.toContain(secret)
  })

  test('an error never shows the value of --set or of the proxy variable', async () => {
    expect(await problem({ set: [`mode=${secret}`] })).toBe('--set: mode: expected online or sealed')
    expect(await problem({ set: [`listen.tls={${secret}`] })).toBe('--set listen.tls: the value is not valid YAML')
    expect(await problem({ env: { HTTPS_PROXY: `socks://u:${secret}@p` } })).toBe(
      'environment variable HTTPS_PROXY: expected the URL of an http, https or socks5 proxy',
    )
  })

  test('secrets are masked in the configuration that is logged', async () => {
    const yaml = `
origins: { a.example: { token: ${secret} } }
hosts: { b.example: { token: ${secret} }, c.example: { basic: "user:${secret}" } }
upstream: { proxy: "http://user:${secret}@proxy.example:3128" }
`
    const config = await load({ yaml })
    const description = redactConfig(config)
    expect(JSON.stringify(config)).toContain(secret)
    expect(JSON.stringify(description)).not.toContain(secret)
    expect(description).toMatchObject({
      origins: { 'a.example': { token: '[secret]' } },
      upstream: { proxy: 'http://[secret]@proxy.example:3128/' },
    })
  })
})

describe('placeholders', () => {
  test('placeholders insert variables and files, also within strings and for numbers', async () => {
    await writeFile(join(directory, 'token'), '\ufefffrom-file\n')
    const yaml = `
listen: { port: "\${env:PORT}" }
origins:
  a.example: { token: "\${file:./token}" }
  b.example: { token: "a-\${env:A}-\${env:A}-$\${env:A}" }
`
    const config = await load({ yaml, env: { PORT: '9443', A: `\${env:PORT}` } })
    expect(config.listen.port).toBe(9443)
    expect(config.origins['a.example']?.token).toBe('from-file')
    expect(config.origins['b.example']?.token).toBe(`a-\${env:PORT}-\${env:PORT}-\${env:A}`)
  })

  test('a placeholder without a value is an error with its key and position', async () => {
    const yaml = `origins:\n  a.example:\n    token: \${env:ABSENT}\ndataDir: \${file:absent}\nmode: \${x}\nstateDir: a\${env:b\n`
    expect((await problem({ yaml })).split('\n').sort()).toEqual([
      'config.yaml:3:5: origins["a.example"].token: environment variable ABSENT is not set',
      `config.yaml:4:1: dataDir: file ${join(directory, 'absent')} cannot be read (ENOENT)`,
      `config.yaml:5:1: mode: unknown placeholder; expected \${env:NAME} or \${file:PATH}, or $\${ for the characters \${`,
      'config.yaml:6:1: stateDir: a placeholder is not closed; write $${ for the characters ${',
    ])
  })
})

describe('shell-style variables', () => {
  async function warningsOf(yaml: string, env: NodeJS.ProcessEnv = {}): Promise<string[]> {
    const warnings: string[] = []
    await writeFile(join(directory, 'config.yaml'), yaml)
    const config = await loadConfig({ set: [], cwd: directory, env, onWarning: (text) => warnings.push(text) })
    expect(config.dataDir).toBe(join(directory, /dataDir: (\S+)/.exec(yaml)?.[1] ?? 'data'))
    return warnings
  }

  test('$NAME is not expanded, and a warning suggests the env placeholder', async () => {
    const advice = '$NAME is not expanded; for an environment variable write'
    expect(await warningsOf('dataDir: $HOME/x\n', { HOME: '/home/me' })).toEqual([
      `config.yaml:1:1: dataDir: ${advice} \${env:HOME}`,
    ])
    const yaml = 'origins:\n  a.example:\n    token: $TOKEN\nhosts: { b.example: { basic: "me:$PASS" } }\n'
    expect(await warningsOf(yaml)).toEqual([
      `config.yaml:3:5: origins["a.example"].token: ${advice} \${env:NAME}`,
      `config.yaml:4:23: hosts["b.example"].basic: ${advice} \${env:NAME}`,
    ])
  })

  test('a dollar sign inside a secret or a placeholder causes no warning', async () => {
    const yaml = `hosts: { a.example: { token: "x$Yz" }, b.example: { token: "$\${env:X}\${env:HOME}" } }\n`
    expect(await warningsOf(yaml, { HOME: 'x' })).toEqual([])
  })
})

describe('--set', () => {
  test('--set overrides the file, taking strings literally and other values as YAML', async () => {
    const set = ['listen.port=9443', 'origins.a.example.token=123', 'listen.tls={auto: true, names: [a.example]}']
    const config = await load({ yaml: 'listen: { port: 1 }\norigins: { a.example: {} }', set })
    expect(config.listen).toMatchObject({ port: 9443, tls: { auto: true, names: ['a.example'] } })
    expect(config.origins['a.example']?.token).toBe('123')
  })

  test('--set resolves unquoted host names with dots, preferring known hosts and then the longest', async () => {
    const set = [
      'origins.token.example.token=a',
      'origins.reg.example:8443.services.providers.v1=https://b.example/',
      'origins.reg.example.allowHttp=true',
      'origins.new.example={}',
    ]
    const { origins } = await load({ yaml: 'origins: { reg.example: {} }', set })
    expect(Object.keys(origins).sort()).toEqual(['new.example', 'reg.example', 'reg.example:8443', 'token.example'])
    expect(origins).toMatchObject({
      'token.example': { token: 'a' },
      'reg.example:8443': { services: { 'providers.v1': 'https://b.example/' } },
      'reg.example': { allowHttp: true },
    })
  })

  test('--set with an unknown key suggests the most similar key', async () => {
    expect(await problem({ set: ['listen.prt=1'] })).toBe('--set: unknown key listen.prt; did you mean "port"?')
    expect(await problem({ set: ['auth.x=1'] })).toContain('--set: ')
    expect(await problem({ set: ['origins.a.example.tokn=x'] })).toBe(
      '--set: unknown key origins["a.example"].tokn; did you mean "token"?',
    )
    expect(await problem({ set: ['listen.port'] })).toContain('expected KEY=VALUE')
    expect(await problem({ set: ['listen.port=x'] })).toBe(
      '--set: listen.port: expected a whole number from 0 to 65535',
    )
  })
})

describe('the proxy', () => {
  test('the proxy comes from the environment, unless upstream.proxy is set or off', async () => {
    const env = { HTTPS_PROXY: 'http://a.example:3128', HTTP_PROXY: 'http://b.example', no_proxy: 'c.example' }
    expect((await load({ env })).upstream).toMatchObject({ proxy: 'http://a.example:3128', noProxy: 'c.example' })
    expect((await load({ env: { https_proxy: 'd.example:8080' } })).upstream.proxy).toBe('http://d.example:8080')
    expect((await load({ env: { HTTPS_PROXY: '' } })).upstream).not.toHaveProperty('proxy')
    const own = await load({ env, yaml: 'upstream: { proxy: "https://e.example" }' })
    expect(own.upstream).toMatchObject({ proxy: 'https://e.example' })
    expect(own.upstream).not.toHaveProperty('noProxy')
    expect((await load({ env, yaml: 'upstream: { proxy: off }' })).upstream).not.toHaveProperty('proxy')
  })
})

test('any YAML gives a configuration or a configuration error', async () => {
  await fc.assert(
    fc.asyncProperty(fc.oneof(fc.json(), fc.string()), async (yaml) => {
      const outcome: unknown = await load({ yaml }).catch((error: unknown) => error)
      expect(outcome instanceof Error ? outcome : undefined).toSatisfy(
        (error: unknown) => error === undefined || (error instanceof MirrorError && error.code === 'CONFIGURATION'),
      )
    }),
    { numRuns: RUNS_REPETITIONS ? 300 : 50 },
  )
})
