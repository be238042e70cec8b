import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { sha256, waitForH1Record } from '../../../fixtures/cached-archive.ts'
import { spawnMirror, startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { fetchServedDigests, getOriginDigests } from '../../../fixtures/release-digests.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const HOST = 'registry.example.test'
const NAME = `${HOST}/acme/widget`

let origin: TestOrigin
let clock: TestClock
beforeEach(async () => {
  clock = new TestClock()
  origin = await startOrigin()
})
afterEach(() => origin[Symbol.asyncDispose]())

const config = { admin: { listen: { socket: './admin/admin.sock' } } }

describe('refresh, verify and purge', () => {
  test('refresh reports both digests of a re-released version, and replaces its files only with `accept`', async () => {
    const first = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, config, now: clock.now })
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
    const second = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const request = { address: NAME, version: '1.0.0' }

    const rejected = await requestAdmin(mirror, '/refresh', { method: 'POST', body: request })
    expect(rejected.status).toBe(409)
    expect(JSON.stringify(rejected.json)).toContain(first.package('linux_amd64').sha256)
    expect(JSON.stringify(rejected.json)).toContain(second.package('linux_amd64').sha256)
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(first))

    const explained = await requestAdmin(mirror, `/explain?address=${NAME}&version=1.0.0`)
    expect(explained.json.summary).toContain('its origin now offers different content')

    const replaced = await requestAdmin(mirror, '/refresh', { method: 'POST', body: { ...request, accept: true } })
    expect(replaced).toMatchObject({ status: 200, json: { outcome: 'replaced', version: '1.0.0' } })
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(second))
    for (const platform of ['linux_amd64', 'darwin_arm64']) {
      const archive = await mirror.archive('acme/widget', '1.0.0', platform)
      expect(sha256(archive.body)).toBe(second.package(platform).sha256)
    }
    await mirror.restart()
    expect(await fetchServedDigests(mirror)).toEqual(getOriginDigests(second))
  })

  test('a crash while a release is replaced leaves either the old or the new files, never a mix', {
    timeout: 60_000,
  }, async () => {
    const first = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await spawnMirror({ origin, config })
    for (const platform of ['linux_amd64', 'darwin_arm64']) await mirror.archive('acme/widget', '1.0.0', platform)
    const second = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const signed = origin.count('signature')
    const request = requestAdmin(mirror, '/refresh', {
      method: 'POST',
      body: { address: NAME, version: '1.0.0', accept: true },
    }).catch(() => undefined)
    await origin.until(() => origin.count('signature') > signed && origin.inFlight === 0)
    await mirror.kill()
    await request
    await mirror.start()
    const served = await fetchServedDigests(mirror)
    const current = [first, second].find((release) => isDeepStrictEqual(getOriginDigests(release), served))
    expect(current).toBeDefined()
    for (const platform of ['linux_amd64', 'darwin_arm64']) {
      const archive = await mirror.archive('acme/widget', '1.0.0', platform)
      expect([archive.status, sha256(archive.body)]).toEqual([200, served[platform]])
    }
    console.info(`killed with the ${current === first ? 'old' : 'new'} generation in service`)
  })

  test('verify fetches a damaged archive again, and a purged archive is fetched on the next request', async () => {
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, config })
    await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    const { sha256: digest, body } = release.package('linux_amd64')
    const path = join(mirror.dataDir, 'blobs', 'sha256', digest.slice(0, 2), digest)
    await waitForH1Record(mirror, digest)
    await rm(path)
    await writeFile(path, Buffer.alloc(body.size))
    const { json: job } = await requestAdmin(mirror, '/verify', { method: 'POST', body: {} })
    await expect.poll(async () => (await requestAdmin(mirror, `/jobs/${job.id}`)).json.state).toBe('done')
    const { items } = (await requestAdmin(mirror, `/jobs/${job.id}`)).json
    expect(items).toContainEqual(
      expect.objectContaining({
        item: `${NAME} 1.0.0 linux_amd64`,
        outcome: 'done',
        reason: expect.stringContaining('fetched again'),
      }),
    )
    expect(sha256(await readFile(path))).toBe(digest)

    const purged = await requestAdmin(mirror, `/packages/${NAME}/1.0.0`, { method: 'DELETE' })
    expect(purged.json).toMatchObject({ removed: [`${NAME} 1.0.0 linux_amd64`], bytes: body.size })
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).headers['terramirror-cache']).toBe('miss')
  })
})
