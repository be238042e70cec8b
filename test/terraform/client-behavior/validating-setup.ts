import { createHash } from 'node:crypto'
import { expect } from 'vitest'
import type { z } from 'zod'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import type { JsonResponseBody, PublishProviderOptions, TestProviderRelease } from '../../fixtures/origin/release.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { parseStrictJsonResponse, strictIndexJsonSchema, strictVersionJsonSchema } from './network-mirror-schemas.ts'

export const SIGNATURE_REQUIRED_HOST = 'registry.example.test'
/** Providers without a key are accepted here. */
export const SIGNATURE_OPTIONAL_HOST = 'other.example.test'
/** For the case that makes a whole host unusable for a while. */
export const RATE_LIMITED_HOST = 'cdn.example.test'
export const DEFAULT_TEST_PLATFORM = 'linux_amd64'
export const DEFAULT_TEST_VERSION = '1.0.0'

export type VersionJsonEntry = z.output<typeof strictVersionJsonSchema>['archives'][string]

/** A real mirror, a scriptable origin, and a client that validates every response. */
export interface ValidatingMirrorSetup extends AsyncDisposable {
  readonly origin: TestOrigin
  readonly mirror: TestMirror
  /** The clock of the mirror. */
  readonly clock: TestClock
  /** The version defaults to 1.0.0. */
  publish(
    publication: Partial<PublishProviderOptions> & Pick<PublishProviderOptions, 'provider'>,
  ): Promise<TestProviderRelease>
  /** The versions that `index.json` lists, in its order. */
  versions(provider: string): Promise<string[]>
  /** What `VERSION.json` lists, by platform. */
  packages(provider: string, version?: string): Promise<Record<string, VersionJsonEntry>>
  /** The archive behind the link of `VERSION.json`, resolved as a client does. */
  archive(provider: string, version?: string, platform?: string): Promise<TestMirrorResponse>
  /** Requests `index.json`, `VERSION.json` and the archive as a client does, and verifies the archive's hash. */
  install(provider: string, version?: string): Promise<TestMirrorResponse>
}

export async function startValidatingMirrorSetup(): Promise<ValidatingMirrorSetup> {
  const origin = await startOrigin()
  const clock = new TestClock()
  const mirror = await startMirror({
    origin,
    now: clock.now,
    config: {
      upstream: { retries: 1 },
      origins: { [SIGNATURE_OPTIONAL_HOST]: { verification: { signatures: 'whenListed' } } },
    },
  })
  return new OriginAndMirror(origin, mirror, clock)
}

class OriginAndMirror implements ValidatingMirrorSetup {
  readonly origin: TestOrigin
  readonly mirror: TestMirror
  readonly clock: TestClock

  constructor(origin: TestOrigin, mirror: TestMirror, clock: TestClock) {
    this.origin = origin
    this.mirror = mirror
    this.clock = clock
  }

  publish(
    publication: Partial<PublishProviderOptions> & Pick<PublishProviderOptions, 'provider'>,
  ): Promise<TestProviderRelease> {
    return this.origin.publish({
      version: DEFAULT_TEST_VERSION,
      platforms: [DEFAULT_TEST_PLATFORM, 'darwin_arm64'],
      ...publication,
    })
  }

  async versions(provider: string): Promise<string[]> {
    const response = await this.mirror.request(`${providerPath(provider)}/index.json`)
    return Object.keys(parseStrictJsonResponse(response, strictIndexJsonSchema).versions)
  }

  async packages(provider: string, version = DEFAULT_TEST_VERSION): Promise<Record<string, VersionJsonEntry>> {
    const response = await this.mirror.request(`${providerPath(provider)}/${encodeURIComponent(version)}.json`)
    return parseStrictJsonResponse(response, strictVersionJsonSchema).archives
  }

  async archive(
    provider: string,
    version = DEFAULT_TEST_VERSION,
    platform = DEFAULT_TEST_PLATFORM,
  ): Promise<TestMirrorResponse> {
    const listed = (await this.packages(provider, version))[platform]
    if (listed === undefined) throw new Error(`${provider} ${version} is not listed for ${platform}`)
    const document = new URL(`${providerPath(provider)}/${encodeURIComponent(version)}.json`, this.mirror.url)
    return this.mirror.request(new URL(listed.url, document).pathname)
  }

  async install(provider: string, version = DEFAULT_TEST_VERSION): Promise<TestMirrorResponse> {
    expect(await this.versions(provider)).toContain(version)
    const response = await this.archive(provider, version)
    expect(response.status, response.body.toString('latin1').slice(0, 300)).toBe(200)
    expect(response.headers['content-length']).toBe(String(response.body.length))
    const listed = (await this.packages(provider, version))[DEFAULT_TEST_PLATFORM]
    expect(listed?.hashes[0]).toBe(computeZhHash(response.body))
    return response
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.mirror[Symbol.asyncDispose]()
    await this.origin[Symbol.asyncDispose]()
  }
}

/** The path of a provider at the mirror. As at the test origin, the host defaults to the first one. */
function providerPath(provider: string): string {
  const address = provider.split('/').length === 2 ? `${SIGNATURE_REQUIRED_HOST}/${provider}` : provider
  return `/providers/${address.split('/').map(encodeURIComponent).join('/')}`
}

export function computeZhHash(bytes: Uint8Array): string {
  return `zh:${createHash('sha256').update(bytes).digest('hex')}`
}

export function overrideDownloadMetadata(changes: JsonResponseBody): Pick<PublishProviderOptions, 'document'> {
  return { document: (document) => ({ ...document, ...changes }) }
}
