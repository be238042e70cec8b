import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { HOUR_MS } from '../../../src/base/time-units.ts'
import { CLIENT_COMMAND_USER_AGENT } from '../../../src/client/mirror-connection.ts'
import { findListedWithoutFetch } from '../../../src/server/operations/wanted/wanted-report.ts'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { signInToConsole } from './console-client.ts'

const WIDGET = `${REGISTRY_HOST}/acme/widget`

const opened = new AsyncDisposableStack()
let online: TestMirror
let sealed: TestMirror
let operator: Awaited<ReturnType<typeof signInToConsole>>

beforeAll(async () => {
  const origin = opened.use(await startOrigin())
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: ['linux_amd64'] })
  online = opened.use(await startMirror({ origin }))
  sealed = opened.use(await startMirror({ origin, config: { mode: 'sealed' } }))
  operator = await signInToConsole(sealed, await readAdminToken(sealed))
}, 120_000)
afterAll(() => opened.disposeAsync())

const readPage = async () => (await operator.open('wanted')).text
const readList = async () => (await requestAdmin(sealed, '/wanted')).json

test('an empty list of a sealed mirror says what it cannot know', async () => {
  expect(await readPage()).toMatch(/No item is known to be missing.*can be incomplete/)
  expect((await requestAdmin(online, '/wanted')).json).toEqual({ items: [] })
})

test('"latest" is marked as a guess, and the commands on the page bring the item in', async () => {
  await sealed.index(WIDGET)
  await expect.poll(readList).toMatchObject({ items: [{ line: `${WIDGET} latest`, isGuess: true }] })
  expect(await readPage()).toContain('latest The version is a guess')
  const wanted = await runAdminCommand(sealed, 'wanted')
  expect(wanted).toMatchObject({ stdout: `${WIDGET} latest\n`, stderr: expect.stringContaining('a guess') })
  await writeFile(join(online.directory, 'wanted.txt'), wanted.stdout)

  const commands = (await operator.open('wanted')).html.match(/(?<=terramirror )(?:warm|export|pin|import) [^<\n]+/g)
  expect(commands?.join()).toMatch(/--for .*--platform .*pin delete/)
  for (const command of commands ?? []) {
    const args = command.split(' ').map((arg) => (arg.startsWith('wanted.') ? join(online.directory, arg) : arg))
    const { code, stderr } = await runAdminCommand(args[0] === 'import' ? sealed : online, ...args)
    expect(code, stderr).toBe(0)
  }
  expect((await readList()).items).toEqual([])
  expect((await requestAdmin(online, '/pins')).json.items).toEqual([])
})

test('a caller whose version list led to no fetch is named until it fetches a version', async () => {
  await sealed.index(WIDGET)
  await expect.poll(readPage).toMatch(/fetched none.*acme\/widget (?:127\.0\.0\.1|::1)/)
  expect((await runAdminCommand(sealed, 'wanted')).stderr).toContain('a version may be missing')
  await sealed.version(WIDGET, '1.0.0')
  await sealed.archive(WIDGET, '1.0.0', 'linux_amd64')
  await expect.poll(readList).toEqual({ items: [], listedWithoutFetch: [] })
})

test("only the same caller's fetch in the same run explains a recent version list", () => {
  const now = 1_000 * HOUR_MS
  const request = (item: string, caller: string, lastAt: number) => {
    return { item, caller, project: '', firstAt: 0, lastAt, count: 1 }
  }
  const callers = ['raised', 'second-root', 'served', 'exec', 'has-copy']
  const lists = [...callers.map((caller) => request(WIDGET, caller, now)), request(WIDGET, 'old', 0)]
  const fetches = [
    { ...request(`${WIDGET} 1.0.0`, 'raised', now - HOUR_MS), relayedAt: now - HOUR_MS },
    request(`${WIDGET} 1.0.0`, 'second-root', now - 1_000),
    request(`${WIDGET} 1.0.0`, 'served', now + 1),
    { ...request(`${WIDGET} 1.0.0`, 'exec', now - 120_000), relayedAt: now - 120_000 },
    { ...request(`${WIDGET} 1.0.0`, 'has-copy', now - 30_000), unconfirmed: { since: 0 } },
  ]
  expect(findListedWithoutFetch({ lists, fetches }, { items: [], copies: [] }, now)).toMatchObject([
    { address: WIDGET, callers: ['raised', 'second-root'] },
  ])
})

test('a failed init is listed although the same caller has just installed another version', async () => {
  await sealed.archive(WIDGET, '1.0.0', 'linux_amd64')
  await expect.poll(readList).toMatchObject({ listedWithoutFetch: [] })
  await sleep(5)
  await sealed.index(WIDGET)
  await expect.poll(readList).toMatchObject({ listedWithoutFetch: [{ address: WIDGET }] })
  expect(await readPage()).toContain('If one of them fails and another then fetches')
})

test('a download by exec explains the version list that its client requests next', async () => {
  await sealed.archive(WIDGET, '1.0.0', 'linux_amd64', { headers: { 'user-agent': CLIENT_COMMAND_USER_AGENT } })
  await sleep(5)
  await sealed.index(WIDGET)
  expect((await readList()).listedWithoutFetch).toEqual([])
})

test('possibly missing items have a count and pages, and a row ends when an import adds to its item', async () => {
  await using origin = await startOrigin()
  await using source = await startMirror({ origin })
  await using target = await startMirror({ origin, config: { mode: 'sealed' } })
  const transfer = async (version: string, names: readonly string[]) => {
    for (const provider of names) await origin.publish({ provider, version, platforms: ['linux_amd64'] })
    const providers = names.map((name) => ({ source: `${REGISTRY_HOST}/${name}`, version }))
    await requestAdmin(source, '/warm?wait=true', { method: 'POST', body: { providers, platforms: ['linux_amd64'] } })
    const file = join(source.directory, `${version}.tar`)
    expect(await runAdminCommand(source, 'export', file)).toMatchObject({ code: 0 })
    expect(await runAdminCommand(target, 'import', file)).toMatchObject({ code: 0 })
  }
  const names = Array.from({ length: 52 }, (_, n) => `acme/p${100 + n}`)
  await transfer('1.0.0', names)
  for (const name of names) await target.index(name)
  const { open } = await signInToConsole(target, await readAdminToken(target))
  await expect.poll(async () => (await open('wanted')).text).toContain('52 items')
  const next = /href="(\?cursor=[^"#]*)#possibly-missing">Next/.exec((await open('wanted')).html)?.[1]
  expect((await open(`wanted${next}`)).text.match(/acme\/p1\d\d/g)).toHaveLength(2)

  await transfer('2.0.0', ['acme/p151'])
  const { text } = await open('wanted')
  expect(text).toContain('51 items')
  expect(text).not.toContain('acme/p151')
}, 60_000)

test('Dismiss stays on its page, until that page is empty', async () => {
  await Promise.all(Array.from({ length: 52 }, (_, n) => sealed.index(`${REGISTRY_HOST}/acme/p${100 + n}`)))
  await expect.poll(async () => (await readList()).items.length).toBe(52)
  const dismissFirst = async (page: string) => {
    const form = /name="cursor" value="([^"]*)"><button name="line" value="([^"]*)"/
    const [, cursor = '', line = ''] = form.exec((await operator.open(page)).html) ?? []
    return (await operator.post('dismiss', { cursor, line })).headers.location ?? ''
  }
  const secondPage = await dismissFirst(`wanted?cursor=${REGISTRY_HOST}/acme/p150+latest`)
  expect((await operator.open(secondPage)).text.match(/p1\d\d/g)).toEqual(['p151'])
  expect((await operator.open(await dismissFirst(secondPage))).text.match(/p1\d\d/g)).toHaveLength(50)
})
