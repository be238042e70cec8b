import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { ForegroundOriginFetchCounter } from '../../../../src/server/mirror/client-fetch-tracker.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'

const PLATFORM = 'linux_amd64'
const DAY = 24 * 3_600_000

let testbed: GitTestbed
let mirror: TestMirror

/** Returns the addresses. */
function publishProviders(prefix: string, length: number): Promise<string[]> {
  return Array.fromAsync({ length }, async (_, index) => {
    const provider = `acme/${prefix}${index}`
    await testbed.origin.publish({ provider, version: '1.0.0', platforms: [PLATFORM] })
    return `${REGISTRY_HOST}/${provider}`
  })
}

async function startWarm(providers: readonly string[]): Promise<string> {
  return (await requestAdmin(mirror, '/warm', { method: 'POST', body: { providers, platforms: [PLATFORM] } })).json.id
}

describe.runIf(findGitHttpBackend())('a busy mirror', () => {
  beforeEach(async () => {
    testbed = await GitTestbed.open()
    mirror = await testbed.start({ verify: { every: 'off' } })
  })
  afterEach(async () => {
    await testbed.origin.stop()
    for (const each of [mirror, testbed]) await each[Symbol.asyncDispose]()
  })

  test("ends a warm, a repeated warm and a verification while a client's download drips", async () => {
    const providers = await publishProviders('item', 9)
    await testbed.origin.publish({ provider: 'acme/slow', version: '1.0.0', archiveBytes: 1_000_000 })
    const drip = testbed.origin.fault({ kind: 'archive', provider: 'acme/slow' }, { trickle: 1_000 })
    const onDownloadEnd = vi.fn()
    mirror.archive('acme/slow', '1.0.0', PLATFORM).then(onDownloadEnd, onDownloadEnd)
    await expect.poll(() => drip.hitCount).toBe(1)
    const warm = ['warm', ...providers, '--platform', PLATFORM]
    for (const [args, result] of [
      [warm, '9 fetched'],
      [warm, '9 already cached'],
      [['verify'], 'intact'],
    ] as const)
      expect(await runAdminCommand(mirror, ...args)).toMatchObject({ code: 0, stdout: expect.stringContaining(result) })
    expect(onDownloadEnd).not.toHaveBeenCalled()
  })

  test('counts no check of metadata as a download that jobs yield to', async () => {
    await testbed.publish('net')
    const location = `git::https://${REGISTRY_HOST}/git/acme/net.git?ref=v1.0.0`
    testbed.origin.publishModule({ module: 'acme/net/aws', version: '1.0.0', location })
    const [cached = '', uncached = ''] = await publishProviders('item', 2)
    const count = vi.spyOn(ForegroundOriginFetchCounter.prototype, 'count')
    onTestFinished(() => count.mockRestore())
    const install = async () => {
      await mirror.index(cached)
      await mirror.version(cached, '1.0.0')
      await mirror.archive(cached, '1.0.0', PLATFORM)
      await fetchModuleFiles(mirror, 'acme/net/aws', '1.0.0')
    }
    await install()
    testbed.expire(DAY)
    const lookups = testbed.origin.count('module-download')
    await install()
    await mirror.request(`/v1/providers/${uncached}/1.0.0/download/linux/amd64`)
    await expect.poll(() => testbed.origin.count('module-download')).toBeGreaterThan(lookups)
    expect(count.mock.calls).toEqual([[1], [-1], [1], [-1]])
  })

  test('ends a warm beside five jobs whose downloads hang, and queues it beside six', async () => {
    const stalled = await publishProviders('stalled', 6)
    const when = ({ provider = '' }) => provider.includes('stalled')
    const stall = testbed.origin.fault({ kind: 'archive', when }, { hang: true })
    const getJob = async (id: string) => (await requestAdmin(mirror, `/jobs/${id}`)).json
    const providers = await publishProviders('item', 5)
    const waiting = await Array.fromAsync(stalled.slice(1), (provider) => startWarm([provider]))
    await expect.poll(() => stall.hitCount).toBe(5)
    const first = await startWarm(providers)
    await expect.poll(() => getJob(first)).toMatchObject({ succeeded: true })
    await startWarm(stalled.slice(0, 1))
    const second = await startWarm(providers)
    await expect.poll(() => stall.hitCount).toBe(6)
    expect(await getJob(second)).toMatchObject({ state: 'queued' })
    await requestAdmin(mirror, `/jobs/${waiting[0]}`, { method: 'DELETE' })
    await expect.poll(() => getJob(second)).toMatchObject({ succeeded: true })
  })
})
