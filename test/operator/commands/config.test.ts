import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { OriginStateList } from '../../../src/admin-api/inventory.ts'
import { decodeTextFile } from '../../../src/command-line/text-files.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { parseWarmRequestItem } from '../../../src/terraform/protocol/warm-source.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'
import { MockedAdminApi } from '../mocked-admin-api.ts'

const AUTH = `auth:\n  tokens:\n    ci: { sha256: ${'9f2c'.repeat(16)} }\n`

/** Runs a command in a directory with these files. */
async function runIn(files: Readonly<Record<string, string>>, ...args: string[]) {
  await using tempDir = await createTempDirectory()
  for (const [name, text] of Object.entries(files)) await writeFile(join(tempDir.path, name), text)
  vi.spyOn(process, 'cwd').mockReturnValue(tempDir.path)
  return await runCommand(args, { SECRET: 'planted'.repeat(8) })
}

describe('terramirror config', () => {
  test('prints settings that load as the same configuration', async () => {
    await using tempDir = await createTempDirectory()
    const file = join(tempDir.path, 'config.yaml')
    const yaml = `
      archives: { maxSize: 20GiB, minFree: 1500MB }
      upstream: { proxy: "http://proxy.example:3128" }
      git: { github.com: { include: [acme/*] } }
      prefetch: {}
      auth:
        tokens: { ci: { sha256: ${'9f2c'.repeat(16)}, expires: 2030-06-30, policy: team } }
        identities: [{ name: staff, issuer: "https://sso.example", audience: mirror, policy: team }]
        login: { identity: staff, clientId: mirror }
      policy: { versions: { "*/hashicorp/aws": ">= 5.0, != 5.90.0" }, signers: { "*/hashicorp/*": [34365D9472D7468F] } }
      policies: { team: { providers: { include: [hashicorp/*] }, minimumAge: 36h, minimumAgeFor: { "hashicorp/aws 5.90.1": 0s, "acme/*": 1d } } }`
    await writeFile(file, yaml)
    const load = () => loadConfig({ file, set: [], cwd: tempDir.path, env: {} })
    const before = await load()
    const { stdout } = await runCommand(['config', '--config', file])
    for (const line of ['maxSize: 20GiB', 'connectTimeout: 5s']) expect(stdout).toContain(line)
    await writeFile(file, stdout)
    const after = await load()
    // Constraints are printed in their normal form.
    expect({ ...after, policy: after.policy?.signers, accessWarnings: [] }).toEqual({
      ...before,
      policy: before.policy?.signers,
      accessWarnings: [],
    })
    expect((await runCommand(['config', '--config', file])).stdout).toBe(await readFile(file, 'utf8'))
  })

  test.each(['--json', '--set=mode=online'])('redacts all secrets with %s', async (flag) => {
    const secret = `\${env:SECRET}`
    const yaml = JSON.stringify({
      origins: { 'a.example': { token: secret } },
      hosts: { 'b.example': { basic: `user:${secret}` } },
      upstream: { proxy: `http://user:${secret}@proxy.example` },
      auth: { linkKey: secret },
      admin: { token: secret },
      shared: { bucket: 'mirror', key: secret },
    })
    const { stdout, stderr } = await runIn({ 'config.yaml': yaml }, 'config', flag)
    expect(stdout.match(/\[secret]/g), stderr).toHaveLength(6)
    expect(stdout).not.toContain('planted')
  })

  test('hides what a placeholder puts into the path of an upstream URL, and nothing else', async () => {
    const settings = (host: string, word: string, secret: string, whole: string) => {
      const url = `https://${host}/api/${secret}/v1/`
      const identity = {
        name: 'ci',
        issuer: `https://${host}/api/${word}`,
        audience: word,
        keysUrl: `${url}?p=1&${secret}`,
      }
      return {
        publicUrl: `https://${host}/${word}/`,
        parent: { url },
        origins: {
          'a.example': { services: { 'providers.v1': url, 'modules.v1': `https://${host}/prod/` } },
          'b.example': {
            networkMirror: whole,
            verification: { signatures: 'whenListed' },
            services: { 'modules.v1': url },
          },
        },
        git: { 'git.example': { url, include: [`${word}/*`] } },
        programs: { tofu: { url } },
        auth: { identities: [identity] },
      }
    }
    const [host, word, whole] = [`\${file:host}`, `\${file:word}`, `\${file:whole}`]
    const files = { host: 'nexus.example', word: 'prod', whole: 'https://B.example:443/api/a b/v1' }
    const yaml = JSON.stringify(settings(host, word, word, whole))
    const { stdout, stderr } = await runIn({ ...files, 'config.yaml': yaml }, 'config', '--json')
    expect(JSON.parse(stdout || '{}'), stderr).toMatchObject(
      settings(files.host, files.word, '[secret]', 'https://b.example/api/[secret]/v1/'),
    )
  })

  test.each([
    ['other keys', 'version: 0.1\nplugins: []\n'],
    ['a list', '- auth\n- listen\n'],
    ['a template', '{{ range .x }}\ntitle: {{ . }}\n{{ end }}\n'],
  ])("ignores another program's config.yml with %s, and warns only when validating", async (_, text) => {
    const files = { 'config.yml': text }
    const warning = expect.stringContaining('config.yml is ignored')
    expect(await runIn(files, 'config', '--quiet')).toEqual({ code: 0, stdout: '', stderr: warning })
    expect(await runIn(files, 'client-config')).toEqual(await runIn({}, 'client-config'))
  })

  test.each([
    ['typos', `${AUTH}orgins: {}\npolicys: {}\n`],
    ['a short typo', 'mode: sealed\nlisen: {}\n'],
    ['a syntax error', `${AUTH}origins: [\n`],
    ['UTF-16', [...AUTH].join('\0')],
  ])("rejects a Terramirror config.yml with %s instead of ignoring it as another program's", async (_, text) => {
    expect(await runIn({ 'config.yml': text }, 'config')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^config.yml/),
    })
  })

  test('an invalid config.yml with a few known settings fails validation, but not client-config', async () => {
    const files = { 'config.yml': 'version: 0.1\nlog: { level: loud }\nstorage: {}\nhttp: {}\nauth: { htpasswd: x }\n' }
    expect(await runIn(files, 'config')).toMatchObject({ code: 1, stderr: expect.stringMatching(/^config.yml/) })
    expect(await runIn(files, 'client-config')).toEqual(await runIn({}, 'client-config'))
    expect((await runIn(files, 'doctor', '--offline')).stdout).toContain('but "serve" reads it')
  })

  test('a command with --server and a token ignores an invalid configuration file in its directory', async () => {
    using api = new MockedAdminApi()
    api.respondWith('GET origins', OriginStateList, { items: [], next: null })
    const files = { 'config.yaml': 'listen: [', 'config.yml': 'listen: [' }
    expect((await runIn(files, 'origins', ...api.options)).code).toBe(0)
    expect((await runIn(files, 'origins', '--config', 'config.yml', ...api.options)).code).toBe(1)
  })

  test('reads config.yml, and warns if config.yaml hides it', async () => {
    expect((await runIn({ 'config.yml': AUTH }, 'config')).stdout).toMatch(/^# From .*config\.yml\n.*^auth:/ms)
    const both = await runIn({ 'config.yml': AUTH, 'config.yaml': '' }, 'config', '--quiet')
    expect(both).toEqual({ code: 0, stdout: '', stderr: expect.stringContaining('config.yml is ignored') })
  })

  test.each([
    ['CR line endings', `# Mirror\n${AUTH}`.replaceAll('\n', '\r'), { auth: { anonymous: 'refuse' } }],
    [
      'no-break spaces',
      'listen:\n\u00a0\u00a0port:\u00a0 1\nupstream: { noProxy: "a:\u00a0" }',
      { listen: { port: 1 }, upstream: { noProxy: 'a:\u00a0' } },
    ],
    ['a code fence', '```yaml\nmode: sealed\n```\n', { mode: 'sealed' }],
    [
      'a merge key',
      'policies: { a: &a { git: {}, minimumAge: 3d }, b: { <<: *a } }',
      { policies: { b: { minimumAge: '3d' } } },
    ],
    ['weeks', 'policy: { minimumAge: 2w }', { policy: { minimumAge: '14d' } }],
    [
      'one value for a list',
      'git: { a.example: { include: acme/* } }',
      { git: { 'a.example': { include: ['acme/*'] } } },
    ],
    ['one origin', 'origins: a.example', { defaultOrigin: 'a.example' }],
  ])('accepts a configuration with %s', async (_, yaml, expected) => {
    const { stdout, stderr } = await runIn({ 'config.yaml': yaml }, 'config', '--json')
    expect(stderr).toBe('')
    expect(JSON.parse(stdout)).toMatchObject(expected)
  })

  test.each([
    ['policy:\n  versions:\n    hashicorp/aws: >= 5.0\n', 1, /config.yaml:3:.*needs quotes/],
    ['policy:\n  versions:\n    hashicorp/aws: != 5.90.0\n', 1, /config.yaml:3:.*needs quotes/],
    [AUTH + AUTH, 1, /config.yaml:4:.*move the settings of both under one/],
    [
      'policies: { payments: { minimumAge: 3d } }',
      0,
      /policies.payments: its callers can use nothing.*providers: \{\}/,
    ],
    ['auth: { login: { identity: staff, clientId: x } }', 1, /auth.login.identity: expected the name of an entry/],
  ])('explains the mistake and the fix for the configuration %j', async (yaml, code, message) => {
    expect(await runIn({ 'config.yaml': yaml }, 'config')).toMatchObject({
      code,
      stderr: expect.stringMatching(message),
    })
  })
})

test('a warm list accepts versions with a "v" prefix, and rejects CR line endings', () => {
  expect(parseWarmRequestItem('acme/widget v1.0.0')).toEqual({ source: 'acme/widget', version: '1.0.0' })
  expect(() => decodeTextFile(Buffer.from('# nightly\racme/widget\r'), 'list')).toThrow('list has CR line endings')
})

describe('a directory without a mirror', () => {
  test('doctor checks only the client if the directory has no mirror', async () => {
    const { stdout } = await runIn({ 'a.tfrc': '' }, 'doctor', '--client-config', 'a.tfrc', '--offline', '--json')
    expect(JSON.parse(stdout).findings).toMatchObject([
      { check: 'configuration', verdict: 'skipped' },
      { check: 'base URL', verdict: 'skipped' },
      { check: 'client file', verdict: 'problem' },
    ])
  })

  test('operator commands report "no mirror found", and allow for one that runs elsewhere', async () => {
    expect((await runIn({}, 'stats')).stderr).toMatch(/^no mirror found: .* If the mirror is running, .*its directory/)
  })
})
