import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { sha256 } from '../../../fixtures/cached-archive.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { RecordedRequest } from '../../../fixtures/origin/origin-request.ts'
import type { TestProviderRelease } from '../../../fixtures/origin/release.ts'
import { fetchServedDigests, getOriginDigests } from '../../../fixtures/release-digests.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const MINUTE = 60_000

let origin: TestOrigin
let clock: TestClock

beforeEach(async () => {
  clock = new TestClock()
  origin = await startOrigin()
})
afterEach(() => origin[Symbol.asyncDispose]())

describe('a version that the origin re-releases', () => {
  test('a cached version keeps its bytes after a re-release, which is counted and logged with both digests', async () => {
    const first = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, now: clock.now })
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(first))
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)

    const second = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    clock.advance(24 * 60 * MINUTE)
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(first))
    await expect.poll(() => mirror.metrics()).toMatch(/^terramirror_release_changes_total 1$/m)
    const warnings = mirror.logLines.filter(({ err }) => JSON.stringify(err ?? '').includes('RELEASE_CHANGED'))
    const changes = first.packages.map(({ platform, filename, sha256: held }) => ({
      level: 'warn',
      err: expect.objectContaining({ filename, held, offered: second.package(platform).sha256 }),
    }))
    expect(changes.map((change) => expect.objectContaining(change))).toContainEqual(warnings[0])

    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(first))
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    expect(sha256(archive.body)).toBe(first.package('linux_amd64').sha256)
    // The original's other platforms are no longer available, and the re-release is not substituted for them.
    const other = await mirror.archive('acme/widget', '1.0.0', 'darwin_arm64')
    expect(other.status).toBe(502)
    expect(other.body.toString()).toContain(first.package('darwin_arm64').sha256)
    await mirror.restart()
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(first))
  })

  test.each([
    ['other bytes under the same SHA256SUMS', { wrongBytes: true }],
    ['no archive any more', { status: 404 }],
  ] as const)('a cached archive is still served after the origin has %s', async (_what, behavior) => {
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, now: clock.now })
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
    clock.advance(24 * 60 * MINUTE)
    origin.fault({ kind: 'archive' }, behavior)
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    expect(sha256(archive.body)).toBe(release.package('linux_amd64').sha256)
    expect((await mirror.archive('acme/widget', '1.0.0', 'darwin_arm64')).status).toBe(502)
  })

  test('a re-release is accepted as a whole if no client has installed the version', async () => {
    const first = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, now: clock.now })
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(first))
    const second = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    clock.advance(10 * MINUTE)
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(second))
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    expect(sha256(archive.body)).toBe(second.package('linux_amd64').sha256)
  })

  test('a re-release is detected at the archive download, even while the cached metadata is fresh', async () => {
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, now: clock.now })
    await fetchServedDigests(mirror)
    const second = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    expect(sha256(archive.body)).toBe(second.package('linux_amd64').sha256)
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(second))
  })
})

describe('an origin that mixes the files of an old and a new release', () => {
  /** Serves the old release for the requests that `choose` selects. Returns a function that clears the faults. */
  function alternate(old: TestProviderRelease, choose: (request: RecordedRequest) => boolean): () => void {
    const faults = old.packages.map(({ platform }) =>
      origin.fault({ kind: 'download', platform, when: choose }, { body: JSON.stringify(old.document(platform)) }),
    )
    faults.push(origin.fault({ kind: 'sums', when: choose }, { body: old.sums }))
    faults.push(origin.fault({ kind: 'signature', when: choose }, { body: old.signature ?? '' }))
    return () => {
      for (const fault of faults) fault.clear()
    }
  }

  async function publishTwice(): Promise<{ old: TestProviderRelease; current: TestProviderRelease }> {
    const old = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    return { old, current: await origin.publish({ provider: 'acme/widget', version: '1.0.0' }) }
  }

  const mixes: [string, (request: RecordedRequest) => boolean][] = [
    ['the old SHA256SUMS', ({ kind }) => kind === 'sums'],
    ['the old signature', ({ kind }) => kind === 'signature'],
    ['the old metadata of one platform', ({ platform }) => platform === 'linux_amd64'],
    ['the old metadata of all platforms', ({ kind }) => kind === 'download'],
    ['the old SHA256SUMS and signature', ({ kind }) => kind !== 'download'],
  ]
  test.each(mixes)('the mirror never serves mixed digests if a re-release still has %s', async (_what, choose) => {
    const { old, current } = await publishTwice()
    await using mirror = await startMirror({ origin, now: clock.now })
    const settle = alternate(old, choose)
    const mixed = await mirror.version('acme/widget', '1.0.0')
    if (mixed.status === 200) {
      const digests = Object.values(await fetchServedDigests(mirror))
      const known = [old, current].map((release) => Object.values(getOriginDigests(release)))
      expect(known.some((each) => digests.every((digest) => each.includes(digest)))).toBe(true)
    } else {
      expect([mixed.status, mixed.json().upstream_status]).toEqual([502, undefined])
    }
    settle()
    clock.advance(MINUTE)
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(current))
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    expect(sha256(archive.body)).toBe(current.package('linux_amd64').sha256)
  })

  test('responses stay consistent while the origin alternates between an old and a new release', async () => {
    const { old, current } = await publishTwice()
    let requests = 0
    const settle = alternate(old, () => requests++ % 2 === 0)
    await using mirror = await startMirror({ origin, now: clock.now })
    const known = [old, current].map((release) => Object.values(getOriginDigests(release)))
    for (let round = 0; round < 5; round++) {
      const response = await mirror.version('acme/widget', '1.0.0')
      expect([200, 502]).toContain(response.status)
      if (response.status === 502) continue
      const archives = Object.values<{ hashes: string[] }>(response.json().archives)
      const digests = archives.map(({ hashes }) => String(hashes[0]).slice(3))
      expect(known.some((each) => digests.every((digest) => each.includes(digest)))).toBe(true)
      const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_arm64')
      if (archive.status === 200) expect(digests).toContain(sha256(archive.body))
      clock.advance(MINUTE)
    }
    settle()
    clock.advance(MINUTE)
    const settled = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    if (settled.status === 200) {
      expect((await fetchServedDigests(mirror)).linux_amd64).toBe(sha256(settled.body))
    }
  })

  test('outdated checksums cause no error if a retry gets the current ones', async () => {
    const { old, current } = await publishTwice()
    await using mirror = await startMirror({ origin, now: clock.now })
    const once = origin.fault({ kind: 'sums', times: 1 }, { body: old.sums })
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(current))
    expect(once.hitCount).toBe(1)
    expect(origin.count('sums')).toBe(2)
  })
})
