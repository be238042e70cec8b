import { randomUUID } from 'node:crypto'
import { appendFile, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../src/terraform/protocol/diagnostic-request.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { createIdentityConfig, TestJwtSigningKey } from '../access/issuer.ts'
import {
  createTokenConfig,
  getTestToken,
  runOperatorCommand,
  SHARED_REGISTRY_HOST,
  twoTeamsConfig,
  withTestToken,
} from '../access/two-teams.ts'
import { postConsoleForm, signInToConsole } from './console-client.ts'
import { extractMainText, XSS_PAYLOAD } from './visit.ts'

const LINUX = 'linux_amd64'
const opened = new AsyncDisposableStack()
const [issuer, clock] = [new TestJwtSigningKey(), new TestClock()]
let origin: TestOrigin
let mirror: InProcessTestMirror
let writer: Awaited<ReturnType<typeof signInToConsole>>

function configWith(more: object = {}, roles: object = { oncall: 'write', auditor: 'read', scraper: 'metrics' }) {
  const tokens = Object.fromEntries(
    Object.entries(roles).map(([name, role]) => [name, createTokenConfig(name, { role })]),
  )
  const identities = [createIdentityConfig(origin, { name: 'ci', claims: { ref: 'refs/heads/main' } })]
  return {
    ...twoTeamsConfig({ anonymous: 'public', identities }),
    defaultOrigin: SHARED_REGISTRY_HOST,
    admin: { listen: { port: 0 }, tokens },
    ...more,
  }
}

const job = (repository: string) => ({ headers: { authorization: `Bearer ${issuer.jwt({ repository })}` } })
const readState = (name: string) => readFile(join(mirror.dataDir, 'state/journals', `${name}.ndjson`), 'utf8')
const lastAudit = async () => JSON.parse((await readState('audit')).trim().split('\n').at(-1) ?? '')
const usage = async (query: string) =>
  (await requestAdmin(mirror, `/usage?${query}`)).json.items
    .map(({ item, caller, project }: Record<string, string>) => `${item?.split(' ')[1]} ${project ?? caller}`)
    .sort()

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  issuer.publishAt(origin)
  const key = await createOriginSigningKey({ userId: XSS_PAYLOAD })
  for (const version of ['4.1.0', '5.0.0', '6.0.0'])
    await origin.publish({ provider: 'acme/widget', version, key, platforms: [LINUX] })
  await origin.publish({ provider: 'acme/forged', version: '1.0.0', key, listedKeys: [origin.key], platforms: [LINUX] })
  publishModuleFiles(origin, 'acme/net/aws', '1.0.0', { 'main.tf': '# net' })
  mirror = opened.use(await startMirror({ origin, config: configWith(), now: clock.now }))
  await mirror.archive('acme/widget', '4.1.0', LINUX, withTestToken('red'))
  await mirror.archive('acme/widget', '5.0.0', LINUX)
  await fetchModuleFiles(mirror, 'acme/net/aws', '1.0.0')
  for (const project of ['acme/shop', XSS_PAYLOAD]) await mirror.version('acme/widget', '4.1.0', job(project))
  await mirror.version('acme/forged', '1.0.0', job(XSS_PAYLOAD))
  await mirror.index('red/widget', withTestToken('blue'))
  writer = await signInToConsole(mirror, getTestToken('oncall'))
}, 120_000)
afterAll(() => opened.disposeAsync())

describe('console sessions', () => {
  test.each([
    '',
    'items',
    'usage',
    'jobs',
    'search?q=a',
    'caller?name=red',
    'item?q=acme/widget',
    'purge?q=acme/widget',
  ])('the page "%s" shows the sign-in form without a session', async (page) => {
    const { status, text } = await requestAdmin(mirror, `//console/${page}`, { token: null })
    expect([status, extractMainText(text)]).toEqual([401, expect.stringMatching(/^ Sign in to the console/)])
  })

  test.each([
    ['items/', '../items'],
    ['item/?q=acme%2Fwidget', '../item?q=acme%2Fwidget'],
    ['sign-in/', '../sign-in'],
  ])('"%s" redirects to the path without the trailing slash, with or without a session', async (page, location) => {
    for (const headers of [{}, { cookie: writer.cookie }]) {
      const response = await requestAdmin(mirror, `//console/${page}`, { token: null, headers })
      expect([response.status, response.headers.location]).toEqual([308, location])
    }
  })

  test.each([
    ['scraper', 403],
    ['red', 401],
  ])('the token %s cannot sign in to the console', async (name, expected) => {
    const { status, headers } = await postConsoleForm(mirror, 'sign-in', { token: getTestToken(name) })
    expect([status, headers['set-cookie']]).toEqual([expected, undefined])
  })

  test.each([
    ['item?q=a%2Fb', './item?q=a%2Fb'],
    ['//elsewhere.example', './'],
    ['https://elsewhere.example', './'],
  ])('signing in with next=%s redirects to %s', async (next, location) => {
    const { headers } = await postConsoleForm(mirror, 'sign-in', { token: getTestToken('oncall'), next })
    expect([headers.location, headers['set-cookie']?.[0]]).toEqual([
      location,
      expect.stringContaining('HttpOnly; SameSite=Lax'),
    ])
  })

  test('the sign-in page leads an operator who is signed in to the overview', async () => {
    const response = await requestAdmin(mirror, '//console/sign-in', {
      token: null,
      headers: { cookie: writer.cookie },
    })
    expect([response.status, response.headers.location]).toEqual([303, './'])
  })

  test('a sign-in in a second tab ends the session whose cookie it replaces, unless it fails', async () => {
    const { cookie, open } = await signInToConsole(mirror, getTestToken('oncall'))
    await postConsoleForm(mirror, 'sign-in', { token: 'mistyped' }, { cookie })
    expect((await open('pins')).status).toBe(200)
    await postConsoleForm(mirror, 'sign-in', { token: getTestToken('oncall') }, { cookie })
    expect((await open('pins')).status).toBe(401)
  })

  test('signing in after a POST without a session leads to the overview', async () => {
    const { status, text } = await postConsoleForm(mirror, 'cancel', { id: 'x' })
    expect([status, text]).toEqual([401, expect.stringContaining('name="next" value=""')])
  })

  test('a console session grants no access to the admin API or the metrics', async () => {
    for (const path of ['/stats', '//metrics', '//console/../metrics'])
      expect((await requestAdmin(mirror, path, { token: null, headers: { cookie: writer.cookie } })).status).toBe(401)
  })

  test.each([
    [{ csrf: '' }, {}],
    [{}, { origin: 'http://elsewhere.example' }],
    [{}, { origin: 'null' }],
    [{}, { 'sec-fetch-site': 'same-site' }],
  ])('CSRF protection rejects a form with the fields %j and the headers %j', async (fields, headers) => {
    expect((await writer.post('purge', { q: 'acme/widget', ...fields }, headers)).status).toBe(400)
    expect(await lastAudit()).toMatchObject({ who: 'oncall', action: 'purge', result: 'refused' })
    expect((await requestAdmin(mirror, '/packages')).json.items).toHaveLength(2)
  })

  test('a read-only operator sees no actions, and cannot submit any', async () => {
    const reader = await signInToConsole(mirror, getTestToken('auditor'))
    for (const page of ['jobs', 'item?q=acme/widget']) {
      const { html, text } = await reader.open(page)
      expect(html.match(/(?<=method="post" action=")[^"]*/g)).toEqual(['search', 'sign-out'])
      expect(text).not.toMatch(/Purge|Refresh|Warm the cache/)
    }
    for (const action of ['purge', 'pin', 'unpin', 'refresh', 'verify', 'warm', 'warm-preview', 'cancel', 'dismiss'])
      expect((await reader.post(action, { q: 'acme/widget', text: 'acme/widget' })).status, action).toBe(403)
  })

  test('a session ends after the sessionLifetime with which it started, also on a mirror without auth', async () => {
    let now = Date.now()
    const { admin } = configWith()
    await using own = await startMirror({ origin, config: { admin }, now: () => now })
    const sessions = [await signInToConsole(own, getTestToken('oncall'))]
    await own.reload({ admin, sessionLifetime: '10m' })
    sessions.push(await signInToConsole(own, getTestToken('oncall')))
    const statusesAfter = async (minutes: number) => {
      now += minutes * 60_000
      const pages = sessions.map(({ cookie }) => requestAdmin(own, '//console/', { token: null, headers: { cookie } }))
      return (await Promise.all(pages)).map(({ status }) => status)
    }
    expect(await statusesAfter(9)).toEqual([200, 200])
    expect(await statusesAfter(1)).toEqual([200, 401])
    expect(await statusesAfter(710)).toEqual([401, 401])
  })

  test('a session ends when its token is removed, or when the operator signs out', async () => {
    const [reader, other] = [
      await signInToConsole(mirror, getTestToken('auditor')),
      await signInToConsole(mirror, getTestToken('oncall')),
    ]
    await mirror.reload(configWith({}, { oncall: 'write' }))
    await other.post('sign-out', {})
    expect([(await reader.open('')).status, (await other.open('')).status, (await writer.open('')).status]).toEqual([
      401, 401, 200,
    ])
  })
})

test('the audit log tells a valid login without a role from an invalid token', async () => {
  const token = issuer.jwt({ repository: 'acme/roleless' })
  for (const each of [token, 'mistyped', token])
    expect((await requestAdmin(mirror, '/stats', { token: each })).status).toBe(401)
  const { text } = await writer.open('audit?who=roleless')
  expect(text.match(/Tried to sign in without \w+ \w+/g)).toEqual(Array(2).fill('Tried to sign in without the role'))
})

describe('the overview page', () => {
  test('shows the caller, cause and remedy of each rejection, and the rule that hides an item', async () => {
    const { text } = await writer.open('')
    expect(text).toMatch(/1 thing needs attention.*acme\/forged 1\.0\.0 failed verification/)
    expect(text).toMatch(
      /red\/widget for blue .* hidden by policies\.blue\.providers.* change “policies\.blue\.providers”/,
    )
    expect(text).toMatch(/SIGNATURE_INVALID Ask the publisher which key is right/)
  })

  test.each([
    '',
    'usage',
    'item?q=acme/widget+4.1.0',
    'item?q=acme/forged+1.0.0',
    `items?q=${encodeURIComponent(XSS_PAYLOAD)}`,
    `usage?version=${encodeURIComponent(XSS_PAYLOAD)}`,
    `search?q=${encodeURIComponent(XSS_PAYLOAD)}`,
    `caller?name=${encodeURIComponent(XSS_PAYLOAD)}`,
  ])('escapes injected HTML on the console page "%s"', async (page) => {
    const { html } = await writer.open(page)
    expect(html).toContain('&lt;img src=x')
    expect(html).not.toMatch(/<img|<script>alert/)
  })
})

describe('console search', () => {
  const search = (q: string) => writer.open(`search?${new URLSearchParams({ q })}`)

  test('finds every request ID of a repeated failure, and points to the log for unknown IDs', async () => {
    const ids = []
    for (let round = 0; round < 3; round++)
      ids.push((await mirror.index('acme/absent', job('acme/retry'))).headers['x-request-id'])
    for (const id of ids) expect((await search(`request id ${id}`)).text).toMatch(/acme\/absent for acme\/retry/)
    expect((await search(randomUUID())).text).toMatch(/not in the history .* search the log/)
  })

  test('finds a rejected token by its project, with its subject and the claim that failed', async () => {
    const { auth } = configWith()
    await mirror.reload(configWith({ auth: { ...auth, anonymous: undefined } }))
    const jwt = issuer.jwt({ repository: 'acme/billing', sub: 'job-17', ref: 'refs/heads/topic' })
    await mirror.index('acme/widget', { headers: { authorization: `Bearer ${jwt}` } })
    await mirror.reload(configWith())
    expect((await search('billing')).text).toMatch(/for acme\/billing .* Subject job-17: ci requires ref to match/)
  })

  test('lists all matches of an ambiguous search, and queries no origin', async () => {
    const before = origin.requests.length
    expect((await search('acme/shop')).text).toMatch(
      /^ Search .* Callers .* acme\/shop .* acme\/widget 4\.1\.0 Metadata only/,
    )
    expect((await search('acme/payments')).text).toMatch(/Nothing matches .* If you mean the provider/)
    expect((await search('acme/net')).text).toMatch(/^ Search .* Items .*acme\/net\/aws/)
    expect((await search('WIDG')).text).toMatch(/Items .*acme\/widget/)
    expect(origin.requests).toHaveLength(before)
  })

  test.each(['acme/widget 9.9.9', 'acme/net/aws', `${SHARED_REGISTRY_HOST}/acme/unknown`])(
    'searching for %s opens its item page directly',
    async (q) => {
      expect((await search(q)).text).toContain('Is it allowed here?')
    },
  )

  test('does not confuse a project with a provider of the same name', async () => {
    await mirror.index('acme/widget', job('acme/forged'))
    expect((await search('acme/forged')).text).toMatch(/^ Search .* Callers .* Items/)
  })

  test('the caller page lists version list requests, including those served from memory', async () => {
    await mirror.index('acme/widget')
    await usage('')
    clock.advance(120_000)
    await mirror.index('acme/widget')
    expect((await writer.open('caller?name=127.0.0.1')).text).toMatch(
      /When acme\/widget Version list No fetch followed/,
    )
    expect((await writer.open('item?q=acme/widget')).html).not.toContain('class="warn')
  })

  test('the caller page names the versions that a policy hid from its last list, in every protocol', async () => {
    await using own = await startOrigin()
    for (const version of ['1.0.0', '1.9.0', '1.10.0', '2.0.0', '2.1.0', '2.2.0']) {
      await own.publish({ provider: 'acme/widget', version, platforms: [LINUX] })
      publishModuleFiles(own, 'acme/net/aws', version, { 'main.tf': '' })
    }
    const { auth, policies } = twoTeamsConfig()
    const banned = { '*/acme/widget': '>= 2, != 2.1.0', '*/acme/net/aws': '>= 2, != 2.1.0' }
    const config = configWith({ auth, policies: { ...policies, red: { ...policies.red, versions: banned } } })
    await using strict = await startMirror({ origin: own, config })
    const operator = await signInToConsole(strict, getTestToken('oncall'))
    const pageOf = async (name: string) => (await operator.open(`caller?name=${name}`)).text
    const hidden = 'Hidden from this caller: 2.1.0, 1.0.0 to 1.10.0 (policies.red.versions).'
    for (const [base, item, file] of [
      ['v1/modules', 'acme/net/aws', 'versions'],
      ['providers', 'acme/widget', 'index.json'],
      ['v1/providers', 'acme/widget', 'versions'],
    ]) {
      // Each request replaces the entry. The last ones are served from memory, if the protocol allows that.
      for (const team of ['red', 'blue', 'red', 'red', 'blue']) {
        const list = await strict.request(`/${base}/${SHARED_REGISTRY_HOST}/${item}/${file}`, withTestToken(team))
        expect(JSON.stringify([list.headers, list.json()]).includes('2.1.0')).toBe(team === 'blue')
        if (team === 'red') expect(await pageOf(team)).toContain(`${item} Version list No fetch followed. ${hidden}`)
        else expect(await pageOf(team)).not.toContain('Hidden from')
      }
    }
    await strict.stop()
    await strict.start()
    const again = await signInToConsole(strict, getTestToken('oncall'))
    expect((await again.open('search?q=red')).text).toContain(hidden)
  })

  test('omits the failures that doctor probes cause on purpose', async () => {
    await mirror.index('acme/probed', { headers: { [DIAGNOSTIC_REQUEST_HEADER]: '1' } })
    expect((await search('probed')).text).toContain('Nothing matches')
  })
})

describe('usage tracking', () => {
  test('distinguishes callers by token, IP address and OIDC project', async () => {
    const onFour = [`4.1.0 ${XSS_PAYLOAD}`, '4.1.0 acme/shop', '4.1.0 red']
    expect(await usage('address=acme/widget&version=4.x')).toEqual(onFour)
    expect(await usage('address=widget&version=%3C+5')).toEqual(onFour)
    expect(await usage('caller=127.0')).toEqual(['1.0.0 127.0.0.1', '5.0.0 127.0.0.1'])
    expect(await usage('address=acme/forged')).toEqual([])
    expect(await runOperatorCommand(mirror, 'usage', 'acme/widget', '4.1.0', '--caller', 'shop')).toMatch(
      /LAST FETCHED BY.*\n.*4\.1\.0 +ci +acme\/shop/,
    )
  })

  test('counts a download metadata request as a fetch, and saves it before the periodic save', async () => {
    await mirror.request(
      `/v1/providers/${SHARED_REGISTRY_HOST}/acme/widget/5.0.0/download/linux/amd64`,
      withTestToken('red'),
    )
    await expect.poll(() => readState('activity'), { timeout: 20_000 }).toContain('acme/widget 5.0.0","caller":"red"')
  })

  test('reports how far back the usage history reaches', async () => {
    const { coverage } = JSON.parse(await runOperatorCommand(mirror, 'usage', 'unused', '--json'))
    expect(coverage).toMatchObject({ since: expect.any(String), droppedUntil: null })
    expect((await writer.open('usage?address=unused')).text).toMatch(/reaches back to .*; no entry was dropped/)
  })

  test('updates the last fetch time even if the response is served from memory', async () => {
    const options = job('acme/nightly')
    for (let round = 0; round < 3; round++) await mirror.version('acme/widget', '5.0.0', options)
    await usage('')
    clock.advance(60_000)
    await mirror.version('acme/widget', '5.0.0', options)
    const [{ firstFetchedAt, lastFetchedAt }] = (await requestAdmin(mirror, '/usage?caller=nightly')).json.items
    expect(Date.parse(lastFetchedAt) - Date.parse(firstFetchedAt)).toBeGreaterThanOrEqual(60_000)
  })
})

describe('console actions', () => {
  test('Items marks what is pinned, and the audit log does not call a pinned address a version', async () => {
    const listItems = async () => (await writer.open('items?q=widget')).text
    expect(await listItems()).toContain('versions –')
    await writer.post('pin', { q: 'acme/widget 5.0.0', set: 'marked' })
    expect(await listItems()).toContain('versions Partly pinned')
    await writer.post('pin', { q: 'acme/widget', set: 'marked' })
    expect(await listItems()).toContain('versions Pinned')
    expect((await writer.open('audit?action=pin')).text).toMatch(/1 item pinned .* 1 version pinned/)
    await writer.post('unpin', { q: 'acme/widget' })
    await writer.post('unpin', { q: 'acme/widget 5.0.0' })
  })

  test('a purge previews how many archives it deletes and keeps pinned, and is audited', async () => {
    await writer.post('pin', { q: 'acme/widget 5.0.0', set: 'keep' })
    await writer.post('pin', { q: 'acme/net/aws', set: 'keep' })
    expect((await writer.open('purge?q=acme/widget')).text).toMatch(/Deletes 1 archive .* Keeps 1 pinned archive/)
    expect(extractMainText((await writer.post('purge', { q: 'acme/widget' })).text)).toMatch(
      /Deleted 1 archive .* Kept 1 pinned/,
    )
    expect(await lastAudit()).toMatchObject({
      who: 'oncall',
      action: 'purge',
      target: `${SHARED_REGISTRY_HOST}/acme/widget`,
      result: 'done',
    })
    await writer.post('unpin', { q: 'acme/net/aws' })
    expect((await requestAdmin(mirror, '/pins/keep')).json.items).toEqual([`${SHARED_REGISTRY_HOST}/acme/widget 5.0.0`])
  })

  test.each(['acme/widget', 'acme/widget 5.0.0', 'acme/net/aws 1.0.0'])(
    'verifying %s from the console runs a job to completion',
    async (q) => {
      const { location = '' } = (await writer.post('verify', { q })).headers
      await expect.poll(async () => (await writer.open(location)).text).toMatch(/Result Succeeded .* All [1-9]/)
    },
  )

  test('a republished release raises an alert and warnings of warm, and is replaced only if the operator accepts it', async () => {
    await origin.publish({ provider: 'acme/widget', version: '5.0.0', platforms: [LINUX] })
    expect((await writer.post('refresh', { q: 'acme/widget 5.0.0' })).status).toBe(409)
    expect((await writer.open('')).text).toContain('acme/widget 5.0.0 was republished')
    const form = { text: 'acme/widget 5.0.0', platform: LINUX }
    expect((await writer.post('warm-preview', form)).text).toContain('refresh --accept')
    const { location = '' } = (await writer.post('warm', form)).headers
    await expect
      .poll(async () => (await writer.open(location)).text)
      .toMatch(/Succeeded 1 warning .*Warnings .* republished .* refresh --accept/)
    expect((await writer.post('refresh', { q: 'acme/widget 5.0.0', accept: 'on' })).text).toContain('were replaced')
    expect((await writer.open('')).text).not.toContain('acme/widget 5.0.0 was republished')
  })

  test.each([
    ['acme/widget 6.0.0\r\n# a comment\r\n', 'Fetch 1 item?'],
    [`provider "${SHARED_REGISTRY_HOST}/acme/widget" {\r\n  version = "6.0.0"\r\n}`, 'Fetch 1 item?'],
    [
      `# Maintained by init. provider "${SHARED_REGISTRY_HOST}/acme/widget" { version = "6.0.0" }`,
      'lost its line breaks',
    ],
    ['acme/forged', 'cannot be fetched'],
    ['widget', 'REQUEST_INVALID'],
  ])('the warm preview for %j shows "%s"', async (text, expected) => {
    expect(extractMainText((await writer.post('warm-preview', { text, platform: LINUX })).text)).toContain(expected)
  })

  test.each([
    ['carriage returns', `${'\r'.repeat(900_000)}widget`],
    ['line separators', `${'\u2028'.repeat(900_000)}widget`],
    ['spaces in a version', `acme/widget x${' '.repeat(900_000)}x`],
    ['comment signs', `widget${' #'.repeat(450_000)}\u2028x`],
    ['spaces before a module', `module${' '.repeat(450_000)}${'x'.repeat(450_000)}\u2028x`],
  ])('pasting a megabyte of %s does not stall the mirror', async (_, text) => {
    expect((await writer.post('warm-preview', { text })).status).toBe(400)
  })

  test('the job page shows the dependencies that a warm did not cover', async () => {
    const { location = '' } = (
      await writer.post('warm', { text: 'module "a" {\n  source = "s3::https://bucket.example/a.zip"\n}\n' })
    ).headers
    await expect.poll(async () => (await writer.open(location)).text).toMatch(/Not covered .* main\.tf:\d/)
  })

  test.each([
    [false, 'Succeeded 1 not covered'],
    [true, 'Failed 1 not covered'],
  ])('the job pages show the verdict of the API if strict is %s', async (strict, verdict) => {
    const configuration = { 'main.tf': '', 'example/main.tf': 'module "a" {\n  source = var.source\n}\n' }
    const body = { configuration, configurationRoots: ['', 'example'], checkout: { optional: ['example'] }, strict }
    const { json } = await requestAdmin(mirror, '/warm?wait=true', { method: 'POST', body })
    expect(json.succeeded).toBe(!strict)
    for (const page of ['jobs', `job?id=${json.id}`]) expect((await writer.open(page)).text).toContain(verdict)
  })

  test('a running job can be canceled from the console', async () => {
    using _ = origin.fault({ kind: 'archive' }, { hang: true })
    const { location = '' } = (await writer.post('warm', { text: 'acme/widget 6.0.0' })).headers
    expect((await writer.open('audit?action=warm')).text).toContain('Started warming 1 provider')
    await writer.post('cancel', { id: location.slice('job?id='.length) })
    await expect.poll(async () => (await writer.open(location)).text).toContain('Result Cancelled')
  })
})

describe('the activity history', () => {
  test('the activity history survives a restart', async () => {
    await mirror.archive('acme/widget', '4.1.0', LINUX, withTestToken('blue'))
    await mirror.restart()
    expect(await usage('caller=blue')).toEqual(['4.1.0 blue'])
    expect((await (await signInToConsole(mirror, getTestToken('oncall'))).open('')).text).toMatch(
      /SIGNATURE_INVALID.*\d+% of provider downloads were cache hits/,
    )
  })

  test('reports the history as incomplete after a journal line that is not JSON', async () => {
    await appendFile(join(mirror.dataDir, 'state/journals/activity.ndjson'), '#{"fetches":[]}\n')
    await mirror.restart()
    expect((await requestAdmin(mirror, '/usage')).json.coverage.droppedUntil).not.toBeNull()
  })

  test('skips and logs damaged history lines, and keeps the others', async () => {
    const entry = {
      item: `${SHARED_REGISTRY_HOST}/acme/widget 4.1.0`,
      caller: 'x',
      project: '',
      firstAt: 1,
      lastAt: 1e16,
      count: 1,
    }
    const record = { hours: [], fetches: [entry], rejections: [{ ...entry, code: 'X', message: '', requestId: '' }] }
    await appendFile(join(mirror.dataDir, 'state/journals/activity.ndjson'), `${JSON.stringify(record)}\n\0\n{"ho`)
    await mirror.restart()
    expect(await usage('')).toContain('4.1.0 blue')
    expect((await (await signInToConsole(mirror, getTestToken('oncall'))).open('')).status).toBe(200)
    expect(mirror.logText).toContain('skipped damaged lines in the history')
  })

  test('turning off history.callers removes all recorded callers', async () => {
    await mirror.reload(configWith({ history: { callers: false } }))
    await mirror.restart()
    await mirror.archive('acme/widget', '4.1.0', LINUX, withTestToken('red'))
    await mirror.index('red/widget', withTestToken('blue'))
    expect((await requestAdmin(mirror, '/usage')).json).toEqual({ items: [], next: null, recording: false })
    expect(await readState('activity')).not.toMatch(/"caller":"[^"]|acme\/shop|job-17/)
  })
})
