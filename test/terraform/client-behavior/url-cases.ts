import { request } from 'node:http'
import { expect } from 'vitest'
import type { JsonResponseBody, TestProviderRelease } from '../../fixtures/origin/release.ts'
import type { HashCaseCheck } from './recorded-case-check.ts'
import type { RecordedHashCase } from './recorded-cases.ts'
import {
  DEFAULT_TEST_PLATFORM,
  DEFAULT_TEST_VERSION,
  SIGNATURE_REQUIRED_HOST,
  type ValidatingMirrorSetup,
} from './validating-setup.ts'

/** Cases about base URLs, archive URLs and media types. */
export const URL_CASE_CHECKS: readonly HashCaseCheck[] = [
  {
    name: 'noslash',
    client: 'installs',
    stance: 'client',
    guarantee: 'a base URL without its trailing slash leads to a 404 that names the correct URL',
    check: async (setup) => {
      const { mirror } = setup
      await setup.publish({ provider: 'urls/noslash' })
      const response = await mirror.request(`/${SIGNATURE_REQUIRED_HOST}/urls/noslash/index.json`)
      expect([response.status, response.json().code]).toEqual([404, 'ROUTE_NOT_FOUND'])
      expect(response.json().base_url).toBe(mirror.baseUrl)
      expect(mirror.baseUrl).toMatch(/^https:\/\/.*\/$/)
    },
  },
  {
    name: 'abs_url',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'an absolute archive URL from the origin is replaced by a relative one',
    check: (setup, recorded) =>
      expectRelativeLink(setup, recorded, (document) => ({
        download_url: `https://${SIGNATURE_REQUIRED_HOST}${document.download_url}`,
      })),
  },
  {
    name: 'rooted_url',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'a root-relative archive URL from the origin is replaced by a relative one',
    check: (setup, recorded) => expectRelativeLink(setup, recorded, () => ({})),
  },
  {
    name: 'dotdot_url',
    client: 'installs',
    stance: 'avoided',
    guarantee: "dot segments in the origin's archive URL do not reach clients",
    check: (setup, recorded) =>
      expectRelativeLink(setup, recorded, ({ download_url }) => ({
        download_url: `../../../../../../..${download_url}`,
      })),
  },
  {
    name: 'ct_text',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'JSON that the origin sends as text/plain is served as application/json',
    check: expectOurMediaType,
  },
  {
    name: 'ct_charset',
    client: 'installs',
    stance: 'avoided',
    guarantee: "the origin's charset parameter is removed from the media type",
    check: expectOurMediaType,
  },
  {
    name: 'ct_octet',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'JSON that the origin sends as an octet stream is served as application/json',
    check: expectOurMediaType,
  },
  {
    name: 'ct_vnd',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'JSON that the origin sends with a vendor media type is served as application/json',
    check: expectOurMediaType,
  },
  {
    name: 'http_base',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'the base URL is https, and its port serves no metadata over plain HTTP',
    check: async (setup) => {
      const { mirror } = setup
      await setup.publish({ provider: 'urls/http_base' })
      expect(new URL(mirror.baseUrl).protocol).toBe('https:')
      const url = `${mirror.baseUrl.replace('https:', 'http:')}${SIGNATURE_REQUIRED_HOST}/urls/http_base/index.json`
      await expect(fetchPlainHttpStatus(url)).resolves.not.toBe(200)
    },
  },
]

async function expectRelativeLink(
  setup: ValidatingMirrorSetup,
  recorded: RecordedHashCase,
  change: (document: JsonResponseBody) => JsonResponseBody,
): Promise<void> {
  const provider = `urls/${recorded.case}`
  await setup.publish({ provider, document: (document) => ({ ...document, ...change(document) }) })
  // The schema accepts only a relative URL below `VERSION.json`.
  await setup.install(provider)
  expect((await setup.packages(provider))[DEFAULT_TEST_PLATFORM]?.url).toBe(
    `${DEFAULT_TEST_VERSION}/${DEFAULT_TEST_PLATFORM}/terraform-provider-${recorded.case}_${DEFAULT_TEST_VERSION}_${DEFAULT_TEST_PLATFORM}.zip`,
  )
}

async function expectOurMediaType(setup: ValidatingMirrorSetup, recorded: RecordedHashCase): Promise<void> {
  const provider = `urls/${recorded.case}`
  const release: TestProviderRelease = await setup.publish({ provider })
  using odd = setup.origin.fault({ kind: ['versions', 'download'], provider }, { contentType: recorded.content_type })
  // `install` checks the media type of every metadata response.
  await setup.install(provider)
  expect(odd.hitCount).toBe(1 + release.packages.length)
  const absent = await setup.mirror.index(`${provider}-absent`)
  expect([absent.status, absent.headers['content-type']]).toEqual([404, 'application/json'])
}

/** Returns undefined if the connection closes without a response. */
function fetchPlainHttpStatus(url: string): Promise<number | undefined> {
  return new Promise((resolve) => {
    request(url, { agent: false }, (response) => {
      response.resume()
      resolve(response.statusCode)
    })
      .on('error', () => resolve(undefined))
      .end()
  })
}
