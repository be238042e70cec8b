import { afterAll, beforeAll, expect, test } from 'vitest'
import { reservePort } from '../fixtures/free-port.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { startForwardProxy, type TestForwardProxy } from '../fixtures/proxy-fixture.ts'
import { FORBIDDEN_ADDRESS, resolveNamesTo } from '../fixtures/resolver.ts'
import { createDoctorFixture } from './doctor-fixture.ts'

const HOST = 'registry.example.test'
const opened = new AsyncDisposableStack()
let plain: TestOrigin
let secure: TestOrigin
/** Denies tunnels, so a connection to the origin's name fails. */
let proxy: TestForwardProxy

beforeAll(async () => {
  plain = opened.use(await startOrigin({ isPlain: true }))
  secure = opened.use(await startOrigin())
  proxy = opened.use(await startForwardProxy(plain.port))
  proxy.status = 403
  for (const origin of [plain, secure]) await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
})
afterAll(() => opened.disposeAsync())

async function examine(settings: object, { host = HOST, providers = [`${HOST}/acme/widget`] } = {}) {
  await using fixture = await createDoctorFixture(secure, {
    defaultOrigin: host,
    origins: { [host]: { caFile: './origin-ca.pem', ...settings } },
    upstream: { proxy: `http://127.0.0.1:${proxy.port}` },
  })
  return await fixture.runDoctor({ providers })
}

test.each([
  ['an http url', () => ({ url: plain.site })],
  ['an https url', () => ({ url: secure.site })],
  ['an http url behind a proxy', () => ({ url: 'http://inside.example.test' })],
  ['its services', () => ({ services: secure.services(), allowPrivateAddresses: true })],
])('doctor checks an origin at %s', async (_, settings) => {
  const report = await examine(settings())
  expect(report.warningsAndProblems).toEqual([])
  expect(report.linesStartingWith('ok origin')).toContain('acme/widget 1.0.0 is signed')
})

test('doctor reports an origin if only a later address of its name is forbidden', async () => {
  resolveNamesTo('127.0.0.1', FORBIDDEN_ADDRESS)
  const report = await examine({ url: `http://localhost:${plain.port}` })
  expect(report.warningsAndProblems).toEqual([expect.stringMatching(/refuses to connect: .*0\.0\.0\.0.*DNS record/)])
})

test('doctor checks an origin with only a module service at that service', async () => {
  const services = { 'modules.v1': secure.services()['modules.v1'] }
  const report = await examine({ services, allowPrivateAddresses: true }, { providers: [] })
  expect(report.warningsAndProblems).toEqual([])
  expect(report.linesStartingWith('ok origin')).toContain('has only modules')
})

test('doctor warns if providers work but the module service does not', async () => {
  const report = await examine({ url: plain.site, services: { 'modules.v1': secure.site } })
  expect(report.warningsAndProblems).toEqual([expect.stringMatching(/^warning .*allowPrivateAddresses.*modules\.v1/)])
})

test('with url, doctor expects no public providers or modules under a public name', async () => {
  const report = await examine({ url: plain.site }, { host: 'registry.terraform.io', providers: [] })
  expect(report.lines.filter((line) => /^\w+ origin /.test(line))).toEqual([
    expect.stringMatching(/^ok .* without TLS/),
    expect.stringMatching(/^ok .* responds as a registry/),
  ])
})

test('doctor names the setting that keeps the mirror from connecting', async () => {
  using closed = await reservePort()
  const url = `https://127.0.0.1:${closed.port}`
  for (const [settings, remedy] of [
    [{ url }, '"].url, and that the registry runs'],
    [{ url: `https://${plain.address}` }, '"].url to an http URL'],
    [{ services: { 'providers.v1': url }, allowPrivateAddresses: true }, '"].services, and that the registry runs'],
    [{ url: plain.site, services: secure.services() }, 'set allowPrivateAddresses'],
  ] as const) {
    expect((await examine(settings)).linesStartingWith('problem origin')).toContain(remedy)
  }
})

test.each([
  ['/v1', 404, 'Check or remove the path'],
  ['', 404, '"].url is the URL of a registry'],
  ['', 400, '"].url to https'],
])('doctor says how to correct a url with the path %j whose discovery returns %i', async (path, status, remedy) => {
  await using origin = await startOrigin({ isPlain: true })
  origin.fault({ kind: 'discovery' }, { status })
  expect((await examine({ url: origin.site + path })).linesStartingWith('problem origin')).toContain(remedy)
})
