import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { signInToConsole } from './console-client.ts'
import { extractMainText } from './visit.ts'

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const NET = `${REGISTRY_HOST}/acme/net/aws`
const HEADER = '# This file is maintained automatically by "terraform init".\n'
const LOCK = `provider "${WIDGET}" {\n  version = "1.0.0"\n}\n`
const CALL = `module "net" {\n  source  = "${NET}"\n  version = "1.0.0"\n}\n`
const WAYS_TO_PASTE: Record<string, (text: string) => string> = {
  'as it is': (text) => text,
  'with a BOM': (text) => `\uFEFF${text}`,
  'with CRLF': (text) => text.replaceAll('\n', '\r\n'),
  indented: (text) => text.replaceAll(/^/gm, '\t  '),
  'without the last line break': (text) => text.trimEnd(),
}

const opened = new AsyncDisposableStack()
let mirror: TestMirror
let operator: Awaited<ReturnType<typeof signInToConsole>>

beforeAll(async () => {
  const origin = opened.use(await startOrigin())
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: ['linux_amd64'] })
  publishModuleFiles(origin, 'acme/net/aws', '1.0.0', { 'main.tf': '' })
  mirror = opened.use(await startMirror({ origin }))
  operator = await signInToConsole(mirror, await readAdminToken(mirror))
}, 120_000)
afterAll(() => opened.disposeAsync())

async function preview(text: string, fields: Record<string, string> = {}) {
  const { status, text: html } = await operator.post('warm-preview', { text, ...fields })
  return { status, html, text: extractMainText(html) }
}

test('a preview says that dependencies come on top only if a module is not cached', async () => {
  expect((await preview(`${WIDGET}\n${NET}`)).text).toMatch(/Fetch 2 items and any dependencies\?.*1 uncached module/)
  expect((await preview(WIDGET)).text).not.toContain('dependencies')
})

test.each(Object.entries(WAYS_TO_PASTE))('no part of a text that is pasted %s is dropped', async (_, paste) => {
  for (const text of [LOCK, HEADER + LOCK, `${WIDGET} 1.0.0\n`])
    expect((await preview(paste(text))).text).toContain('widget 1.0.0 linux_amd64')
  expect((await preview(paste(CALL))).text).toContain('net/aws 1.0.0')
  for (const text of [HEADER + LOCK + CALL, LOCK + CALL, CALL + LOCK, LOCK + CALL + HEADER + LOCK])
    expect((await preview(paste(text))).text).toContain('warm the module block separately')
  for (const text of [`${LOCK}${NET} 1.0.0\n`, `${WIDGET}\n${CALL}`])
    expect((await preview(paste(text))).status).toBeGreaterThanOrEqual(400)
})

test('the API and the commands reject a lock file with a module call too', async () => {
  const { json } = await requestAdmin(mirror, '/warm', { method: 'POST', body: { lockFiles: [LOCK + CALL] } })
  expect(json).toMatchObject({ code: 'CONFIGURATION_FILE_INVALID', error: expect.stringMatching(/4.*Module call/) })
  const file = join(mirror.directory, 'mixed.hcl')
  await writeFile(file, LOCK + CALL)
  for (const command of [['warm'], ['pin', 'set', 'mixed']]) {
    const { code, stderr } = await runAdminCommand(mirror, ...command, '--lock-file', file)
    expect([code, stderr]).toEqual([2, expect.stringContaining('Module call')])
  }
})

test('a module block that calls nothing is ignored, as Terraform does', async () => {
  expect((await preview(`${LOCK}module "reserved" {}\n`)).text).toContain('widget 1.0.0 linux_amd64')
})

test.each([
  ['every line fails', 'acme/none\nacme/nothing # </textarea>', {}, 422, 'None of this can be fetched'],
  ['a line is invalid', 'widget # </textarea>', {}, 400, 'REQUEST_INVALID'],
  ['the preview is canceled', 'acme/widget # </textarea>', { edit: '' }, 200, 'Warm the cache'],
])('the form comes back as it was sent if %s', async (_, text, fields, status, message) => {
  const page = await preview(text, { ...fields, client: 'tofu', platform: 'darwin_arm64' })
  expect([page.status, page.text]).toEqual([status, expect.stringContaining(message)])
  expect(page.html).toContain(`\n${text.replace('</textarea>', '&lt;/textarea&gt;')}</textarea>`)
  expect(page.html.match(/(?<=value=")\w+(?="[^>]* checked)/g)).toEqual(['tofu', 'darwin_arm64'])
})

test.each([
  ['acme/widget\nwidget', 'Line 2: &quot;widget&quot;: expected NAMESPACE/TYPE [VERSION], such as'],
  ['# a comment\nacme/net/aws\nacme/widget\n\nacme/widget 1.x.y', 'Line 5: '],
  ['acme/widget\nacme/net/aws 1.x.y', 'Line 2: '],
  [`acme/widget\nacme/${'w'.repeat(600)}`, 'Line 2: '],
  ['acme/widget@', 'Line 1: &quot;acme/widget&quot;: the version is missing; expected a line such as'],
])('an error in a list names its line, and suggests only what the form takes: %#', async (list, message) => {
  const { status, text } = await preview(list)
  expect([status, text]).toEqual([400, expect.stringContaining(message)])
  expect(text).not.toMatch(/directory|quotes|(providers|modules)[.[]\d/i)
})

test('the page of a version that its origin does not list promises no fetch', async () => {
  await preview(NET)
  const { text } = await operator.open(`item?${new URLSearchParams({ q: `${NET} 9.0.0` })}`)
  expect(text).toContain('only once its origin lists it')
})

test('Cancel sends the text back to the form', async () => {
  expect((await preview(WIDGET)).html).toContain('<button formaction="warm-preview" name="edit">Cancel')
})

test('a list that is cached can be run, which ends the alert about the last job', async () => {
  const readOverview = async () => (await operator.open('')).text
  const alert = 'The last warm job had failures'
  await operator.post('warm', { text: `${NET} 1.0.0\nacme/none` })
  await expect.poll(readOverview).toContain(alert)
  expect((await preview(`${NET} 1.0.0\nacme/none`)).text).not.toContain('Run it anyway')
  expect((await preview(`${NET} 1.0.0`)).text).toMatch(/There is nothing to fetch.*Run it anyway/)
  await operator.post('warm', { text: `${NET} 1.0.0` })
  await expect.poll(readOverview).not.toContain(alert)
})
