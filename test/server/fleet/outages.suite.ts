import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { blobObjectName } from '../../../src/server/store/bucket/bucket-blobs.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, moduleDownloadPath } from '../../fixtures/module-client.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  fetchDeclaredDigest,
  NEVER_SETTLES,
  publishWidgetProvider,
  releaseObjectName,
  waitForFinishedJob,
} from './fleet-client.ts'
import { NET_MODULE, publishNetModule, type TestFleet, WIDGET_PROVIDER } from './fleet-fixture.ts'

/** What clients get when the bucket fails. */
export function describeBucketOutages(openFleet: () => Promise<TestFleet>): void {
  describe('bucket failures', () => {
    test('while the bucket hangs, cached items and metadata are served, and uncached archives wait', async () => {
      await using fleet = await openFleet()
      const replica = await fleet.start()
      const cold = await publishWidgetProvider(fleet.origin, '2.0.0')
      const cached = await cacheWidgetInBucket(fleet, replica, '1.0.0')
      publishNetModule(fleet.origin, '1.0.0')
      const back = Promise.withResolvers<undefined>()
      replica.link.fault = () => back.promise
      replica.link.requests.length = 0
      expect([await downloadWidgetProvider(replica, '1.0.0'), await fetchDeclaredDigest(replica, '1.0.0')]).toEqual([
        cached,
        cached,
      ])
      expect(replica.link.requests.filter((request) => /releases|blobs/.test(request))).toEqual([])
      // A metadata request that waited for the bucket would miss its deadline and return 504.
      expect(await fetchDeclaredDigest(replica, '2.0.0')).toBe(cold)
      expect([(await replica.index(WIDGET_PROVIDER)).status, (await replica.request('/readyz')).status]).toEqual([
        200, 200,
      ])
      expect((await replica.request(moduleDownloadPath(NET_MODULE, '1.0.0'))).status).toBe(204)
      const waiting = Promise.all([
        downloadWidgetProvider(replica, '2.0.0'),
        fetchModuleFiles(replica, NET_MODULE, '1.0.0'),
      ])
      expect(await Promise.race([waiting, sleep(300, 'waits')])).toBe('waits')
      back.resolve(undefined)
      expect(await waiting).toEqual([cold, { 'main.tf': '# 1.0.0\n' }])
    })

    test.each([
      { fault: 'reset', outageTimeout: '300ms', code: 'BUCKET_UNAVAILABLE' },
      { fault: 503, outageTimeout: '300ms', code: 'BUCKET_UNAVAILABLE' },
      { fault: 403, outageTimeout: '1h', code: 'BUCKET_REFUSED' },
    ] as const)(
      'a replica that gets $fault from the bucket fails only uncached archives, with $code',
      async ({ fault, outageTimeout, code }) => {
        await using fleet = await openFleet()
        const [replica, other] = [await fleet.start({ shared: { outageTimeout } }), await fleet.start()]
        const cold = await publishWidgetProvider(fleet.origin, '2.0.0')
        const cached = await cacheWidgetInBucket(fleet, replica, '1.0.0')
        replica.link.fault = () => fault
        expect([await downloadWidgetProvider(replica, '1.0.0'), await fetchDeclaredDigest(replica, '2.0.0')]).toEqual([
          cached,
          cold,
        ])
        expect([await downloadWidgetProvider(replica, '2.0.0'), await downloadWidgetProvider(other, '2.0.0')]).toEqual([
          `503 ${code}`,
          cold,
        ])
        await expect.poll(() => fleet.objects('leases/')).toEqual([])
        replica.link.fault = undefined
        expect(await downloadWidgetProvider(replica, '2.0.0')).toBe(cold)
      },
    )

    test.each([
      { what: 'every request', silent: /./ },
      { what: 'archives only', silent: /blobs/ },
    ])(
      'if the bucket hangs for $what, an uncached archive fails after one attempt, and a restart works',
      async ({ silent }) => {
        await using fleet = await openFleet()
        const replica = await fleet.start({ shared: { outageTimeout: '2s' } })
        await publishWidgetProvider(fleet.origin, '2.0.0')
        const cached = await cacheWidgetInBucket(fleet, replica, '1.0.0')
        replica.link.fault = (request) => (silent.test(request) ? NEVER_SETTLES : undefined)
        replica.link.requests.length = 0
        expect(await downloadWidgetProvider(replica, '2.0.0')).toBe('503 BUCKET_UNAVAILABLE')
        expect(
          replica.link.requests.filter((request) => silent.test(request) && /blobs|2\.0/.test(request)),
        ).toHaveLength(1)
        await replica.restart()
        expect(await downloadWidgetProvider(replica, '1.0.0')).toBe(cached)
      },
    )

    test('an archive comes from the bucket despite slow reads, truncated bodies and a hanging LIST', async () => {
      await using fleet = await openFleet()
      const digest = await cacheWidgetInBucket(fleet, await fleet.start(), '1.0.0', { archiveBytes: 300_000 })
      const replica = await fleet.start()
      let [delays, tears] = [1, 2]
      replica.link.fault = async (request) => {
        if (request.startsWith('LIST')) return await NEVER_SETTLES
        if (request.startsWith('GET releases') && delays-- > 0) await sleep(1_300)
        return request.startsWith('GET blobs') && tears-- > 0 ? 'torn' : undefined
      }
      expect([await fetchDeclaredDigest(replica, '1.0.0'), await downloadWidgetProvider(replica, '1.0.0')]).toEqual([
        digest,
        digest,
      ])
      expect([(await replica.index(WIDGET_PROVIDER)).status, tears, fleet.origin.count('archive')]).toEqual([
        200, -1, 1,
      ])
    })

    test('a replica recognizes its own lease and record when the responses to its writes are lost', async () => {
      await using fleet = await openFleet()
      const replica = await fleet.start({ shared: { takeoverAfter: '1h' } })
      const seen = new Set<string>()
      replica.link.fault = (request) =>
        /^PUT (?!usage)/.test(request) && !seen.has(request) && seen.add(request) ? 'unanswered' : undefined
      await cacheWidgetInBucket(fleet, replica, '1.0.0')
      expect([seen.size, fleet.origin.count('archive')]).toEqual([4, 1])
    })

    test('a corrupted archive in the bucket reaches no client, and is replaced', async () => {
      await using fleet = await openFleet()
      const digest = await cacheWidgetInBucket(fleet, await fleet.start(), '1.0.0')
      await fleet.overwrite(blobObjectName(digest), 'wrong')
      const replica = await fleet.start({ config: { archives: { delivery: 'progressive' } } })
      expect(await downloadWidgetProvider(replica, '1.0.0')).toBe(digest)
      expect(await replica.metrics()).toContain('terramirror_bucket_rejections_total{kind="blob"} 1')
      await expect.poll(() => fleet.read(blobObjectName(digest))).toMatch(/^PK/)
    })

    test('an archive deleted from the bucket is fetched again, and must match the frozen digest', async () => {
      await using fleet = await openFleet()
      await fleet.bucket.delete(blobObjectName(await cacheWidgetInBucket(fleet, await fleet.start(), '1.0.0')))
      await publishWidgetProvider(fleet.origin, '1.0.0')
      expect(await downloadWidgetProvider(await fleet.start(), '1.0.0')).toBe('502 CHECKSUM_MISMATCH')
    })

    test('verify refills an emptied bucket, and a replica keeps a conflicting copy until refresh --accept', async () => {
      await using fleet = await openFleet()
      const old = await fleet.start()
      const [kept, before] = [
        await cacheWidgetInBucket(fleet, old, '1.0.0'),
        await cacheWidgetInBucket(fleet, old, '2.0.0'),
      ]
      old.link.fault = () => 'reset'
      await fleet.emptyBucket()
      const after = await cacheWidgetInBucket(fleet, await fleet.start(), '2.0.0')
      old.link.fault = undefined
      await waitForFinishedJob(old, (await expectAdminSuccess(old, 'POST /verify', { repair: true })).id)
      expect(await fleet.objects()).toEqual(expect.arrayContaining([blobObjectName(kept), releaseObjectName('1.0.0')]))
      expect(await downloadWidgetProvider(old, '2.0.0')).toBe(before)
      expect(old.logText).toContain(`was ${before}, and is now ${after}`)
      await expectAdminSuccess(await fleet.start(), 'POST /refresh', {
        address: `${REGISTRY_HOST}/${WIDGET_PROVIDER}`,
        version: '2.0.0',
        accept: true,
      })
      await expect.poll(() => downloadWidgetProvider(old, '2.0.0')).toBe(after)
    })
  })
}
