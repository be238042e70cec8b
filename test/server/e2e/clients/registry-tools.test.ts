import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { freePort } from '../../../fixtures/free-port.ts'
import { type Answer, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { jsonReply } from '../../../fixtures/origin/reply.ts'
import { publishSampleModules } from '../../../fixtures/origin/sample-modules.ts'
import { follow } from '../../../fixtures/registry-client.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

/* What tools need that speak the registry protocols, but are neither Terraform nor OpenTofu. */

/** A name of the mirror beside the one in `publicUrl`. */
const OTHER_NAME = 'mirror.svc.cluster.local'
const CLIENTS = ['HashiCorp Terraform/1.11.4 (+https://www.terraform.io)', 'Terraform/0.13.7', 'OpenTofu/1.11.5']
const PROVIDER = 'acme/widget'
const MODULE = 'acme/net/aws'

const opened = new AsyncDisposableStack()
const clock = new TestClock()
let origin: TestOrigin
let mirror: TestMirror
/** Behind a front that removes the path prefix. */
let publicUrl: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  await origin.publish({ provider: PROVIDER, version: '1.0.0' })
  await publishSampleModules(origin, opened)
  const port = await freePort()
  publicUrl = `https://localhost:${port}/terraform/`
  const config = { listen: { port }, admin: { listen: { port: 0 } }, defaultOrigin: HOST, publicUrl }
  mirror = opened.use(await startMirror({ origin, now: clock.now, config }))
})
afterAll(() => opened.disposeAsync())

/** Asks as a tool that does not know the mirror by its public name. */
function askByOtherName(path: string): Promise<Answer> {
  return mirror.ask(path, { headers: { host: OTHER_NAME } })
}

describe('service discovery', () => {
  const places = [
    ['of the mirror itself', '/.well-known/terraform.json', HOST, '../'],
    ['of one origin', '/other.example.test/.well-known/terraform.json', 'other.example.test', '../../'],
    [
      'of a host that is not served',
      '/secret.example.test/.well-known/terraform.json',
      'secret.example.test',
      '../../',
    ],
  ] as const

  test.each(places)(
    '%s gives clients relative paths, and tools absolute URLs or paths from the root',
    async (_, path, host, up) => {
      const services = (root: string) => ({
        'modules.v1': `${root}v1/modules/${host}/`,
        'providers.v1': `${root}v1/providers/${host}/`,
      })
      for (const userAgent of CLIENTS) {
        const answer = await mirror.ask(path, { headers: { 'user-agent': userAgent } })
        expect(answer.json()).toEqual(services(up))
      }
      expect((await mirror.ask(path)).json()).toEqual(services(publicUrl))
      expect((await askByOtherName(path)).json()).toEqual(services('/'))
    },
  )

  test('of what is no host name is refused', async () => {
    expect((await mirror.ask('/127.0.0.1/.well-known/terraform.json')).status).toBe(400)
  })
})

test('a trusted proxy that replaces Host may name the public host in a forwarded header', async () => {
  const port = await freePort()
  const publicUrl = `https://localhost:${port}/terraform/`
  const config = (trustedProxies: string[]) => ({
    admin: 'off',
    listen: { port, trustedProxies },
    defaultOrigin: HOST,
    publicUrl,
  })
  await using behind = await startMirror({ origin, config: config(['127.0.0.1', '::1']) })
  const { host, hostname } = new URL(publicUrl)
  const isAbsolute = async (forwarded: Record<string, string>) => {
    const path = `/v1/providers/${HOST}/${PROVIDER}/1.0.0/download/linux/amd64`
    const answer = await behind.ask(path, { headers: { host: OTHER_NAME, ...forwarded } })
    return answer.json().download_url.startsWith(publicUrl)
  }
  for (const name of [host, hostname, `${host}, inner.example`])
    expect(await isAbsolute({ 'x-forwarded-host': name })).toBe(true)
  expect(await isAbsolute({ forwarded: `for=192.0.2.1;host="${host}"` })).toBe(true)
  expect([await isAbsolute({}), await isAbsolute({ 'x-forwarded-host': `${hostname}:1` })]).toEqual([false, false])
  await behind.reload(config([]))
  expect(await isAbsolute({ 'x-forwarded-host': host })).toBe(false)
})

describe('links', () => {
  const document = `/v1/providers/${HOST}/${PROVIDER}/1.0.0/download/linux/amd64`
  const location = `/v1/modules/${HOST}/${MODULE}/1.0.0/download`

  test('of download documents are absolute under the public name, and relative under every other', async () => {
    const absolute = (await mirror.ask(document)).json()
    const relative = (await askByOtherName(document)).json()
    for (const key of ['download_url', 'shasums_url', 'shasums_signature_url']) {
      const path = follow(document, relative[key])
      expect(relative[key]).toMatch(/^\.\.\//)
      expect(absolute[key]).toBe(`${publicUrl}${path.slice(1)}`)
      expect((await mirror.ask(path)).status).toBe(200)
    }
  })

  test('of modules are absolute under the public name, and relative under every other', async () => {
    const absolute = (await mirror.ask(location)).headers['x-terraform-get']
    const relative = String((await askByOtherName(location)).headers['x-terraform-get'])
    expect(relative).toMatch(/^\.\/archives\/[0-9a-f]{64}\/module\.tar\.gz\?checksum=sha256:[0-9a-f]{64}$/)
    expect(absolute).toBe(new URL(relative, new URL(location.slice(1), publicUrl)).href)
  })
})

describe('a registry path without an origin', () => {
  test.each([
    `providers/${PROVIDER}/versions`,
    `providers/${PROVIDER}/1.0.0/download/linux/amd64`,
    `modules/${MODULE}/versions`,
    `modules/${MODULE}/1.0.0/download`,
  ])('%s is answered for the default origin', async (path) => {
    const [kind = '', ...rest] = path.split('/')
    const short = await askByOtherName(`/v1/${path}`)
    const full = await askByOtherName(`/v1/${kind}/${HOST}/${rest.join('/')}`)
    expect(short.status).toBeLessThan(300)
    expect([short.status, short.headers['x-terraform-get'], short.body]).toEqual([
      full.status,
      full.headers['x-terraform-get'],
      full.body,
    ])
  })

  test('leads to archives and checksums that are there', async () => {
    const path = `/v1/providers/${PROVIDER}/1.0.0/download/linux/amd64`
    const { download_url, shasums_url, shasums_signature_url } = (await askByOtherName(path)).json()
    for (const link of [download_url, shasums_url, shasums_signature_url]) {
      expect((await mirror.ask(follow(path, link))).status).toBe(200)
    }
    const endpoint = `/v1/modules/${MODULE}/1.0.0/download`
    const [archive = ''] = String((await askByOtherName(endpoint)).headers['x-terraform-get']).split('?')
    expect((await mirror.ask(follow(endpoint, archive))).status).toBe(200)
  })
})

describe('what people are told', () => {
  test('the source of a module is passed on, without what may be secret', async () => {
    const source = 'https://me:secret@git.example.test/acme/net?token=secret'
    const modules = [{ source, versions: [{ version: '1.0.0' }] }]
    origin.page(HOST, '/v1/modules/acme/sourced/aws/versions', jsonReply(200, { modules }))
    const answer = await mirror.ask(`/v1/modules/${HOST}/acme/sourced/aws/versions`)
    expect(answer.json()).toEqual({
      modules: [{ source: 'https://git.example.test/acme/net', versions: [{ version: '1.0.0' }] }],
    })
  })

  test('the details of a version are those of the origin, also while it is down', async () => {
    const details = { id: 'acme/widget/1.0.0', source: 'https://git.example.test/acme/widget', docs: [{ id: 1 }] }
    origin.page(HOST, '/v1/providers/acme/widget/1.0.0', jsonReply(200, details))
    const ask = () => mirror.ask(`/v1/providers/${HOST}/acme/widget/1.0.0`)
    const first = await ask()
    expect([first.status, first.json()]).toEqual([200, details])
    expect((await ask()).headers['terramirror-cache']).toBe('hit')
    expect((await mirror.ask('/v1/providers/acme/widget/1.0.0')).json()).toEqual(details)

    clock.advance(301_000)
    origin.page(HOST, '/v1/providers/acme/widget/1.0.0', jsonReply(500, {}))
    const stale = await ask()
    expect([stale.headers['terramirror-cache'], stale.json()]).toEqual(['stale', details])
  })

  test('an origin without details is a 404', async () => {
    await origin.publish({ provider: 'acme/plain', version: '1.0.0' })
    const answer = await mirror.ask(`/v1/providers/${HOST}/acme/plain/1.0.0`)
    expect([answer.status, answer.json().code]).toEqual([404, 'VERSION_NOT_FOUND'])
  })
})
