import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { LinkSigner } from '../../../src/server/access/signed-links.ts'
import { EXPLAIN_MISSING_VERSION_PATH } from '../../../src/terraform/protocol/missing-version.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import {
  createTokenConfig,
  fetchDownloadLinks,
  getMetadataPaths,
  getStatusAndErrorCode,
  RED_TEAM_REGISTRY_HOST,
  SHARED_REGISTRY_HOST,
  startTwoTeamsOrigin,
  stripLinkSignature,
  twoTeamsConfig,
  withTestToken,
} from './two-teams.ts'

const [OLD_KEY, NEW_KEY] = ['o'.repeat(32), 'n'.repeat(32)]
const RED = `${SHARED_REGISTRY_HOST}/red`
const CONFIG = { ...twoTeamsConfig(), archives: { uncompressed: true } }
const opened = new AsyncDisposableStack()
const clock = new TestClock()
let origin: TestOrigin
let mirror: InProcessTestMirror
let links: string[]

beforeAll(async () => {
  origin = opened.use(await startTwoTeamsOrigin())
  mirror = opened.use(await startMirror({ origin, now: clock.now, config: CONFIG }))
})
afterAll(() => opened.disposeAsync())
beforeEach(() => getLinks(CONFIG))

async function getLinks(config?: Record<string, unknown>): Promise<void> {
  if (config !== undefined) await mirror.reload(config)
  links = Object.values(await fetchDownloadLinks(mirror, `${SHARED_REGISTRY_HOST}/red`, withTestToken('red')))
}

/** The link that the mirror lists once the uncompressed copy is ready. */
async function getLinkToCopy(): Promise<string> {
  const { shasum } = (await mirror.request(getMetadataPaths(RED).download, withTestToken('red'))).json()
  const [archive = ''] = links
  return archive.replace('/providers/', '/providers-uncompressed/').replace(/~[^/]+/, `$&/copies/${shasum}`)
}

/** The distinct results of all kinds of links. HEAD and Range must agree with GET. */
async function use(paths = links, at: TestMirror = mirror): Promise<string> {
  const results = new Set<string>()
  for (const path of paths) {
    const result = await getStatusAndErrorCode(at.request(path))
    expect(await getStatusAndErrorCode(at.request(path, { method: 'HEAD' }))).toBe(result.slice(0, 3))
    expect(
      (await getStatusAndErrorCode(at.request(path, { headers: { range: 'bytes=0-3' } }))).replace('206', '200'),
    ).toBe(result)
    results.add(result)
  }
  return [...results].join()
}

describe('signed download links', () => {
  test('a signed link works without credentials, even after a restart', async () => {
    expect(await use([...links, await getLinkToCopy()])).toBe('200')
    await mirror.restart()
    expect(await use()).toBe('200')
  })

  test('the links to all platforms of a version share one signature', async () => {
    const text = (await mirror.version('red/widget', '1.0.0', withTestToken('red'))).body.toString()
    const [first, ...others] = text.match(/~[^/]+/g) ?? []
    expect(others).toEqual([first])
  })

  test('a signed link is rejected if any character is changed', () => {
    const signer = new LinkSigner({ keys: [OLD_KEY], validForMs: 60_000, now: () => 1e12 })
    const owners = new Map(['red', 'rex'].map((name) => [name, { name, fingerprint: '' }]))
    const { segment } = signer.sign({ name: 'red', fingerprint: '' }, 'scope')
    expect(signer.verify(segment, owners).owner.name).toBe('red')
    for (let at = 0; at < segment.length; at++) {
      for (let code = 32; code < 129; code++) {
        const altered = segment.slice(0, at) + String.fromCharCode(code) + segment.slice(at + 1)
        if (altered !== segment) expect(() => signer.verify(altered, owners)).toThrow(/altered/)
      }
    }
  })

  test.each([
    ['another version', '/1.0.0/', '/1.1.0/'],
    ['another provider or module', '/red/', '/acme/'],
    ['another name in the same namespace', /\/(widget|net)\//, '/other/'],
    ['another registry', SHARED_REGISTRY_HOST, RED_TEAM_REGISTRY_HOST],
    ['another owner', '~red', '~blue'],
    ['a later expiry', '~red.', '~red.1'],
  ])('a signed link is rejected if it is edited to have %s', async (_, from, to) => {
    const all = [...links, await getLinkToCopy()]
    expect(await use(all.map((link) => link.replace(from, to)))).toBe('403 LINK_INVALID')
  })

  test("a module's signed link opens no other archive of the same version", async () => {
    const { module } = await fetchDownloadLinks(mirror, RED, withTestToken('red'))
    const otherDigest = module.replace(/archives\/\w+/, `archives/${'0'.repeat(64)}`)
    const withoutDigest = module.replace(/archives\/\w+/, 'archive')
    expect(await use([module])).toBe('200')
    expect((await mirror.request(stripLinkSignature(withoutDigest), withTestToken('red'))).status).toBe(200)
    expect(await use([otherDigest, withoutDigest])).toBe('403 LINK_INVALID')
  })

  test.each([
    ['the details of its version', `/v1/providers/${RED}/widget/1.0.0`],
    ['the hashes of its archive', `/v1/providers/${RED}/widget/1.0.0/hashes/linux_amd64`],
    ['the list of uncompressed copies', `/providers-uncompressed/${RED}/widget/1.0.0.json`],
    ['the diagnosis of a failed init', `/${EXPLAIN_MISSING_VERSION_PATH}${RED}/widget`],
  ])('a signed link grants no access to %s', async (_, path) => {
    const [segment] = /~[^/]+/.exec(links[0] ?? '') ?? []
    expect((await mirror.request(links[0] ?? '')).status).toBe(200)
    expect(await use([path.replace('/red/', `/red/${segment}/`)])).toBe('403 LINK_INVALID')
  })

  test('a signed link grants no access to metadata or HTML pages', async () => {
    const [segment] = /~[^/]+/.exec(links[0] ?? '') ?? []
    const documents = Object.values(getMetadataPaths(`${SHARED_REGISTRY_HOST}/red`))
    for (const path of [...documents, ...documents]) await mirror.request(path, withTestToken('red'))
    expect(await use(documents.map((path) => path.replace('/red/', `/red/${segment}/`)))).toBe('403 LINK_INVALID')
    const page = mirror.request(`/providers/${SHARED_REGISTRY_HOST}/${segment}/`, { headers: { accept: 'text/html' } })
    expect(await getStatusAndErrorCode(page)).toBe('404 ROUTE_NOT_FOUND')
  })

  test('a signed link expires after an hour', async () => {
    clock.advance(50 * 60_000)
    expect(await use()).toBe('200')
    clock.advance(10 * 60_000)
    expect(await use()).toBe('403 LINK_EXPIRED')
  })

  test('cached metadata that is still fresh gets new signed links when the old links expire', async () => {
    await using own = await startMirror({
      origin,
      now: clock.now,
      config: { ...twoTeamsConfig(), freshness: { versions: '1d' } },
    })
    for (let round = 0; round < 3; round++)
      await fetchDownloadLinks(own, `${SHARED_REGISTRY_HOST}/red`, withTestToken('red'))
    clock.advance(2 * 3_600_000)
    expect(
      await use(Object.values(await fetchDownloadLinks(own, `${SHARED_REGISTRY_HOST}/red`, withTestToken('red'))), own),
    ).toBe('200')
  })

  test.each([
    ['is revoked', createTokenConfig('red', { revoked: true }), '401 TOKEN_REVOKED'],
    ['is removed', undefined, '403 LINK_INVALID'],
    ['is replaced under the same name', createTokenConfig('new', { policy: 'red' }), '403 LINK_INVALID'],
    ['gets another policy', createTokenConfig('red', { policy: 'blue' }), '404 VERSION_NOT_FOUND'],
  ])('a signed link stops working when its token %s', async (_, red, result) => {
    await mirror.reload(twoTeamsConfig({ tokens: { red } }))
    expect(await use()).toBe(result)
  })

  test('a signed link survives a key rotation for as long as the old key is listed', async () => {
    await getLinks(twoTeamsConfig({ linkKey: OLD_KEY }))
    const old = links
    await getLinks(twoTeamsConfig({ linkKey: [NEW_KEY, OLD_KEY] }))
    expect(await use(old)).toBe('200')
    await mirror.reload(twoTeamsConfig({ linkKey: NEW_KEY }))
    expect([await use(old), await use()]).toEqual(['403 LINK_INVALID', '200'])
  })

  test('a signed link works at a second mirror only if that mirror has the same key', async () => {
    await using second = await startMirror({ origin, now: clock.now, config: twoTeamsConfig({ linkKey: OLD_KEY }) })
    await fetchDownloadLinks(second, `${SHARED_REGISTRY_HOST}/red`, withTestToken('red'))
    expect(await use(links, second)).toBe('403 LINK_INVALID')
    await getLinks(twoTeamsConfig({ linkKey: OLD_KEY }))
    expect(await use(links, second)).toBe('200')
  })
})
