import { readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import {
  assertArchiveServed,
  assertDigestListed,
  publishTestArchive,
  requestTestArchive,
  sha256,
  startWarmMirror,
  TEST_PLATFORM,
  TEST_PROVIDER,
  TEST_VERSION,
} from '../../../fixtures/cached-archive.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishedPackage } from '../../../fixtures/origin/release.ts'

const HOUR_MS = 3_600_000
const YEAR_MS = 365 * 24 * HOUR_MS

let origin: TestOrigin
let archive: PublishedPackage

beforeAll(async () => {
  origin = await startOrigin()
  archive = await publishTestArchive(origin)
})

afterEach(() => origin.reset())

afterAll(() => origin[Symbol.asyncDispose]())

function recordFile({ dataDir }: TestMirror, provider: string, name: string): string {
  const directory = join(dataDir, 'records', 'providers', 'registry.example.test', provider)
  return join(directory, name === 'trust' ? 'trust.json' : `versions/${TEST_VERSION}/${name}.json`)
}

const corruptions: [string, (file: string) => Promise<void>][] = [
  ['emptied', (file) => truncate(file, 0)],
  ['truncated', (file) => truncate(file, 60)],
  ['zeroed', async (file) => writeFile(file, Buffer.alloc((await readFile(file)).length))],
  ['structurally invalid', (file) => writeFile(file, '{"format":1,"platforms":[]}')],
  ['deleted', (file) => rm(file)],
]
const records = ['release', 'pin', `archives/${TEST_PLATFORM}`, 'trust']

describe('a damaged record after a restart', () => {
  const online = records.flatMap((record) => corruptions.map(([how, tear]) => ({ record, how, tear })))
  const offline = records.map((record) => ({ record, tear: (file: string) => truncate(file, 0) }))
  const cached = new Map<object, { provider: string; archive: PublishedPackage }>()
  let mirror: InProcessTestMirror

  // One restart for all tests, each of which has a provider of its own.
  beforeAll(async () => {
    // Any other origin's archive is downloaded again once its record is gone.
    const origins = { 'registry.example.test': { useHostCredentials: true } }
    mirror = await startMirror({ origin, config: { upstream: { retries: 0 }, origins } })
    for (const each of [...online, ...offline]) {
      const provider = origin.unusedProvider()
      const archive = (await origin.publish({ provider, version: TEST_VERSION })).package(TEST_PLATFORM)
      await assertDigestListed(mirror, archive, provider)
      assertArchiveServed(await requestTestArchive(mirror, provider), archive)
      cached.set(each, { provider, archive })
    }
    await mirror.stop()
    for (const each of [...online, ...offline])
      await each.tear(recordFile(mirror, cached.get(each)?.provider ?? '', each.record))
    await mirror.start()
    origin.reset()
    return () => mirror[Symbol.asyncDispose]()
  })

  test.each(online)('responses stay correct if the $record record is $how', async (each) => {
    const { provider, archive } = cached.get(each) ?? expect.unreachable()
    expect((await mirror.index(provider)).json()).toEqual({ versions: { [TEST_VERSION]: {} } })
    assertArchiveServed(await requestTestArchive(mirror, provider), archive)
    await assertDigestListed(mirror, archive, provider)
    expect(origin.count('archive')).toBe(0)
  })

  test.each(offline)(
    'an empty $record record gives 200 or 502 while the origin is down, and correct responses afterward',
    async (each) => {
      const { provider, archive } = cached.get(each) ?? expect.unreachable()
      await origin.stop()
      for (const response of [
        await requestTestArchive(mirror, provider),
        await mirror.version(provider, TEST_VERSION),
      ]) {
        if (response.status === 200) continue
        expect(response.status).toBe(502)
        expect(response.json()).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
      }
      await origin.start()
      assertArchiveServed(await requestTestArchive(mirror, provider), archive)
      await assertDigestListed(mirror, archive, provider)
    },
  )
})

test('a frozen version keeps its bytes if its release record is lost and the origin republishes it', async () => {
  const provider = 'acme/changing'
  const first = await origin.publish({ provider, version: TEST_VERSION })
  const digest = first.package(TEST_PLATFORM).sha256
  await using mirror = await startMirror({ origin })
  expect((await mirror.archive(provider, TEST_VERSION, TEST_PLATFORM)).status).toBe(200)
  await truncate(recordFile(mirror, provider, 'release'), 0)
  await origin.publish({ provider, version: TEST_VERSION })
  await mirror.restart()
  const metadata = await mirror.version(provider, TEST_VERSION)
  // VERSION.json must match the archive, or no client can install it.
  if (metadata.status === 200) expect(metadata.json().archives[TEST_PLATFORM].hashes[0]).toBe(`zh:${digest}`)
  else expect(metadata.json()).toMatchObject({ code: 'RELEASE_CHANGED' })
  expect(sha256((await mirror.archive(provider, TEST_VERSION, TEST_PLATFORM)).body)).toBe(digest)
})

test('the mirror keeps serving when the clock jumps back or forward by years', async () => {
  let now = Date.now()
  await using mirror = await startWarmMirror({ origin, now: () => now }, archive)
  const assertServes = async (): Promise<void> => {
    expect((await mirror.index(TEST_PROVIDER)).json()).toEqual({ versions: { [TEST_VERSION]: {} } })
    await assertDigestListed(mirror, archive)
    assertArchiveServed(await requestTestArchive(mirror), archive)
    expect((await mirror.request('/readyz')).status).toBe(200)
  }
  for (const jump of [-YEAR_MS, 2 * YEAR_MS, -3 * YEAR_MS, HOUR_MS]) {
    now += jump
    await assertServes()
    await mirror.restart()
    await assertServes()
  }
  await origin.stop()
  now -= YEAR_MS
  await assertServes()
  await origin.start()
  expect(origin.count('archive')).toBe(0)
})

test('new versions and providers still appear after the clock is set back', async () => {
  let now = Date.now()
  const provider = 'acme/news'
  await origin.publish({ provider, version: '1.0.0' })
  await using mirror = await startMirror({ origin, now: () => now })
  expect((await mirror.index(provider)).json()).toEqual({ versions: { '1.0.0': {} } })
  await origin.publish({ provider, version: '1.1.0' })
  now -= YEAR_MS
  expect((await mirror.index(provider)).json()).toEqual({ versions: { '1.0.0': {}, '1.1.0': {} } })
  expect((await mirror.index('acme/nothing')).status).toBe(404)
  await origin.publish({ provider: 'acme/nothing', version: '1.0.0' })
  now -= HOUR_MS
  expect((await mirror.index('acme/nothing')).status).toBe(200)
})
