import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { blobObjectName } from '../../../src/server/store/bucket/bucket-blobs.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  fetchDeclaredDigest,
  listLocallyCachedItems,
  NEVER_SETTLES,
  publishWidgetProvider,
  waitForFinishedJob,
} from './fleet-client.ts'
import { WIDGET_PROVIDER } from './fleet-fixture.ts'

const openFleet = useFleetS3Server('memory')
const PURGE = `/packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}`
const PINNED = { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] }

test("a version list includes versions cached by another replica, even if the origin's list lacks them", async () => {
  await using fleet = await openFleet()
  const [a, b] = [await fleet.start(), await fleet.start()]
  const listed = async () => Object.keys((await b.index(WIDGET_PROVIDER)).json().versions)
  await cacheWidgetInBucket(fleet, a, '1.0.0')
  expect(await listed()).toEqual(['1.0.0'])
  await cacheWidgetInBucket(fleet, a, '2.0.0')
  await expect.poll(listed).toEqual(['1.0.0', '2.0.0'])
  fleet.origin.withdraw(WIDGET_PROVIDER, '1.0.0')
  await expectAdminSuccess(b, 'POST /refresh', { address: `${REGISTRY_HOST}/${WIDGET_PROVIDER}` })
  await expect.poll(listed).toEqual(['1.0.0', '2.0.0'])
})

test("metadata keeps a republished version's frozen digest, even if the first bucket read fails", async () => {
  await using fleet = await openFleet()
  const digest = await cacheWidgetInBucket(fleet, await fleet.start(), '1.0.0')
  await publishWidgetProvider(fleet.origin, '1.0.0')
  const replica = await fleet.start()
  let failures = 2
  replica.link.fault = (request) => (request.startsWith('GET releases') && failures-- > 0 ? 503 : undefined)
  expect(await fetchDeclaredDigest(replica, '1.0.0')).toBe(digest)
})

test('verify replaces a truncated archive in the bucket, and fails if its replica stops', async () => {
  await using fleet = await openFleet()
  const owner = await fleet.start()
  const blob = blobObjectName(await cacheWidgetInBucket(fleet, owner, '1.0.0'))
  await fleet.overwrite(blob, 'short')
  await waitForFinishedJob(owner, (await expectAdminSuccess(owner, 'POST /verify', { repair: true })).id)
  expect(await fleet.read(blob)).toMatch(/^PK/)
  owner.link.fault = (request) => (request.startsWith('HEAD blobs') ? NEVER_SETTLES : undefined)
  const { id } = await expectAdminSuccess(owner, 'POST /verify', { repair: true })
  await owner[Symbol.asyncDispose]()
  expect(await waitForFinishedJob(await fleet.start(), id)).toMatchObject({
    state: 'failed',
    reason: expect.stringContaining('run verify'),
  })
})

test('a damaged pin set blocks a purge, and a replica with a copy restores the set and keeps its items', async () => {
  await using fleet = await openFleet()
  const holder = await fleet.start({ shared: { syncEvery: '1h' } })
  await cacheWidgetInBucket(fleet, holder, '1.0.0')
  await expectAdminSuccess(holder, 'PUT /pins/base', { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] })
  await fleet.overwrite('pins/base.json', '{}')
  const fresh = await fleet.start()
  expect((await requestAdmin(fresh, PURGE, { method: 'DELETE' })).json.code).toBe('BUCKET_RECORD_INVALID')
  await fleet.bucket.delete('pins/base.json')
  await expectAdminSuccess(fresh, `DELETE ${PURGE}?forget=true`)
  expect((await expectAdminSuccess(holder, `DELETE ${PURGE}`)).pinned).toHaveLength(1)
  await expect.poll(async () => (await expectAdminSuccess(fresh, 'GET /pins')).items).toMatchObject([{ name: 'base' }])
})

test('a replica restores its damaged copy of a pin set from the bucket', async () => {
  await using fleet = await openFleet()
  const replica = await fleet.start()
  await expectAdminSuccess(replica, 'PUT /pins/base', { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] })
  await expectAdminSuccess(replica, 'GET /pins')
  await writeFile(join(replica.dataDir, 'state/records/pins/base.json'), '{')
  await replica.restart()
  const restored = { items: [expect.objectContaining({ name: 'base' })], next: null }
  await expect.poll(() => expectAdminSuccess(replica, 'GET /pins')).toEqual(restored)
})

test('a pin set of which no replica has an intact copy can be deleted', async () => {
  await using fleet = await openFleet()
  const replica = await fleet.start()
  await cacheWidgetInBucket(fleet, replica, '1.0.0')
  await fleet.overwrite('pins/base.json', '{}')
  await expectAdminSuccess(replica, 'DELETE /pins/base')
  expect((await expectAdminSuccess(replica, `DELETE ${PURGE}`)).removed).toHaveLength(1)
})

test.each(['replaced', 'deleted', 'removed from the bucket'])(
  'an invalid pin set that only the bucket has is reported until it is %s',
  async (remedy) => {
    await using fleet = await openFleet()
    const other = await fleet.start()
    await expectAdminSuccess(other, 'PUT /pins/intact', PINNED)
    await fleet.overwrite('pins/base.json', '{}')
    const replica = await fleet.start()
    const listDamaged = async () => (await expectAdminSuccess(replica, 'GET /pins')).damaged
    expect(await listDamaged()).toEqual(['base'])
    expect(await replica.metrics()).toContain('\nterramirror_damaged_pin_sets 1\n')
    expect((await requestAdmin(replica, '/pins/base')).json.error).toContain('is damaged')
    if (remedy === 'replaced') await expectAdminSuccess(other, 'PUT /pins/base', PINNED)
    else if (remedy === 'deleted') await expectAdminSuccess(other, 'DELETE /pins/base')
    else {
      await fleet.bucket.delete('pins/base.json')
      await cacheWidgetInBucket(fleet, replica, '1.0.0')
      await requestAdmin(replica, PURGE, { method: 'DELETE' })
    }
    await expect.poll(listDamaged).toBeUndefined()
  },
)

test('a replica that cannot read the pin sets shows its copies, and calls no other set missing', async () => {
  await using fleet = await openFleet()
  const [holder, empty] = [await fleet.start(), await fleet.start()]
  const outage = (request: string) => (request.includes('format') ? undefined : 503)
  empty.link.fault = outage
  await empty.restart()
  await expectAdminSuccess(holder, 'PUT /pins/base', PINNED)
  holder.link.fault = outage
  await holder.restart()
  const unknown = [requestAdmin(empty, '/pins'), requestAdmin(empty, '/pins/base'), requestAdmin(holder, '/pins/new')]
  for (const { json } of await Promise.all(unknown)) expect(json.code).toBe('BUCKET_UNAVAILABLE')
  expect((await expectAdminSuccess(holder, 'GET /pins')).items).toMatchObject([{ name: 'base' }])
  await expectAdminSuccess(holder, 'GET /pins/base')
  empty.link.fault = () => undefined
  await expect.poll(async () => (await requestAdmin(empty, '/pins')).json.items).toMatchObject([{ name: 'base' }])
})

test('a running replica fills an emptied bucket again', async () => {
  await using fleet = await openFleet()
  const replica = await fleet.start()
  await cacheWidgetInBucket(fleet, replica, '1.0.0')
  // Usage is reported at any moment, and is not restored.
  const listObjects = async () => (await fleet.objects()).filter((name) => !name.startsWith('usage/'))
  const names = await listObjects()
  for (const name of [...names.filter((each) => each !== 'changes.json'), 'changes.json'])
    await fleet.bucket.delete(name)
  await expect.poll(listObjects).toEqual(names)
})

test('a failed upload to the bucket is retried when the version is used after a restart', async () => {
  await using fleet = await openFleet()
  const replica = await fleet.start({ fault: (request) => (request.startsWith('PUT blobs') ? 403 : undefined) })
  const digest = await publishWidgetProvider(fleet.origin, '1.0.0')
  await downloadWidgetProvider(replica, '1.0.0')
  await replica.restart()
  replica.link.fault = undefined
  await fetchDeclaredDigest(replica, '1.0.0')
  await expect.poll(() => fleet.objects('blobs/')).toEqual([blobObjectName(digest)])
})

test('a purge reaches the other replicas even if announcing its completion fails', async () => {
  await using fleet = await openFleet()
  const [holder, other] = [await fleet.start(), await fleet.start()]
  await cacheWidgetInBucket(fleet, holder, '1.0.0')
  let announcements = 0
  other.link.fault = (request) => (request === 'PUT changes.json' && ++announcements > 1 ? 503 : undefined)
  await expectAdminSuccess(other, `DELETE ${PURGE}`)
  await expect.poll(() => listLocallyCachedItems(holder)).toEqual([])
  other.link.fault = undefined
  await expect.poll(() => fleet.read('changes.json')).toContain('"end"')
})

test('an idle replica only polls the change feed, even after jobs and pin changes', async () => {
  await using fleet = await openFleet()
  const replica = await fleet.start({ shared: { syncEvery: '200ms' } })
  await expectAdminSuccess(replica, 'PUT /pins/base', { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] })
  await waitForFinishedJob(replica, (await expectAdminSuccess(replica, 'POST /verify', {})).id)
  await expect.poll(() => replica.link.requests.slice(-6)).toEqual(Array(6).fill('HEAD changes.json'))
})
