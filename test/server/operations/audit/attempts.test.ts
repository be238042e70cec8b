import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type AuditLogLine, listAuditLogCaveats } from '../../../../src/admin-api/audit.ts'
import { searchAuditLog } from '../../../../src/server/admin/audit-search.ts'
import { AuditedChange } from '../../../../src/server/operations/audit/audited-change.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../../src/terraform/protocol/diagnostic-request.ts'
import { readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { createTokenConfig, getTestToken } from '../../access/two-teams.ts'
import { signInToConsole } from '../../ui/console-client.ts'
import { createMemoryAuditLog } from './memory-audit-log.ts'

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const CALLER = { who: 'alice', client: '10.0.0.1', requestId: 'r' }
const opened = new AsyncDisposableStack()
let mirror: TestMirror
let reader: Awaited<ReturnType<typeof signInToConsole>>

const search = async (filters: Record<string, string>): Promise<AuditLogLine[]> =>
  (await requestAdmin(mirror, `/audit?${new URLSearchParams(filters)}`)).json.items

beforeAll(async () => {
  const origin = opened.use(await startOrigin())
  const tokens = Object.fromEntries(['read', 'metrics'].map((role) => [role, createTokenConfig(role, { role })]))
  mirror = opened.use(await startMirror({ origin, config: { admin: { tokens } } }))
  for (const version of ['1.0.0', '1.1.0']) {
    await origin.publish({ provider: 'acme/widget', version, platforms: ['linux_amd64'] })
    await mirror.archive('acme/widget', version, 'linux_amd64')
  }
  await requestAdmin(mirror, '/pins/base', { method: 'PUT', body: { items: [`${WIDGET} 1.0.0`] } })
  reader = await signInToConsole(mirror, getTestToken('read'))
}, 60_000)
afterAll(() => opened.disposeAsync())

test.each([
  ['DELETE', '/packages/a.example/b/c/1.0.0', 'a.example/b/c 1.0.0'],
  ['DELETE', '/modules/a.example/b/c/d/2.0.0', 'a.example/b/c/d 2.0.0'],
  ['DELETE', '/repositories?address=git::https://a.example/b/e', 'git::https://a.example/b/e'],
  ['POST', '/unpublish?address=a.example/b/f&version=3.0.0', 'a.example/b/f 3.0.0'],
])('a denied %s of %s is found by its item', async (method, path, target) => {
  await requestAdmin(mirror, path, { method, token: getTestToken('read') })
  expect(await search({ target })).toMatchObject([{ who: 'read', result: 'refused', target }])
})

test('a purge that the console denies names its item', async () => {
  await reader.post('purge', { q: 'a.example/b/g 4.0.0' })
  expect((await reader.open('audit?target=a.example/b/g')).text).toMatch(
    /Tried to purge a\.example\/b\/g 4\.0\.0.*Refused/,
  )
})

test('a sign-in to the console without a role is recorded', async () => {
  await signInToConsole(mirror, getTestToken('metrics'))
  expect((await reader.open('audit?who=metrics')).text).toContain('Tried to sign in without the role read or write')
})

test('a denied request leaves no password in the audit log', async () => {
  const path = '/repositories?address=git::https://me:planted@a.example/b/secret'
  await requestAdmin(mirror, path, { method: 'DELETE', token: getTestToken('read') })
  const entries = await search({ action: 'purgeRepository' })
  expect(JSON.stringify(entries)).not.toContain('planted')
})

test('a purge that keeps a pinned version has one entry, which is found by either version', async () => {
  await requestAdmin(mirror, `/packages/${WIDGET}`, { method: 'DELETE' })
  const entry = { result: 'done', effect: 'removed', versions: [`${WIDGET} 1.1.0`], kept: [`${WIDGET} 1.0.0`] }
  for (const target of [WIDGET, `${WIDGET} 1.0.0`, `${WIDGET} 1.1.0`])
    expect(await search({ action: 'purge', target })).toMatchObject([entry])
  await requestAdmin(mirror, `/packages/${WIDGET}`, { method: 'DELETE' })
  expect((await reader.open('audit?action=purge&result=done')).text).toMatch(
    /Tried to purge \S+ ?, which changed nothing .* Purged \S+ 1 version removed \S+ 1\.1\.0 1 version kept by a pin \S+ 1\.0\.0/,
  )
  const { stdout } = await runAdminCommand(mirror, 'audit', '--action', 'purge', '--result', 'done')
  expect(stdout).toMatch(/nothing changed\n.*\(removed: \S+ 1\.1\.0\), kept by a pin: \S+ 1\.0\.0\n$/)
})

test.each([
  ['Purged', 'purge', true],
  ['tried to purge', 'purge', true],
  ['sign in', 'authenticate', true],
  ['Updated', 'pin', true],
  ['urged', 'purge', false],
])(
  'the action filter "%s" is compared with the console\'s words for %s, from the start of a word',
  async (words, action, isFound) => {
    const entries = await search({ action: words })
    expect(entries.length > 0).toBe(isFound)
    for (const entry of entries) expect(entry.action).toMatch(new RegExp(`^${action}`))
  },
)

test('a purge that keeps more versions than fit in one entry starts with what it removed', async () => {
  const { open, read } = await createMemoryAuditLog()
  const change = new AuditedChange(await open(), 'purge')
  await change.run('a', async () => {
    change.note(
      'kept',
      Array.from({ length: 201 }, (_, index) => `a 1.0.${index}`),
    )
    change.note('removed', ['a 2.0.0'])
  })
  expect((await read()).map(({ effect, versions }) => `${effect} ${versions?.length}`)).toEqual([
    'removed 1',
    'kept 200',
    'kept 1',
  ])
})

test('a failed warm is found by its item', async () => {
  await requestAdmin(mirror, '/warm?wait=true', {
    method: 'POST',
    body: { providers: [`${REGISTRY_HOST}/acme/absent`] },
  })
  expect(await search({ target: 'acme/absent' })).toMatchObject([
    { action: 'warmEnded', result: 'failed', effect: 'failed', target: expect.stringMatching(/^1 provider: job/) },
  ])
})

test("a single mirror's entry for an export says nothing about a fleet", async () => {
  await requestAdmin(mirror, '/export?scope=fleet&pins=base')
  const [entry] = await search({ action: 'export' })
  expect([entry?.target, entry?.options?.scope]).toEqual(['1 item with pins=base', undefined])
})

test('a search counts every wrong token at once, but not a check that sends none', async () => {
  const headers = { [DIAGNOSTIC_REQUEST_HEADER]: '1' }
  for (const token of ['wrong-1', 'wrong-2', null, 'wrong-3'])
    expect((await requestAdmin(mirror, '/stats', { token, headers })).status).toBe(401)
  const entries = await search({ action: 'authenticate' })
  expect(entries.flatMap(({ attempts }) => attempts ?? [])).toEqual([2, 1])
})

test.each(['a minute later', 'at shutdown'])('the last attempts without a token are written %s', async (when) => {
  const { open, read } = await createMemoryAuditLog()
  const audit = await open()
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  for (const _ of [1, 2, 3]) await audit.recordUnauthorized(CALLER)
  if (when === 'a minute later') vi.advanceTimersByTime(60_000)
  vi.useRealTimers()
  if (when === 'at shutdown') await audit.settle(0)
  await expect.poll(read).toMatchObject([{ attempts: 1 }, { who: 'alice', attempts: 2 }])
})

test('Previous leads back through the same pages as Next, also when a page is reloaded', async () => {
  const audit = await (await createMemoryAuditLog()).open()
  for (let id = 0; id < 20; id++)
    await audit.record([
      { ...CALLER, requestId: `${id}`, action: id % 2 ? 'pin' : 'purge', target: '', result: 'done' },
    ])
  const openPage = (after: string) =>
    searchAuditLog({ replica: undefined, audit }, { action: 'pin', limit: 3, ...(after && { after }) })
  const cursors = ['']
  for (const cursor of cursors) {
    const [page, reloaded] = [await openPage(cursor), await openPage(cursor)]
    expect([page.previous, reloaded.previous]).toEqual([cursors.at(-2), cursors.at(-2)])
    if (page.next !== undefined) cursors.push(page.next)
  }
  expect(cursors).toHaveLength(4)
})

test('the audit page links to its pager above the entries, and has Previous from the second page on', async () => {
  const token = getTestToken('read')
  await Promise.all(Array.from({ length: 60 }, () => requestAdmin(mirror, '/pins/many', { method: 'DELETE', token })))
  const { open } = await signInToConsole(mirror, await readAdminToken(mirror))
  const { html } = await open('audit?target=many')
  expect(html).toMatch(/href="#page-links".*<table.*id="page-links"/s)
  expect(html).not.toContain('>Previous<')
  const [, next = ''] = /href="([^"]*)">Next/.exec(html) ?? []
  expect((await open(`audit${next.replaceAll('&amp;', '&')}`)).html).toContain('href="?target=many">Previous<')
})

test("a replica with an empty audit log does not say that of the fleet's", () => {
  const coverage = { since: null, mayHaveDropped: false, hasDamagedLines: false, replica: 'b' }
  expect(listAuditLogCaveats(coverage, String)).toEqual([
    'this log covers only the replica b; the entries of all replicas are in the bucket, under audit/',
    "this replica's audit log is empty",
  ])
})
