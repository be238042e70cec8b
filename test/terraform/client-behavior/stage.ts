import { createHash } from 'node:crypto'
import { expect } from 'vitest'
import type { z } from 'zod'
import { type Answer, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import type { JsonDocument, Publication, Release } from '../../fixtures/origin/release.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { vector } from '../verify/vectors.ts'
import { IndexDocument, readDocument, VersionDocument } from './mirror-documents.ts'

export const HOST = 'registry.example.test'
/** Providers without a key are accepted here. */
export const LENIENT_HOST = 'other.example.test'
/** For the case that makes a whole host unusable for a while. */
export const LIMITED_HOST = 'cdn.example.test'
export const PLATFORM = 'linux_amd64'
export const VERSION = '1.0.0'

export type ListedPackage = z.output<typeof VersionDocument>['archives'][string]

/** A real mirror, a scriptable origin, and a client that validates every response. */
export interface Stage extends AsyncDisposable {
  readonly origin: TestOrigin
  readonly mirror: TestMirror
  /** The clock of the mirror. */
  readonly clock: TestClock
  /** The version defaults to 1.0.0. */
  publish(publication: Partial<Publication> & Pick<Publication, 'provider'>): Promise<Release>
  /** The versions that `index.json` lists, in its order. */
  versions(provider: string): Promise<string[]>
  /** What `VERSION.json` lists, by platform. */
  packages(provider: string, version?: string): Promise<Record<string, ListedPackage>>
  /** The archive behind the link of `VERSION.json`, resolved as a client does. */
  archive(provider: string, version?: string, platform?: string): Promise<Answer>
  /** Requests `index.json`, `VERSION.json` and the archive as a client does, and verifies the archive's hash. */
  install(provider: string, version?: string): Promise<Answer>
}

export async function openStage(): Promise<Stage> {
  const origin = await startOrigin()
  const clock = new TestClock()
  const mirror = await startMirror({
    origin,
    now: clock.now,
    config: {
      upstream: { retries: 1 },
      origins: { [LENIENT_HOST]: { verification: { signatures: 'whenListed' } } },
    },
  })
  return new OriginAndMirror(origin, mirror, clock)
}

class OriginAndMirror implements Stage {
  readonly origin: TestOrigin
  readonly mirror: TestMirror
  readonly clock: TestClock

  constructor(origin: TestOrigin, mirror: TestMirror, clock: TestClock) {
    this.origin = origin
    this.mirror = mirror
    this.clock = clock
  }

  publish(publication: Partial<Publication> & Pick<Publication, 'provider'>): Promise<Release> {
    return this.origin.publish({ version: VERSION, platforms: [PLATFORM, 'darwin_arm64'], ...publication })
  }

  async versions(provider: string): Promise<string[]> {
    const response = await this.mirror.request(`${providerPath(provider)}/index.json`)
    return Object.keys(readDocument(response, IndexDocument).versions)
  }

  async packages(provider: string, version = VERSION): Promise<Record<string, ListedPackage>> {
    const response = await this.mirror.request(`${providerPath(provider)}/${encodeURIComponent(version)}.json`)
    return readDocument(response, VersionDocument).archives
  }

  async archive(provider: string, version = VERSION, platform = PLATFORM): Promise<Answer> {
    const listed = (await this.packages(provider, version))[platform]
    if (listed === undefined) throw new Error(`${provider} ${version} is not listed for ${platform}`)
    const document = new URL(`${providerPath(provider)}/${encodeURIComponent(version)}.json`, this.mirror.url)
    return this.mirror.request(new URL(listed.url, document).pathname)
  }

  async install(provider: string, version = VERSION): Promise<Answer> {
    expect(await this.versions(provider)).toContain(version)
    const response = await this.archive(provider, version)
    expect(response.status, response.body.toString('latin1').slice(0, 300)).toBe(200)
    expect(response.headers['content-length']).toBe(String(response.body.length))
    const listed = (await this.packages(provider, version))[PLATFORM]
    expect(listed?.hashes[0]).toBe(zipHash(response.body))
    return response
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.mirror[Symbol.asyncDispose]()
    await this.origin[Symbol.asyncDispose]()
  }
}

/** The path of a provider at the mirror. As at the test origin, the host defaults to the first one. */
function providerPath(provider: string): string {
  const address = provider.split('/').length === 2 ? `${HOST}/${provider}` : provider
  return `/providers/${address.split('/').map(encodeURIComponent).join('/')}`
}

export function zipHash(bytes: Uint8Array): string {
  return `zh:${createHash('sha256').update(bytes).digest('hex')}`
}

export function recordedZip(archive: string): { readonly path: string } {
  const name = `terraform-provider-${archive}_1.0.0_linux_amd64.zip`
  return { path: vector(`archives/provider-zip/${name}`).pathname }
}

export function withDocument(changes: JsonDocument): Pick<Publication, 'document'> {
  return { document: (document) => ({ ...document, ...changes }) }
}
