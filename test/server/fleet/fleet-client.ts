import { hash } from 'node:crypto'
import { expect } from 'vitest'
import { askAdmin } from '../../fixtures/admin-client.ts'
import type { Answer, TestMirror } from '../../fixtures/mirror-fixture.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import type { Publication } from '../../fixtures/origin/release.ts'
import { LINUX, NET, type Replica, type TestFleet, WIDGET } from './fleet-fixture.ts'

/** For a request that never gets a response. */
export const NEVER = new Promise<never>(() => undefined)

/** Pauses a replica's matching requests until `release`. `arrived` resolves at the first match. */
export function hold({ link }: Pick<Replica, 'link'>, pattern: RegExp) {
  const [arrived, released] = [Promise.withResolvers<void>(), Promise.withResolvers<undefined>()]
  link.fault = (request) => {
    if (!pattern.test(request)) return undefined
    arrived.resolve()
    return released.promise
  }
  return { arrived: arrived.promise, release: () => released.resolve(undefined) }
}

/** Publishes a version of the widget for Linux; returns the digest of its archive. */
export async function publishWidget(
  origin: TestOrigin,
  version: string,
  more: Partial<Publication> = {},
): Promise<string> {
  const release = await origin.publish({ provider: WIDGET, version, platforms: [LINUX], ...more })
  return hash('sha256', await release.package(LINUX).bytes())
}

/** The digest of a body; for a failure, status and code. */
export function outcomeOf(response: Answer): string {
  return response.status === 200 ? hash('sha256', response.body) : `${response.status} ${response.json().code}`
}

/** Returns the archive's digest, or the status and error code. */
export async function download(mirror: TestMirror, version: string): Promise<string> {
  return outcomeOf(await mirror.archive(WIDGET, version, LINUX))
}

/** The digest that `VERSION.json` declares for Linux, or the status and error code. */
export async function statedDigest(mirror: TestMirror, version: string): Promise<string | undefined> {
  const response = await mirror.version(WIDGET, version)
  return response.status === 200 ? response.json().archives[LINUX]?.hashes[0].replace('zh:', '') : outcomeOf(response)
}

/** The name of a release of the widget in the bucket. */
export function releaseObject(version: string): string {
  return `releases/${HOST}/${WIDGET}/${version}.json`
}

/** The name of a module version in the bucket. */
export function moduleObject(version: string): string {
  return `modules/${HOST}/${NET}/${version}.json`
}

/** Publishes a version, downloads it at a replica, and waits until it is in the bucket. Returns its digest. */
export async function cacheWidget(
  fleet: TestFleet,
  mirror: TestMirror,
  version: string,
  more: Partial<Publication> = {},
): Promise<string> {
  const digest = await publishWidget(fleet.origin, version, more)
  expect(await download(mirror, version)).toBe(digest)
  await expect.poll(() => fleet.read(releaseObject(version))).toContain('"stored"')
  await expect.poll(() => fleet.objects(`leases/${digest}`)).toEqual([])
  return digest
}

/** Sends a request such as `POST /warm` to the admin API, which must accept it. Returns the JSON body. */
export async function operate(mirror: TestMirror, request: string, body?: unknown) {
  const [method = '', path = ''] = request.split(' ')
  const response = await askAdmin(mirror, path, { method, body })
  expect(response.status, response.text).toBeLessThan(300)
  return response.json
}

export async function jobEnd(mirror: TestMirror, id: string) {
  await expect
    .poll(() => operate(mirror, `GET /jobs/${id}`), { timeout: 90_000, interval: 200 })
    .toHaveProperty('finishedAt')
  return await operate(mirror, `GET /jobs/${id}`)
}

/** The names of the packages and modules in a replica's data directory. */
export async function cachedAt(mirror: TestMirror): Promise<string[]> {
  const pages = [await operate(mirror, 'GET /packages'), await operate(mirror, 'GET /modules')]
  return pages.flatMap(({ items }) => items.map(({ item }: { item: string }) => item.replace(`${HOST}/`, '')))
}

/** `1.0.0`, `1.0.1`, … */
export function versions(count: number): string[] {
  return Array.from({ length: count }, (_, patch) => `1.0.${patch}`)
}
