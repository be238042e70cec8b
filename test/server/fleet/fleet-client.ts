import { hash } from 'node:crypto'
import { expect } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror, TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import type { PublishProviderOptions } from '../../fixtures/origin/release.ts'
import { LINUX_PLATFORM, NET_MODULE, type TestFleet, type TestReplica, WIDGET_PROVIDER } from './fleet-fixture.ts'

/** For a request that never gets a response. */
export const NEVER_SETTLES = new Promise<never>(() => undefined)

/** Pauses a replica's matching requests until `release`. `arrived` resolves at the first match. */
export function pauseBucketRequests({ link }: Pick<TestReplica, 'link'>, pattern: RegExp) {
  const [arrived, released] = [Promise.withResolvers<void>(), Promise.withResolvers<undefined>()]
  link.fault = (request) => {
    if (!pattern.test(request)) return undefined
    arrived.resolve()
    return released.promise
  }
  return { arrived: arrived.promise, release: () => released.resolve(undefined) }
}

/** Publishes a version of the widget for Linux; returns the digest of its archive. */
export async function publishWidgetProvider(
  origin: TestOrigin,
  version: string,
  more: Partial<PublishProviderOptions> = {},
): Promise<string> {
  const release = await origin.publish({ provider: WIDGET_PROVIDER, version, platforms: [LINUX_PLATFORM], ...more })
  return hash('sha256', await release.package(LINUX_PLATFORM).bytes())
}

/** The digest of a body; for a failure, status and code. */
export function getDigestOrError(response: TestMirrorResponse): string {
  return response.status === 200 ? hash('sha256', response.body) : `${response.status} ${response.json().code}`
}

/** Returns the archive's digest, or the status and error code. */
export async function downloadWidgetProvider(mirror: TestMirror, version: string): Promise<string> {
  return getDigestOrError(await mirror.archive(WIDGET_PROVIDER, version, LINUX_PLATFORM))
}

/** The digest that `VERSION.json` declares for Linux, or the status and error code. */
export async function fetchDeclaredDigest(mirror: TestMirror, version: string): Promise<string | undefined> {
  const response = await mirror.version(WIDGET_PROVIDER, version)
  return response.status === 200
    ? response.json().archives[LINUX_PLATFORM]?.hashes[0].replace('zh:', '')
    : getDigestOrError(response)
}

/** The name of a release of the widget in the bucket. */
export function releaseObjectName(version: string): string {
  return `releases/${REGISTRY_HOST}/${WIDGET_PROVIDER}/${version}.json`
}

/** The name of a module version in the bucket. */
export function moduleObjectName(version: string): string {
  return `modules/${REGISTRY_HOST}/${NET_MODULE}/${version}.json`
}

/** Publishes a version, downloads it at a replica, and waits until it is in the bucket. Returns its digest. */
export async function cacheWidgetInBucket(
  fleet: TestFleet,
  mirror: TestMirror,
  version: string,
  more: Partial<PublishProviderOptions> = {},
): Promise<string> {
  const digest = await publishWidgetProvider(fleet.origin, version, more)
  expect(await downloadWidgetProvider(mirror, version)).toBe(digest)
  await expect.poll(() => fleet.read(releaseObjectName(version))).toContain('"stored"')
  await expect.poll(() => fleet.objects(`leases/${digest}`)).toEqual([])
  return digest
}

/** Sends a request such as `POST /warm` to the admin API, which must accept it. Returns the JSON body. */
export async function expectAdminSuccess(mirror: TestMirror, request: string, body?: unknown) {
  const [method = '', path = ''] = request.split(' ')
  const response = await requestAdmin(mirror, path, { method, body })
  expect(response.status, response.text).toBeLessThan(300)
  return response.json
}

export async function waitForFinishedJob(mirror: TestMirror, id: string) {
  await expect
    .poll(() => expectAdminSuccess(mirror, `GET /jobs/${id}`), { timeout: 90_000, interval: 200 })
    .toHaveProperty('finishedAt')
  return await expectAdminSuccess(mirror, `GET /jobs/${id}`)
}

/** The names of the packages and modules in a replica's data directory. */
export async function listLocallyCachedItems(mirror: TestMirror): Promise<string[]> {
  const pages = [await expectAdminSuccess(mirror, 'GET /packages'), await expectAdminSuccess(mirror, 'GET /modules')]
  return pages.flatMap(({ items }) => items.map(({ item }: { item: string }) => item.replace(`${REGISTRY_HOST}/`, '')))
}

/** `1.0.0`, `1.0.1`, … */
export function generatePatchVersions(count: number): string[] {
  return Array.from({ length: count }, (_, patch) => `1.0.${patch}`)
}
