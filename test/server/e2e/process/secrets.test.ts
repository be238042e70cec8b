import { glob, mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import fc from 'fast-check'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../../fixtures/mirror-fixture.ts'
import { requestModuleDownload } from '../../../fixtures/module-client.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { JsonResponseBody } from '../../../fixtures/origin/release.ts'
import { bufferBody } from '../../../fixtures/origin/reply.ts'
import { runCommand } from '../../../fixtures/run-command.ts'

const HOST = 'registry.example.test'
const OTHER = 'cdn.example.test'
const CLIENT_TOKEN = 'planted-client-token'
const ORIGIN_TOKEN = 'planted-origin-token'
const SIGNED_QUERY = '?X-Signature=planted-signature&X-Expires=1'
const TRACE = { log: { format: 'json', level: 'trace' } }

const closedPort = await freePort()

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror
let provider: string

beforeAll(async () => {
  origin = opened.use(await startOrigin({ tokens: { [HOST]: ORIGIN_TOKEN } }))
  mirror = opened.use(await startTracing())
})
beforeEach(() => {
  origin.reset()
  mirror.clearLog()
  provider = origin.unusedProvider()
})
afterAll(() => opened.disposeAsync())

/** Starts a mirror with the origin's token and trace logging. Links point to loopback, which is a private address. */
function startTracing(more: Record<string, unknown> = {}): Promise<TestMirror> {
  const origins = { [HOST]: { token: ORIGIN_TOKEN, allowPrivateAddresses: true, useHostCredentials: true } }
  return startMirror({ origin, config: { ...TRACE, upstream: { retries: 1 }, origins, ...more } })
}

/** Requests all routes with both Bearer and Basic client credentials. */
async function requestAllRoutes(mirror: TestMirror, address = provider): Promise<TestMirrorResponse[]> {
  const responses: TestMirrorResponse[] = []
  for (const authorization of [`Bearer ${CLIENT_TOKEN}`, `Basic ${btoa(`user:${CLIENT_TOKEN}`)}`]) {
    const options = { headers: { authorization, cookie: `session=${CLIENT_TOKEN}` } }
    responses.push(await mirror.index(address, options))
    responses.push(await mirror.version(address, '1.0.0', options))
    responses.push(await mirror.archive(address, '1.0.0', 'linux_amd64', options))
  }
  return responses
}

/** Checks the log, the metrics and the responses. */
async function expectNoSecret(mirror: TestMirror, responses: readonly TestMirrorResponse[]): Promise<void> {
  const countLogged = () => mirror.logLines.filter(({ msg }) => msg === 'request').length
  await expect.poll(countLogged).toBeGreaterThanOrEqual(responses.length)
  const metrics = await mirror.metrics()
  const shown = [mirror.logText, metrics, ...responses.map(({ headers, body }) => JSON.stringify(headers) + body)]
  for (const text of shown) {
    expect(text).not.toMatch(/planted/i)
    expect(text).not.toContain(btoa(`user:${CLIENT_TOKEN}`))
  }
}

const signLinks = (document: JsonResponseBody): JsonResponseBody => ({
  ...document,
  download_url: `${document.download_url}${SIGNED_QUERY}`,
  shasums_url: `${document.shasums_url}${SIGNED_QUERY}`,
  shasums_signature_url: `${document.shasums_signature_url}${SIGNED_QUERY}`,
})

describe('client credentials', () => {
  test("the origin receives its configured token and never the client's credentials", async () => {
    await origin.publish({ provider, version: '1.0.0' })
    const responses = await requestAllRoutes(mirror)
    expect(responses.map(({ status }) => status)).toEqual([200, 200, 200, 200, 200, 200])
    for (const { headers } of origin.requests) {
      expect(headers.authorization).toBe(`Bearer ${ORIGIN_TOKEN}`)
      expect(headers.cookie).toBeUndefined()
      expect(JSON.stringify(headers)).not.toContain(CLIENT_TOKEN)
    }
    await expectNoSecret(mirror, responses)
  })

  test('an origin without a token gets no credentials at all', async () => {
    await origin.publish({ provider: `${OTHER}/${provider}`, version: '1.0.0' })
    const responses = await requestAllRoutes(mirror, `${OTHER}/${provider}`)
    expect(responses.map(({ status }) => status)).toEqual([200, 200, 200, 200, 200, 200])
    expect(
      origin.requests.filter(({ host, headers }) => host === OTHER && headers.authorization !== undefined),
    ).toEqual([])
    await expectNoSecret(mirror, responses)
  })

  test("a wrong origin token returns 502, and reveals neither that token nor the client's", async () => {
    await origin.publish({ provider, version: '1.0.0' })
    const origins = { [HOST]: { token: 'planted-wrong-token' } }
    await using mirror = await startMirror({ origin, config: { ...TRACE, origins } })
    const responses = await requestAllRoutes(mirror)
    expect(responses.map(({ status }) => status)).toEqual([502, 502, 502, 502, 502, 502])
    expect(responses[0]?.json()).toMatchObject({ upstream_status: 401 })
    await expectNoSecret(mirror, responses)
  })
})

describe("the origin's token", () => {
  // The same host under another address, with the same files and the same token check.
  test.each([
    ['archive', 200],
    ['sums', 200],
    ['versions', 502],
    ['download', 502],
  ] as const)(
    "the origin's token is not sent when the %s request is redirected to another host",
    async (kind, status) => {
      await origin.publish({ provider, version: '1.0.0' })
      const moved = ({ url }: { url: string }): boolean => url.startsWith('/at/')
      const redirect = ({ url }: { url: string }): string => `${origin.url(HOST)}${url.slice(1)}${SIGNED_QUERY}`
      origin.fault({ provider, kind, when: (request) => !moved(request) }, { redirect })
      const responses = await requestAllRoutes(mirror)
      expect(responses[2]?.status).toBe(status)
      const redirected = origin.requests.filter(moved)
      expect(redirected.length).toBeGreaterThan(0)
      for (const { headers } of redirected) expect(headers.authorization).toBeUndefined()
      await expectNoSecret(mirror, responses)
    },
  )

  test("the origin's token is not sent with a download link to another host", async () => {
    const document = (each: JsonResponseBody): JsonResponseBody => ({
      ...each,
      download_url: `${origin.url(HOST)}${String(each.download_url).slice(1)}${SIGNED_QUERY}`,
    })
    await origin.publish({ provider, version: '1.0.0', document })
    const responses = await requestAllRoutes(mirror)
    expect(responses.map(({ status }) => status)).toEqual([200, 200, 200, 200, 200, 200])
    const [archive] = origin.requests.filter(({ kind }) => kind === 'archive')
    expect(archive?.url).toContain(SIGNED_QUERY)
    expect(archive?.headers.authorization).toBeUndefined()
    await expectNoSecret(mirror, responses)
  })

  test.each([
    ['127.0.0.1', 'Bearer planted-host-token'],
    ['localhost', undefined],
  ])(
    'with credentials configured for %s, a link to 127.0.0.1 is requested with Authorization: %s',
    async (name, expected) => {
      const document = (each: JsonResponseBody): JsonResponseBody => ({
        ...each,
        download_url: `${origin.url(OTHER)}${String(each.download_url).slice(1)}`,
      })
      await origin.publish({ provider, version: '1.0.0', document })
      const hosts = { [`${name}:${origin.port}`]: { token: 'planted-host-token' } }
      await using mirror = await startTracing({ hosts })
      const responses = await requestAllRoutes(mirror)
      const [archive] = origin.requests.filter(({ kind }) => kind === 'archive')
      expect(archive?.headers.authorization).toBe(expected)
      await expectNoSecret(mirror, responses)
    },
  )
})

describe('an origin that echoes credentials', () => {
  const bodies: [string, string][] = [
    ['application/json', JSON.stringify({ errors: [`the token ${ORIGIN_TOKEN} has expired`] })],
    ['text/plain', `Authorization: Bearer ${ORIGIN_TOKEN} is not valid`],
  ]
  test.each([401, 404, 500].flatMap((status) => bodies.map((body) => [status, ...body] as const)))(
    'a token that the origin echoes in a %i response of type %s is not revealed',
    async (status, contentType, body) => {
      await origin.publish({ provider, version: '1.0.0' })
      for (const kind of ['archive', 'sums', 'download', 'versions'] as const) {
        origin.fault({ provider, kind }, { status, contentType, body })
        await expectNoSecret(mirror, [...(await requestAllRoutes(mirror))])
      }
    },
  )

  test('a user name and password that a host echoes are redacted', async () => {
    const document = (each: JsonResponseBody): JsonResponseBody => ({
      ...each,
      download_url: `${origin.url(OTHER)}${String(each.download_url).slice(1)}`,
    })
    await origin.publish({ provider, version: '1.0.0', document })
    const basic = 'robot:planted-host-password'
    const body = JSON.stringify({ message: `no access for ${basic} (${btoa(basic)}), password planted-host-password` })
    origin.fault({ kind: 'archive' }, { status: 403, contentType: 'application/json', body })
    await using mirror = await startTracing({ hosts: { [`127.0.0.1:${origin.port}`]: { basic } } })
    const responses = await requestAllRoutes(mirror)
    expect(responses[2]?.json().error).toContain('no access for (redacted) ((redacted)), password (redacted)')
    await expectNoSecret(mirror, responses)
  })
})

describe('a malformed link with a password', () => {
  const link = `https:/user:planted-password@${OTHER}/file`

  test.each(['download_url', 'shasums_url', 'shasums_signature_url'])('is not revealed as a %s', async (key) => {
    await origin.publish({ provider, version: '1.0.0', document: (each) => ({ ...each, [key]: link }) })
    await expectNoSecret(mirror, await requestAllRoutes(mirror))
  })

  test('is not revealed as the target of a redirect', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    for (const kind of ['archive', 'sums', 'download', 'versions'] as const) {
      origin.fault({ provider, kind }, { redirect: link })
      await expectNoSecret(mirror, await requestAllRoutes(mirror))
    }
  })

  test("is not revealed as a module's location", async () => {
    for (const [index, location] of [link, `git::${link}`, link.replace('https:', '')].entries()) {
      const module = `acme/malformed${index}/aws`
      origin.publishModule({ module, version: '1.0.0', location })
      await expectNoSecret(mirror, [await requestModuleDownload(mirror, module, '1.0.0')])
    }
  })
})

describe("secrets in an origin's download URLs", () => {
  const faultCases: [string, FaultBehavior][] = [
    ['works', {}],
    ['is 403', { status: 403 }],
    ['is 500', { status: 500 }],
    ['breaks', { drop: true }],
    ['breaks in the middle', { torn: 0.5 }],
    ['has other bytes', { wrongBytes: true }],
    ['redirects in a loop', { redirect: ({ url }) => url }],
    ['redirects to plain http', { redirect: () => `http://${origin.address}/x${SIGNED_QUERY}` }],
    ['redirects to a closed port', { redirect: `https://127.0.0.1:${closedPort}/x${SIGNED_QUERY}` }],
    [
      'redirects to the unspecified address',
      { redirect: () => `https://${origin.address.replace('127.0.0.1', '0.0.0.0')}/x${SIGNED_QUERY}` },
    ],
    ['redirects to a URL with user-info', { redirect: () => `https://planted:planted@${origin.address}/x` }],
    ['redirects to a malformed URL', { redirect: 'https://planted:planted@[planted/' }],
    [
      'echoes the URL in a JSON error',
      {
        status: 403,
        contentType: 'application/json',
        body: JSON.stringify({ message: `denied: https://${OTHER}/x${SIGNED_QUERY}` }),
      },
    ],
    [
      'echoes the URL in a text error',
      { status: 500, contentType: 'text/plain', body: `failed: https://user:planted@${OTHER}/x${SIGNED_QUERY}` },
    ],
  ]
  test.each(faultCases)('a signed archive URL is not revealed if its download %s', async (_situation, behavior) => {
    await origin.publish({ provider, version: '1.0.0', document: signLinks })
    origin.fault({ kind: 'archive' }, behavior)
    const responses = await requestAllRoutes(mirror)
    const requests = origin.requests.filter(({ kind }) => kind === 'archive')
    expect(requests.every(({ url }) => url.endsWith(SIGNED_QUERY))).toBe(true)
    expect(requests.length).toBeGreaterThan(0)
    await expectNoSecret(mirror, responses)
  })

  test.each(faultCases.slice(1))(
    'a signed SHA256SUMS URL is not revealed if its download %s',
    async (_situation, behavior) => {
      await origin.publish({ provider, version: '1.0.0', document: signLinks })
      origin.fault({ provider, kind: ['sums', 'signature'] }, behavior)
      const responses = await requestAllRoutes(mirror)
      expect(responses[1]?.status).toBeGreaterThanOrEqual(500)
      await expectNoSecret(mirror, responses)
    },
  )

  test.each(faultCases.slice(0, 7))(
    'a secret in the path of an archive URL is not revealed if its download %s',
    async (_situation, behavior) => {
      const secret = 'dmF1bHQ6djE6cGxhplantedU2VjcmV0'
      const document = (each: JsonResponseBody): JsonResponseBody => ({ ...each, download_url: `/v1/object/${secret}` })
      const release = await origin.publish({ provider, version: '1.0.0', document })
      origin.page(HOST, `/v1/object/${secret}`, {
        status: 200,
        headers: {},
        body: bufferBody(await release.package('linux_amd64').bytes()),
      })
      origin.fault({ when: ({ url }) => url.includes(secret) }, behavior)
      const responses = await requestAllRoutes(mirror)
      expect(origin.requests.some(({ url }) => url.includes(secret))).toBe(true)
      await expectNoSecret(mirror, responses)
      const { json, text } = await requestAdmin(mirror, `/packages?q=${provider}`)
      expect(text).not.toContain('planted')
      expect(json.items).toHaveLength(responses[2]?.status === 200 ? 1 : 0)
      for (const { archiveUrl } of json.items) expect(archiveUrl).toBe(`https://${HOST}/v1/object/…`)
    },
  )

  test.each([
    ['user-info', `https://planted:planted@${OTHER}/x.zip`],
    ['user-info and a query', `https://planted@127.0.0.1/x.zip${SIGNED_QUERY}`],
    ['an unsupported scheme', `s3::https://planted:planted@bucket/x.zip${SIGNED_QUERY}`],
    ['a malformed host', 'https://planted:planted@[planted/x.zip'],
  ])("an origin's download_url with %s is rejected, and its secret is not revealed", async (_what, url) => {
    const document = (each: JsonResponseBody): JsonResponseBody => ({ ...each, download_url: url })
    await origin.publish({ provider, version: '1.0.0', document })
    const responses = await requestAllRoutes(mirror)
    expect(responses[2]?.status).toBe(502)
    await expectNoSecret(mirror, responses)
  })
})

describe('secrets in requests to the mirror', () => {
  test("credentials in a request's path or query are not revealed", async () => {
    const responses = [
      await mirror.index('user:planted-password@registry.example.test/acme/widget'),
      await mirror.index(`${encodeURIComponent('planted:planted@')}${HOST}/acme/widget`),
      await mirror.request(`/providers/${HOST}/acme/widget/index.json?access_token=planted-query`),
      await mirror.request('/v1/providers/planted/widget/versions?access_token=planted-query'),
    ]
    expect(responses.map(({ status }) => status)).toEqual([400, 400, 404, 404])
    await expectNoSecret(mirror, responses)
  })

  test('the admin API rejects an address with a password, and redacts it in responses and logs', async () => {
    const url = `https://planted:planted-password@${HOST}/acme/widget?token=planted-query`
    const bare = `planted-password@${HOST}/acme/widget`
    const responses = [
      await requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: url } }),
      await requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: bare } }),
      await requestAdmin(mirror, `/explain?address=${encodeURIComponent(url)}`),
      await requestAdmin(mirror, `/explain?address=planted:planted-password@${HOST}`),
      await requestAdmin(mirror, '/pins/ci', { method: 'PUT', body: { items: [url, bare] } }),
      await requestAdmin(mirror, '/warm', { method: 'POST', body: { providers: [{ source: url }, { source: bare }] } }),
      await requestAdmin(mirror, '/warm', { method: 'POST', body: { modules: [{ source: url }, { source: bare }] } }),
    ]
    expect(responses.map(({ status }) => status)).toEqual(Array(7).fill(400))
    const audit = await readFile(join(mirror.dataDir, 'state', 'journals', 'audit.ndjson'), 'utf8')
    expect(audit).toContain(`…@${HOST}/acme/widget`)
    for (const text of [audit, mirror.logText, await mirror.metrics(), ...responses.map(({ text }) => text)]) {
      expect(text).not.toContain('planted-')
    }
  })
})

describe('a planted secret', () => {
  const secrets = (...separators: string[]) =>
    fc.array(fc.constantFrom(...separators), { maxLength: 3 }).map((parts) => ['', ...parts, ''].join('planted'))
  const sources = fc
    .tuple(
      fc.constantFrom('', 'https://', 'git::https://', 'git::ssh://', 's3::https://'),
      fc.constantFrom('', 'me:', 'me:123/', 'me@corp.example:'),
      secrets('/', '//', '?', '#', '@', ':', '%', '+'),
      fc.constantFrom(`@${HOST}/acme/widget`, `@${HOST}/acme/net.git`),
      fc.constantFrom('', '?ref=pkg@1.0', '?token=planted', '?as=me@corp.example&token=planted'),
    )
    .map((parts) => parts.join(''))

  /** Every way in which an operator can pass a source. */
  async function submit(mirror: TestMirror, source: string): Promise<unknown[]> {
    const post = (path: string, body: object) => requestAdmin(mirror, path, { method: 'POST', body })
    const shown: unknown[] = [
      await post('/verify', { prefix: source }),
      await post('/refresh', { address: source }),
      await post('/warm?wait=true', { modules: [{ source }] }),
      await post('/warm?wait=true', { configuration: { 'main.tf': `module "net" { source = "${source}" }` } }),
      await requestAdmin(mirror, '/pins/ci', { method: 'PUT', body: { items: [source] } }),
      await requestAdmin(mirror, `/export?prefix=${encodeURIComponent(source)}`),
    ]
    const tar = join(mirror.directory, 'none.tar')
    for (const args of [['explain'], ['verify'], ['show'], ['warm'], ['export', tar]])
      shown.push(await runAdminCommand(mirror, ...args, source))
    return shown
  }

  /** Requests that fail at each configured URL. */
  async function request(mirror: TestMirror): Promise<unknown[]> {
    const responses = await Promise.all([
      mirror.index(`${HOST}/acme/widget`),
      mirror.index(`${OTHER}/acme/widget`),
      mirror.request(`/v1/modules/${HOST}/acme/net/aws/versions`),
      mirror.request(`/v1/modules/${OTHER}/acme/net/aws/versions`),
    ])
    const options = ['--config', join(mirror.directory, 'config.yaml')]
    return [
      responses.map(({ headers, body }) => [headers, String(body)]),
      await runAdminCommand(mirror, 'warm', `${HOST}/acme/widget`),
      await requestAdmin(mirror, '/origins'),
      await runCommand(['config', ...options]),
      await runCommand(['doctor', ...options]),
    ]
  }

  test('appears in no output, log, error response, journal or audit entry', async () => {
    const file = join(mirror.directory, 'secret')
    const url = `https://${origin.address}/api/\${file:${file}}/`
    const origins = {
      [HOST]: { services: { 'providers.v1': url, 'modules.v1': url }, allowPrivateAddresses: true },
      [OTHER]: { networkMirror: url, verification: { signatures: 'whenListed' }, allowPrivateAddresses: true },
    }
    const plants = fc.record({
      inPath: secrets('/', '-', '+', '=', ' ', '7'),
      inSources: fc.array(sources, { minLength: 3, maxLength: 3 }),
      status: fc.constantFrom<number>(200, 401, 404, 500),
      isSidecar: fc.boolean(),
    })
    const property = fc.asyncProperty(plants, async ({ inPath, inSources, status, isSidecar }) => {
      await writeFile(file, inPath)
      origin.reset()
      const { href } = new URL(`https://${origin.address}/api/${inPath}/`)
      origin.fault({}, { status, contentType: 'text/plain', body: `cannot get ${href}` })
      const setup = isSidecar ? { origins: {}, parent: { url, caFile: 'origin-ca.pem' } } : { origins }
      await using planted = await startTracing({ ...setup, upstream: { retries: 0 } })
      const shown = await request(planted)
      expect(origin.requests.some((each) => each.url.includes('planted'))).toBe(true)
      for (const source of inSources) shown.push(await submit(planted, source))
      shown.push(await planted.metrics())
      await planted.restart()
      for await (const journal of glob('state/journals/*', { cwd: planted.dataDir }))
        shown.push(await readFile(join(planted.dataDir, journal), 'utf8'))
      expect(
        JSON.stringify([shown, planted.logText])
          .match(/.{0,100}planted.{0,60}/g)
          ?.slice(0, 5),
      ).toBeUndefined()
    })
    // Parsers split these inside the password.
    const split = [`me:planted//a@${HOST}/a/b`, `me:planted/a@${HOST}/a/b`, `git::https://planted/a@${HOST}/a/b.git`]
    await fc.assert(property, {
      examples: [
        [{ inPath: 'planted', inSources: split, status: 500, isSidecar: false }],
        [{ inPath: 'planted+planted', inSources: [`me:planted@${HOST}`], status: 404, isSidecar: true }],
      ],
      numRuns: 5,
      endOnFailure: true,
    })
  }, 100_000)

  test('appears in nothing that warm shows or stores, even if it reads as a host, a path, a query or a ref', async () => {
    const passwords = ['123/planted', '123/planted?planted=planted', 'planted planted', '123/planted planted']
    const all = ['git::https://', 'https://'].flatMap((scheme) =>
      passwords.map((password) => `${scheme}planted.name:${password}@${HOST}/acme/net.git`),
    )
    await using planted = await startTracing({})
    const directory = join(planted.directory, 'root')
    await mkdir(directory)
    await writeFile(
      join(directory, 'main.tf'),
      all.map((each, n) => `module "m${n}" { source = "${each}" }\n`).join(''),
    )
    const shown: unknown[] = [await runAdminCommand(planted, 'warm', directory, '--json')]
    for (const source of all) {
      shown.push(await runAdminCommand(planted, 'warm', source))
      shown.push(await requestAdmin(planted, '/warm?wait=true', { method: 'POST', body: { modules: [{ source }] } }))
    }
    shown.push(await requestAdmin(planted, '/jobs'), await requestAdmin(planted, '/wanted'), await planted.metrics())
    await planted.restart()
    for await (const journal of glob('state/journals/*', { cwd: planted.dataDir }))
      shown.push(await readFile(join(planted.dataDir, journal), 'utf8'))
    const text = JSON.stringify([shown, planted.logText])
    expect(text).toContain(`git::https://…@${HOST}/acme/net.git`)
    expect(text.match(/.{0,100}planted.{0,60}/g)?.slice(0, 5)).toBeUndefined()
  })

  test('warm identifies sources that are hidden completely by their file and line', async () => {
    const block = (name: string) => `module "${name}" { source = "git::https://me:pass?word@${HOST}/${name}.git" }\n`
    const body = { configuration: { 'main.tf': block('a') + block('b') } }
    const { text } = await requestAdmin(mirror, '/warm?wait=true', { method: 'POST', body })
    for (const line of [1, 2]) expect(text).toContain(`git::https://… (main.tf:${line})`)
  })
})
