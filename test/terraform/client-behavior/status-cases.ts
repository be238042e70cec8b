import { expect } from 'vitest'
import type { TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import type { FaultBehavior } from '../../fixtures/origin/fault.ts'
import type { ProtocolCaseCheck } from './recorded-case-check.ts'
import type { RecordedProtocolCase } from './recorded-cases.ts'
import {
  DEFAULT_TEST_PLATFORM,
  DEFAULT_TEST_VERSION,
  overrideDownloadMetadata,
  RATE_LIMITED_HOST,
  type ValidatingMirrorSetup,
} from './validating-setup.ts'

/** Cases about statuses, redirects, archives and credentials. */
export const HTTP_STATUS_CASE_CHECKS: readonly ProtocolCaseCheck[] = [
  {
    name: 'ok',
    client: 'installs',
    stance: 'ours',
    guarantee: 'every request of an installation gets 200, including HEAD',
    check: async (setup, recorded) => {
      const release = await setup.publish({ provider: 'status/ok' })
      expect(recorded.requests.map((request) => request.split(' ')[0])).toEqual(['GET', 'GET', 'HEAD', 'GET'])
      const archive = await setup.install('status/ok')
      expect(archive.body.equals(await release.package(DEFAULT_TEST_PLATFORM).bytes())).toBe(true)
      const head = await setup.mirror.archive('status/ok', DEFAULT_TEST_VERSION, DEFAULT_TEST_PLATFORM, {
        method: 'HEAD',
      })
      expect([head.status, head.headers['content-length']]).toEqual([200, archive.headers['content-length']])
    },
  },
  {
    name: 'query_url',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'the query of a signed URL is sent to the origin unchanged, and never to clients',
    check: async (setup, recorded) => {
      const query = recorded.requests.at(-1)?.split('?')[1] ?? 'not recorded'
      await setup.publish({
        provider: 'status/query_url',
        document: (document) => ({ ...document, download_url: `${document.download_url}?${query}` }),
      })
      await setup.install('status/query_url')
      const [originRequest] = setup.origin.requests.filter(({ key }) => key.startsWith('archive status/query_url'))
      expect(originRequest?.url.split('?')[1]).toBe(query)
    },
  },
  {
    name: 'extensionless_blob_url',
    client: 'installs',
    stance: 'avoided',
    guarantee: "an archive URL ends in .zip even if the origin's URL has no extension",
    check: async (setup, recorded) => {
      const provider = 'status/extensionless_blob_url'
      const path = recorded.requests.at(-1)?.split('/m')[1] ?? 'not recorded'
      const release = await setup.publish({ provider, ...overrideDownloadMetadata({ download_url: path }) })
      const body = await release.package(DEFAULT_TEST_PLATFORM).bytes()
      using _ = setup.origin.fault({ when: ({ url }) => url === path }, { status: 200, body })
      expect((await setup.install(provider)).body.equals(body)).toBe(true)
      expect((await setup.packages(provider))[DEFAULT_TEST_PLATFORM]?.url).toMatch(/\.zip$/)
    },
  },
  {
    name: 'archive_redirect_302',
    client: 'installs',
    stance: 'avoided',
    guarantee: "the mirror follows the origin's archive redirect instead of redirecting the client",
    check: (setup, recorded) => expectNoRedirect(setup, recorded, 'archive'),
  },
  {
    name: 'index_redirect_302',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'the mirror follows a redirect of the version list and returns 200',
    check: (setup, recorded) => expectNoRedirect(setup, recorded, 'versions'),
  },
  {
    name: 'index_404',
    client: 'fails',
    stance: 'ours',
    guarantee: 'index.json returns 404 for an unknown provider, but not during an origin outage',
    check: async (setup) => {
      const absent = await setup.mirror.index('status/index_404')
      expect([absent.status, absent.json().code]).toEqual([404, 'PROVIDER_NOT_FOUND'])
      await expectOutage(setup, 'status/index_404-down', { drop: true })
    },
  },
  {
    name: 'index_401',
    client: 'fails',
    stance: 'avoided',
    guarantee: "a 401 from the origin becomes a 502, because the client's credentials are not at fault",
    check: (setup) => expectOutage(setup, 'status/index_401', { status: 401 }),
  },
  {
    name: 'index_403',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'a 403 from the origin becomes a 502',
    check: (setup) => expectOutage(setup, 'status/index_403', { status: 403 }),
  },
  {
    name: 'index_500',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'while the origin returns 500, cached providers are served and others get 502',
    check: async (setup) => {
      await setup.publish({ provider: 'status/index_500' })
      await setup.install('status/index_500')
      await expectOutage(setup, 'status/index_500-cold', { status: 500 })
      using down = setup.origin.fault({ provider: 'status/index_500' }, { status: 500 })
      setup.clock.advance(10 * 60_000)
      await setup.install('status/index_500')
      expect(down.hitCount).toBeGreaterThan(0)
    },
  },
  {
    name: 'index_429',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'while the origin returns 429, cached providers are served and others get 503 with Retry-After',
    check: async (setup) => {
      const cached = `${RATE_LIMITED_HOST}/status/index_429`
      await setup.publish({ provider: cached })
      await setup.install(cached)
      const limit = { status: 429, headers: { 'retry-after': '40' } }
      using _ = setup.origin.fault({ host: RATE_LIMITED_HOST }, limit)
      setup.clock.advance(10 * 60_000)
      const response = await setup.mirror.index(`${cached}-cold`)
      expect(response.status).toBe(503)
      expect(Number(response.headers['retry-after'])).toBeLessThanOrEqual(3)
      await setup.install(cached)
    },
  },
  {
    name: 'version_404',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'a missing version gets 200 without archives, so that clients try their next source',
    check: async (setup) => {
      await setup.publish({ provider: 'status/version_404' })
      expect(await setup.packages('status/version_404', '9.9.9')).toEqual({})
      expect(await setup.packages('status/version_404-absent')).toEqual({})
      expect(await setup.packages('unknown.example.test/acme/widget')).toEqual({})
    },
  },
  {
    name: 'archive_404',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'a 404 for an archive at the origin is retried, and becomes a 502 if it persists',
    check: async (setup) => {
      const provider = 'status/archive_404'
      await setup.publish({ provider })
      using once = setup.origin.fault({ kind: 'archive', provider, times: 1 }, { status: 404 })
      await setup.install(provider)
      expect(once.hitCount).toBe(1)
      using _ = setup.origin.fault({ kind: 'archive', provider }, { status: 404 })
      await setup.install(provider)
      expect((await setup.archive(provider, DEFAULT_TEST_VERSION, 'darwin_arm64')).status).toBe(502)
    },
  },
  {
    name: 'archive_503',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'a 503 for an archive at the origin is retried, because clients do not retry',
    check: async (setup) => {
      const provider = 'status/archive_503'
      await setup.publish({ provider })
      using once = setup.origin.fault({ kind: 'archive', provider, times: 1 }, { status: 503 })
      await setup.install(provider)
      expect(once.hitCount).toBe(1)
      using _ = setup.origin.fault({ kind: 'archive', provider }, { status: 503 })
      await setup.install(provider)
    },
  },
  {
    name: 'archive_ct_octet',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'an archive is served as application/zip, whatever media type the origin sends',
    check: async (setup) => {
      const provider = 'status/archive_ct_octet'
      await setup.publish({ provider })
      using _ = setup.origin.fault({ kind: 'archive', provider }, { contentType: 'application/octet-stream' })
      expect((await setup.install(provider)).headers['content-type']).toBe('application/zip')
    },
  },
  {
    name: 'cred_sent',
    client: 'installs',
    stance: 'client',
    guarantee: 'responses are the same with or without a client token, which never reaches the origin',
    check: async (setup, recorded) => {
      expect(recorded.requests.map((request) => request.endsWith(' AUTH'))).toEqual([true, true, false, false])
      const provider = 'status/cred_sent'
      await setup.publish({ provider })
      await setup.install(provider)
      // Wait for the h1, which must not appear between the two responses that are compared.
      const fetchVersionJson = async (): Promise<string> =>
        `${(await setup.mirror.version(provider, DEFAULT_TEST_VERSION)).body}`
      await expect.poll(fetchVersionJson).toContain('"h1:')
      const headers = { authorization: 'Bearer planted-token' }
      const [plain, authorized] = [{}, { headers }].map((options): Promise<TestMirrorResponse>[] => [
        setup.mirror.index(provider, options),
        setup.mirror.version(provider, DEFAULT_TEST_VERSION, options),
      ])
      const bodies = async (responses: Promise<TestMirrorResponse>[] = []) =>
        (await Promise.all(responses)).map(({ body }) => `${body}`)
      expect(await bodies(authorized)).toEqual(await bodies(plain))
      for (const { headers } of setup.origin.requests) expect(headers.authorization).toBeUndefined()
    },
  },
]

async function expectNoRedirect(
  setup: ValidatingMirrorSetup,
  recorded: RecordedProtocolCase,
  kind: 'archive' | 'versions',
): Promise<void> {
  const provider = `status/${recorded.case}`
  const release = await setup.publish({ provider })
  const redirect = ({ url }: { url: string }): string => `${url}?moved`
  using moved = setup.origin.fault({ kind, provider, when: ({ url }) => !url.includes('moved') }, { redirect })
  const archive = await setup.install(provider)
  expect(moved.hitCount).toBe(1)
  expect(archive.headers.location).toBeUndefined()
  expect(archive.body.equals(await release.package(DEFAULT_TEST_PLATFORM).bytes())).toBe(true)
}

/** Expects an origin's failure for an uncached provider to be a 502 with its cause, and not a 404. */
async function expectOutage(setup: ValidatingMirrorSetup, provider: string, behavior: FaultBehavior): Promise<void> {
  await setup.publish({ provider })
  const outage = setup.origin.fault({ kind: 'versions', provider }, behavior)
  const responses = [await setup.mirror.index(provider), await setup.mirror.version(provider, DEFAULT_TEST_VERSION)]
  for (const response of responses) {
    expect(response.status).toBe(502)
    if (behavior.status !== undefined) expect(response.json().upstream_status).toBe(behavior.status)
  }
  outage.clear()
  await setup.install(provider)
}
