import { execFile } from 'node:child_process'
import { readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { Agent, get } from 'node:https'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { rootCertificates } from 'node:tls'
import { promisify } from 'node:util'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { prepareMirrorDirectory, spawnMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { PROGRAM } from '../../programs.ts'
import { createIdentityConfig } from './issuer.ts'
import {
  createTokenConfig,
  fetchDownloadLinks,
  getMetadataPaths,
  getStatusAndErrorCode,
  getTestToken,
  SHARED_REGISTRY_HOST,
  startTwoTeamsOrigin,
  twoTeamsConfig,
  withTestToken,
} from './two-teams.ts'

const { index } = getMetadataPaths(`${SHARED_REGISTRY_HOST}/red`)
const withoutRed = twoTeamsConfig({ tokens: { red: undefined } })
let origin: TestOrigin

beforeAll(async () => {
  origin = await startTwoTeamsOrigin()
})
afterAll(() => origin[Symbol.asyncDispose]())
beforeEach(() => origin.reset())

describe('the server process', () => {
  test('reloads a changed configuration file, even after a symlink swap, and never logs the link key', async () => {
    await using mirror = await spawnMirror({ origin, config: twoTeamsConfig({ linkKey: 'planted'.repeat(5) }) })
    const { directory } = mirror
    const file = join(directory, 'config.yaml')
    await writeFile(`${file}.first`, await readFile(file))
    await prepareMirrorDirectory({ origin, directory, config: withoutRed })
    await expect
      .poll(() => getStatusAndErrorCode(mirror.request(index, withTestToken('red'))))
      .toBe('401 TOKEN_UNKNOWN')
    await symlink(`${file}.first`, `${file}.link`)
    await rename(`${file}.link`, file)
    await expect.poll(() => getStatusAndErrorCode(mirror.request(index, withTestToken('red')))).toBe('200')
    expect(mirror.logText).not.toContain('planted')
  })

  test('keeps requiring auth if the configuration file is deleted, or loses auth without a SIGHUP', async () => {
    await using mirror = await spawnMirror({ origin, config: twoTeamsConfig() })
    await rm(join(mirror.directory, 'config.yaml'))
    mirror.child.kill('SIGHUP')
    await expect.poll(() => mirror.logText).toContain('cannot be read')
    await prepareMirrorDirectory({ origin, directory: mirror.directory })
    await expect.poll(() => mirror.logText).toContain('no longer has the section')
    expect((await mirror.request(index)).status).toBe(401)
    mirror.child.kill('SIGHUP')
    await expect.poll(() => getStatusAndErrorCode(mirror.request(index))).toBe('200')
  })

  test('applies a new CA and token without a signal, but takes neither as a confirmation to drop auth', async () => {
    const [caFile, tokenFile] = [resolve('ca.pem'), resolve('token')]
    await writeFile(caFile, rootCertificates[0] ?? '')
    await writeFile(tokenFile, 'first')
    const open = { origins: { [SHARED_REGISTRY_HOST]: { caFile, token: `\${file:${tokenFile}}` } } }
    await using mirror = await spawnMirror({ origin, config: { ...twoTeamsConfig(), ...open } })
    const request = () => getStatusAndErrorCode(mirror.request(index, withTestToken('red')))
    expect(await request()).toBe('502 UPSTREAM_TLS')
    await writeFile(caFile, origin.caPem)
    await expect.poll(request).toBe('200')
    await writeFile(caFile, '')
    await writeFile(tokenFile, 'second')
    await expect.poll(() => mirror.logText).toMatch(/"changed":\["origins/)
    const rejections = () => mirror.logLines.filter(({ msg }) => String(msg).startsWith('could not reload'))
    await prepareMirrorDirectory({ origin, directory: mirror.directory, config: open })
    await expect.poll(rejections).toHaveLength(1)
    await writeFile(tokenFile, 'third')
    await expect.poll(rejections).toHaveLength(2)
    expect((await mirror.request(index)).status).toBe(401)
  })

  test('opens a reachable mirror with private items only for "auth: off", and stays healthy meanwhile', async () => {
    const port = await freePort()
    const open = { listen: { port }, publicUrl: `https://mirror.example.test:${port}/` }
    await using mirror = await spawnMirror({ origin, config: { ...twoTeamsConfig(), ...open } })
    const { directory } = mirror
    await prepareMirrorDirectory({ origin, directory, config: { ...open, auth: undefined } })
    mirror.child.kill('SIGHUP')
    await expect.poll(() => mirror.logText).toContain('other machines can reach this mirror')
    expect((await mirror.request(index)).status).toBe(401)
    await promisify(execFile)(PROGRAM[0], [...PROGRAM.slice(1), 'healthcheck'], { cwd: directory })
    await prepareMirrorDirectory({ origin, directory, config: { ...open, auth: 'off' } })
    await expect.poll(() => getStatusAndErrorCode(mirror.request(index))).toBe('200')
  })

  test('drops auth without SIGHUP if a YAML end marker shows that the configuration file is complete', async () => {
    await using mirror = await spawnMirror({ origin, config: twoTeamsConfig() })
    await prepareMirrorDirectory({ origin, directory: mirror.directory })
    await writeFile(join(mirror.directory, 'config.yaml'), '\n...\n', { flag: 'a' })
    await expect.poll(() => getStatusAndErrorCode(mirror.request(index))).toBe('200')
  })
})

describe('a configuration reload', () => {
  test.each([
    ['policy.minimumAge', () => ({ ...withoutRed, policy: { minimumAge: 'soon' } })],
    ['upstream.caFile', () => ({ ...withoutRed, upstream: { caFile: './missing' } })],
    [
      'auth.identities[0].keys',
      () => ({ ...withoutRed, auth: { identities: [createIdentityConfig(origin, { keys: './missing' })] } }),
    ],
  ])('applies no change if %s is invalid, and logs the error', async (key, config) => {
    await using mirror = await startMirror({ origin, config: twoTeamsConfig() })
    await mirror.reload(config())
    expect(await getStatusAndErrorCode(mirror.request(index, withTestToken('red')))).toBe('200')
    expect(mirror.logLines.find(({ level }) => level === 'error')).toMatchObject({ err: { key } })
    expect((await requestAdmin(mirror, '//metrics')).text).toContain('terramirror_config_last_reload_successful 0\n')
  })

  test("warns about settings that need a restart, and still applies a token's removal", async () => {
    await using mirror = await startMirror({ origin, config: twoTeamsConfig() })
    await mirror.reload({ ...withoutRed, mode: 'sealed', listen: { port: 0, tls: 'off' } })
    expect(mirror.logLines.find((line) => 'keys' in line)).toMatchObject({
      level: 'warn',
      keys: ['listen.tls', 'mode'],
    })
    expect((await mirror.request(index, withTestToken('red'))).status).toBe(401)
  })

  test.each([
    [twoTeamsConfig(), 401],
    [twoTeamsConfig({ anonymous: 'public' }), 404],
  ])('stops serving cached fast-path responses to anonymous callers who lost access (%#)', async (config, status) => {
    await using mirror = await startMirror({ origin })
    const requestIndex = () => mirror.request(index, { headers: { connection: 'keep-alive' } })
    for (let round = 0; round < 4; round++) await requestIndex()
    await mirror.reload(config)
    expect((await requestIndex()).status).toBe(status)
  })

  test('applies new admin tokens, origins and origin tokens, while a running download finishes', async () => {
    await using mirror = await startMirror({ origin })
    const slow = origin.fault({ kind: 'archive' }, { delayMs: 1_000 })
    const download = getStatusAndErrorCode(mirror.archive('red/widget', '1.0.0', 'linux_amd64'))
    await expect.poll(() => slow.hitCount).toBe(1)
    await mirror.reload({
      origins: { [SHARED_REGISTRY_HOST]: { token: 'rotated' }, 'new.example.test': { address: origin.address } },
      admin: { tokens: { ada: createTokenConfig('ada', { role: 'read' }) } },
    })
    expect([await download, slow.hitCount]).toEqual(['200', 1])
    await mirror.index('blue/widget')
    expect(origin.requests.find(({ key }) => key === 'versions blue/widget')?.headers.authorization).toBe(
      'Bearer rotated',
    )
    expect((await requestAdmin(mirror, '/origins', { token: getTestToken('ada') })).text).toContain('new.example.test')
    expect(await getStatusAndErrorCode(mirror.index('new.example.test/a/b'))).toBe('502 UPSTREAM_TLS')
    await mirror.reload({})
    expect(await getStatusAndErrorCode(mirror.index('new.example.test/a/b'))).toBe('404 ORIGIN_NOT_ALLOWED')
  })

  test('replaces the main admin token, and restores the stored token when the setting is removed', async () => {
    await using mirror = await startMirror({ origin })
    const stored = (await readFile(join(mirror.dataDir, 'state/admin-token'), 'utf8')).trim()
    const statuses = () =>
      Promise.all(
        [stored, getTestToken('main')].map(async (token) => (await requestAdmin(mirror, '/stats', { token })).status),
      )
    await mirror.reload({ admin: { token: getTestToken('main') } })
    expect(await statuses()).toEqual([401, 200])
    await mirror.reload({})
    expect(await statuses()).toEqual([200, 401])
  })

  test('applies a new archive size limit, version list freshness and user agent', async () => {
    await using mirror = await startMirror({ origin, config: { archives: { maxArchiveSize: '10B' } } })
    const download = () => getStatusAndErrorCode(mirror.archive('red/widget', '1.0.0', 'linux_amd64'))
    expect(await download()).toContain('UPSTREAM_TOO_LARGE')
    await mirror.reload({})
    expect(await download()).toBe('200')
    await mirror.request(index)
    await mirror.reload({ freshness: { versions: '0s' }, upstream: { userAgent: 'changed' } })
    await mirror.request(index)
    await expect
      .poll(() => origin.requests.findLast(({ key }) => key === 'versions red/widget')?.headers['user-agent'])
      .toContain('changed')
  })

  test('fails no request of 200 concurrent clients, and never mixes up their policies', async () => {
    const teamOf = (client: number) => (client % 2 === 0 ? 'red' : 'blue')
    const clients = [...Array(200).keys()]
    // The policies swap their names each time: tokens of one state with policies of another would mix the teams.
    const configOf = (round: number) => ({
      policies: {
        [`p${round % 2}`]: twoTeamsConfig().policies.red,
        [`p${(round + 1) % 2}`]: twoTeamsConfig().policies.blue,
      },
      auth: {
        tokens: Object.fromEntries(
          clients.map((n) => [`c${n}`, createTokenConfig(`c${n}`, { policy: `p${(round + n) % 2}` })]),
        ),
      },
    })
    await using mirror = await startMirror({ origin, config: configOf(0) })
    for (const n of [0, 1])
      await mirror.request(
        (await fetchDownloadLinks(mirror, `${SHARED_REGISTRY_HOST}/${teamOf(n)}`, withTestToken(`c${n}`))).archive,
      )
    using stack = new DisposableStack()
    const agent = stack.adopt(new Agent({ keepAlive: true, ca: mirror.caPem }), (each) => each.destroy())
    const read = (path: string, headers = {}) =>
      new Promise<string>((resolve, reject) => {
        get(`${mirror.baseUrl}${SHARED_REGISTRY_HOST}/${path}`, { agent, headers }, (response) =>
          resolve(text(response)),
        ).on('error', reject)
      })
    // There and back. Each reload takes seconds under this load, and finds every client in the middle of a request.
    const reloads = 2
    let round = 0
    const requesting = clients.map(async (n) => {
      while (round < reloads) {
        const { headers } = withTestToken(`c${n}`)
        const { url } = JSON.parse(await read(`${teamOf(n)}/widget/1.0.0.json`, headers)).archives.linux_amd64
        expect(url).toContain(`/~c${n}.`)
        expect(await read(`${teamOf(n)}/widget/${url}`)).toMatch(/^PK/)
        expect(await read(`${teamOf(n + 1)}/widget/1.0.0.json`, headers)).toBe('{"archives":{}}')
      }
    })
    const reloading = async () => {
      for (; round < reloads; round++) await mirror.reload(configOf(round + 1))
    }
    await Promise.all([...requesting, reloading()])
    expect(mirror.logLines.filter(({ msg }) => msg === 'reloaded the configuration')).toHaveLength(reloads)
  })
})
