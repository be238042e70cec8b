import { mkdir, mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { createTokenConfig, getTestToken } from '../access/two-teams.ts'
import { signInToConsole } from './console-client.ts'
import { extractMainText, fetchHtmlPage } from './visit.ts'

const [TERRAFORM, TOFU] = ['registry.terraform.io', 'registry.opentofu.org']
const admin = { listen: { port: 0 }, tokens: { oncall: createTokenConfig('oncall', { role: 'write' }) } }
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror
let operator: Awaited<ReturnType<typeof signInToConsole>>

/** The first entry of a journal, as 1.2.0 wrote it. */
const OLD_JOB = {
  id: '000000001-aaaa',
  kind: 'warm',
  state: 'done',
  createdAt: new Date().toISOString(),
  finishedAt: new Date().toISOString(),
  progress: { done: 0, total: 0, bytes: 0, totalBytes: null },
  outcomes: { done: 0, held: 0, notPublished: 0, refused: 0, failed: 0 },
}

beforeAll(async () => {
  origin = opened.use(await startOrigin({ hosts: [TERRAFORM, TOFU] }))
  for (const host of [TERRAFORM, TOFU])
    await origin.publish({ provider: `${host}/acme/widget`, version: '1.0.0', platforms: ['linux_amd64'] })
  const directory = opened.use(await mkdtempDisposable(join(tmpdir(), 'console-jobs-'))).path
  const options = { origin, directory, config: { admin, defaultOrigin: TERRAFORM } }
  const first = await startMirror(options)
  await first[Symbol.asyncDispose]()
  const journals = join(first.dataDir, 'state/journals')
  await mkdir(journals, { recursive: true })
  await writeFile(join(journals, `jobs-${OLD_JOB.id}.ndjson`), `${JSON.stringify({ format: 1, job: OLD_JOB })}\n`)
  mirror = opened.use(await startMirror(options))
  operator = await signInToConsole(mirror, getTestToken('oncall'))
}, 120_000)
afterAll(() => opened.disposeAsync())

test.each([
  ['auto', [TERRAFORM], 'acme/widget 1.0.0'],
  ['tofu', [TOFU], 'acme/widget 1.0.0 for OpenTofu'],
  ['terraform,tofu', [TOFU, TERRAFORM], 'acme/widget 1.0.0 for Terraform and OpenTofu'],
])('the warm form with the client %s fetches from %j, and the job says so', async (client, hosts, subject) => {
  expect((await operator.open('jobs')).html).toContain(`name="client" value="${client}"`)
  const fields = { text: 'acme/widget 1.0.0', client }
  expect((await operator.post('warm-preview', fields)).text).toContain(`name="client" value="${client}"`)
  const { location = '' } = (await operator.post('warm', fields)).headers
  const id = location.slice('job?id='.length)
  await requestAdmin(mirror, `/jobs/${id}/events`)
  const { json } = await requestAdmin(mirror, `/jobs/${id}`)
  expect(json).toMatchObject({ subject, startedBy: 'oncall', succeeded: true })
  expect(json.cached.toSorted()).toEqual(hosts.map((host) => `${host}/acme/widget 1.0.0 linux_amd64`))
  expect((await operator.open(location)).text).toContain(`Warm ${subject} Started by oncall:`)
  expect((await operator.open('jobs')).text).toContain(`Warm ${subject} oncall Succeeded`)
})

test('a warm from the console fails if anything is not covered', async () => {
  const text = `provider "${TERRAFORM}/acme/widget" {\n  version = "1.0.0"\n}\n`
  const { location = '' } = (await operator.post('warm', { text, client: 'tofu' })).headers
  await requestAdmin(mirror, `/jobs/${location.slice('job?id='.length)}/events`)
  expect((await operator.open(location)).text).toContain('Failed 1 not covered')
})

test("the warm form's platforms add to the platform in a line", async () => {
  const fields = { text: 'acme/widget 1.0.0 linux_amd64', platform: 'darwin_arm64' }
  expect((await operator.post('warm-preview', fields)).text).toMatch(/darwin_arm64 cannot be fetched/)
})

test('the warm form rejects an unknown client', async () => {
  const { status, text } = await operator.post('warm', { text: 'acme/widget', client: 'pulumi' })
  expect([status, extractMainText(text)]).toEqual([400, expect.stringContaining('clients')])
})

test.each([
  ['', 'Verify the whole cache'],
  ['acme/widget', 'Verify acme/widget'],
])('a verification of "%s" is called "%s"', async (prefix, title) => {
  await mirror.archive(`${TERRAFORM}/acme/widget`, '1.0.0', 'linux_amd64')
  const body = { prefix: prefix && `${TERRAFORM}/${prefix}` }
  const { json } = await requestAdmin(mirror, '/verify', { method: 'POST', body, token: getTestToken('oncall') })
  expect((await operator.open(`job?id=${json.id}`)).text).toContain(`${title} Started by oncall:`)
})

test('a job of an older release is shown without a subject or an operator', async () => {
  expect((await operator.open('jobs')).text).toContain('Warm the cache – Succeeded')
  expect((await operator.open(`job?id=${OLD_JOB.id}`)).text).toContain('Warm the cache Started:')
})

const listMirrorLinks = (html: string) => html.match(/(?<=href=")[^"]+(?=">(?:Catalog|Manual)<)/g) ?? []

test('the console links to the catalog and the manual', async () => {
  const links = listMirrorLinks((await operator.open('jobs')).html)
  expect(links).toEqual([`${mirror.url}browse/providers`, `${mirror.url}docs/`])
  for (const link of links) expect((await fetchHtmlPage(mirror, new URL(link).pathname)).status).toBe(200)
})

test('those links use publicUrl, with its path', async () => {
  await using proxied = await startMirror({ origin, config: { admin, publicUrl: 'https://mirror.example/tf/' } })
  const { open } = await signInToConsole(proxied, getTestToken('oncall'))
  expect(listMirrorLinks((await open('')).html)).toContain('https://mirror.example/tf/docs/')
})

test('a running job comes first, even if a page of later jobs has finished', async () => {
  await origin.publish({ provider: `${TERRAFORM}/acme/slow`, version: '1.0.0', platforms: ['linux_amd64'] })
  using _stuck = origin.fault({ kind: 'archive' }, { hang: true })
  const warm = async (source: string, wait: boolean) =>
    (await requestAdmin(mirror, '/warm', { method: 'POST', body: { providers: [source], wait } })).json
  const { id } = await warm('acme/slow', false)
  for (let count = 0; count < 22; count++) await warm('acme/none', true)
  const { html, text } = await operator.open('jobs')
  expect(text).toMatch(/Running 1 job Warm acme\/slow.*Finished/)
  expect(html.match(/href="job\?id=/g)).toHaveLength(21)
  await requestAdmin(mirror, `/jobs/${id}`, { method: 'DELETE' })
})
