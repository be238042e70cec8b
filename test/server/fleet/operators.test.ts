import { hostname } from 'node:os'
import { describe, expect, test } from 'vitest'
import { askAdmin } from '../../fixtures/admin-client.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { askModule, fetchModule, moduleCalls } from '../../fixtures/module-client.ts'
import { useEngine } from './fleet.suite.ts'
import {
  cachedAt,
  cacheWidget,
  download,
  jobEnd,
  operate,
  outcomeOf,
  publishWidget,
  statedDigest,
  versions,
} from './fleet-client.ts'
import { LINUX, NET, publishNet, WIDGET } from './fleet-fixture.ts'
import { startStuckJob } from './jobs.suite.ts'

const openFleet = useEngine('memory')
const PACKAGE = `${WIDGET} 1.0.0 ${LINUX}`

describe('admin operations at a replica that has nothing cached', () => {
  test('refresh replaces a changed provider and module at all replicas, but only with accept', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidget(fleet, holder, '1.0.0')
    publishNet(fleet.origin, '1.0.0')
    await fetchModule(holder, NET, '1.0.0')
    const digest = await publishWidget(fleet.origin, '1.0.0')
    publishNet(fleet.origin, '1.0.0', '# new\n')
    for (const name of [WIDGET, NET]) {
      const body = { address: `${HOST}/${name}`, version: '1.0.0' }
      expect((await askAdmin(empty, '/refresh', { method: 'POST', body })).status).toBe(409)
      expect(await operate(empty, 'POST /refresh', { ...body, accept: true })).toMatchObject({ outcome: 'replaced' })
    }
    await expect.poll(() => statedDigest(holder, '1.0.0')).toBe(digest)
    expect(await download(holder, '1.0.0')).toBe(digest)
    await expect.poll(() => fetchModule(holder, NET, '1.0.0')).toEqual({ 'main.tf': '# new\n' })
  })

  test('a refresh at one replica makes a new version appear at the other replicas', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidget(fleet, holder, '1.0.0')
    await publishWidget(fleet.origin, '2.0.0')
    await operate(empty, 'POST /refresh', { address: `${HOST}/${WIDGET}` })
    await expect.poll(async () => Object.keys((await holder.index(WIDGET)).json().versions)).toContain('2.0.0')
  })

  test('purge removes archives at all replicas, and only forget allows different content afterward', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    const first = await cacheWidget(fleet, holder, '1.0.0')
    publishNet(fleet.origin, '1.0.0')
    const purge = async (query = '') => [
      ...(await operate(empty, `DELETE /packages/${HOST}/${WIDGET}${query}`)).removed,
      ...(await operate(empty, `DELETE /modules/${HOST}/${NET}${query}`)).removed,
    ]
    for (const _ of ['cached', 'fetched again']) {
      expect([await download(holder, '1.0.0'), await fetchModule(holder, NET, '1.0.0')]).toEqual([
        first,
        { 'main.tf': '# 1.0.0\n' },
      ])
      await expect.poll(() => fleet.objects('leases/')).toEqual([])
      expect(await purge()).toEqual([`${HOST}/${PACKAGE}`, `${HOST}/${NET} 1.0.0`])
      await expect.poll(() => cachedAt(holder)).toEqual([])
      expect(await fleet.objects('blobs/')).toEqual([])
    }
    const second = await publishWidget(fleet.origin, '1.0.0')
    publishNet(fleet.origin, '1.0.0', '# new\n')
    expect(await download(empty, '1.0.0')).toBe('502 CHECKSUM_MISMATCH')
    expect(outcomeOf(await askModule(empty, NET, '1.0.0'))).toBe('502 RELEASE_CHANGED')
    await purge('?forget=true')
    expect([await download(holder, '1.0.0'), await fetchModule(holder, NET, '1.0.0')]).toEqual([
      second,
      { 'main.tf': '# new\n' },
    ])
  })

  test('purge keeps an archive in the bucket that another item shares', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start()
    for (const version of versions(2)) publishNet(fleet.origin, version, '# same\n')
    for (const version of versions(2)) await fetchModule(replica, NET, version)
    await operate(await fleet.start(), `DELETE /modules/${HOST}/${NET}/1.0.0`)
    expect(await fleet.objects('blobs/')).toHaveLength(1)
  })

  test('a replica that missed a purge catches up, even if the change feed is lost', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidget(fleet, holder, '1.0.0')
    await operate(empty, 'PUT /pins/base', { items: [`${HOST}/${NET}`] })
    await expect.poll(() => operate(holder, 'GET /pins/base')).toBeDefined()
    holder.link.fault = () => 'reset'
    await operate(empty, `DELETE /packages/${HOST}/${WIDGET}/1.0.0/${LINUX}`)
    await fleet.bucket.delete('changes.json')
    holder.link.fault = undefined
    await expect.poll(() => cachedAt(holder)).toEqual([])
  })

  test("pins protect items at all replicas, and every action is in the bucket's audit log", async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidget(fleet, holder, '1.0.0')
    await operate(empty, 'PUT /pins/base', { items: [`${HOST}/${WIDGET}`] })
    const late = await fleet.start()
    expect(await operate(late, `DELETE /packages/${HOST}/${WIDGET}?forget=true`)).toMatchObject({
      removed: [],
      pinned: [`${HOST}/${PACKAGE}`],
    })
    await expect.poll(async () => (await operate(holder, 'GET /packages')).items).toMatchObject([{ pins: ['base'] }])
    await operate(late, 'DELETE /pins/base')
    await expect.poll(async () => (await operate(holder, 'GET /packages')).items).toMatchObject([{ pins: [] }])
    await expect.poll(() => fleet.objects('audit/')).toHaveLength(3)
    const [line = ''] = await fleet.objects('audit/')
    expect(JSON.parse(await fleet.read(line)).signed.content).toMatchObject({ replica: hostname(), result: 'done' })
  })

  test('listings and statistics name the replica that they describe', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start()
    for (const path of ['packages', 'modules', 'stats'])
      expect(await operate(replica, `GET /${path}`)).toMatchObject({ replica: hostname() })
  })
})

describe('jobs in a fleet', () => {
  test("a replica can list and cancel another replica's job", async () => {
    await using fleet = await openFleet()
    const [owner, other] = [
      await fleet.start({ shared: { takeoverAfter: '2s' } }),
      await fleet.start({ shared: { takeoverAfter: '1h' } }),
    ]
    const id = await startStuckJob(fleet, owner)
    // The progress in the bucket can lag behind the journal until the owner renews the job.
    await expect
      .poll(async () => (await operate(other, 'GET /jobs')).items)
      .toMatchObject([{ id, state: 'running', progress: { done: 2, total: 6 } }])
    expect(await operate(other, `DELETE /jobs/${id}`)).toMatchObject({ state: 'cancelled' })
    expect((await operate(other, 'PUT /pins/warmed', { jobs: [id] })).items).toHaveLength(2)
    expect((await askAdmin(other, '/jobs/unknown')).status).toBe(404)
  })

  test('a stopping replica hands over its jobs and leases immediately', async () => {
    await using fleet = await openFleet()
    const [owner, successor] = [await fleet.start(), await fleet.start({ shared: { takeoverAfter: '1h' } })]
    const id = await startStuckJob(fleet, owner)
    await owner.restart()
    expect(await jobEnd(successor, id)).toMatchObject({ state: 'done', outcomes: { done: 6 } })
    expect(owner.logText).not.toContain('taking over a download')
  })

  test('a paused replica cannot continue a job that another replica has taken over', async () => {
    await using fleet = await openFleet()
    const owner = await fleet.spawn()
    const id = await startStuckJob(fleet, owner)
    owner.child.kill('SIGSTOP')
    const ended = await jobEnd(await fleet.start({ shared: { takeoverAfter: '500ms' } }), id)
    owner.child.kill('SIGCONT')
    await expect.poll(() => owner.logText).toContain(`another replica has taken over job ${id}`)
    expect(await operate(owner, `GET /jobs/${id}`)).toEqual(ended)
    expect([ended.outcomes.done, fleet.origin.count('archive')]).toEqual([6, 4])
  })

  test('a replica that takes over a large warm job fetches the dependencies of already fetched modules', async () => {
    await using fleet = await openFleet()
    const owner = await fleet.start()
    const calling = (version: string) => moduleCalls({ net: { source: `${HOST}/${NET}`, version } })
    publishNet(fleet.origin, '1.0.0', calling('2.0.0'))
    publishNet(fleet.origin, '2.0.0')
    const stuck = fleet.origin.fault({ when: ({ url }) => url.endsWith('net-2.0.0.zip'), times: 1 }, { hang: true })
    const { id } = await operate(owner, 'POST /warm', {
      configuration: { 'main.tf': `# ${'x'.repeat(20_000)}\n${calling('1.0.0')}` },
    })
    await expect.poll(() => stuck.hitCount).toBe(1)
    await owner[Symbol.asyncDispose]()
    expect(await fleet.objects('journals/')).toHaveLength(1)
    expect(await jobEnd(await fleet.start(), id)).toMatchObject({ state: 'done', outcomes: { done: 2, failed: 0 } })
  })
})

test("a cleanup at an empty replica purges fleet-wide, except items pinned by another replica's warm", async () => {
  await using fleet = await openFleet()
  const [holder, empty] = [await fleet.start(), await fleet.start({ config: { mode: 'sealed' } })]
  for (const version of ['1.0.0', '2.0.0']) await cacheWidget(fleet, holder, version)
  publishNet(fleet.origin, '1.0.0')
  await fetchModule(holder, NET, '1.0.0')
  await expect.poll(() => fleet.objects('leases/')).toEqual([])
  const { pin } = await operate(holder, 'POST /warm?pin=needed', { providers: [{ source: `${HOST}/${WIDGET}@1.0.0` }] })
  expect(pin.items).toEqual([`${HOST}/${PACKAGE}`])
  expect((await operate(empty, 'POST /purge', { unusedFor: '1h' })).removed).toEqual([])
  const plan = await operate(empty, 'POST /purge', { dryRun: true })
  expect(plan.removed).toEqual([`${HOST}/${NET} 1.0.0`, `${HOST}/${WIDGET} 2.0.0 ${LINUX}`])
  expect(await operate(empty, 'POST /purge', {})).toMatchObject({ removed: plan.removed, bytes: plan.bytes })
  await expect.poll(() => cachedAt(holder)).toHaveLength(1)
  expect(await fleet.objects('blobs/')).toHaveLength(1)
  expect(await download(empty, '1.0.0')).toBe(await statedDigest(holder, '1.0.0'))
})

test('an export uses a pin set that another replica has just changed', async () => {
  await using fleet = await openFleet()
  const first = await fleet.start()
  for (const version of ['1.0.0', '2.0.0']) await cacheWidget(fleet, first, version)
  await expect.poll(() => fleet.objects('leases/')).toEqual([])
  await operate(first, 'PUT /pins/weekly', { items: [`${HOST}/${PACKAGE}`] })
  const second = await fleet.start({ shared: { syncEvery: '1h' } })
  const exported = async () => (await askAdmin(second, '/export?pins=weekly')).headers['terramirror-items']
  await expect.poll(exported).toBe('1')
  await operate(first, 'PUT /pins/weekly', { items: [`${HOST}/${WIDGET}`] })
  expect(await exported()).toBe('2')
})
