import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { TestMirror, TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, moduleDownloadPath, requestModuleVersions } from '../../fixtures/module-client.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { cacheWidgetInBucket, downloadWidgetProvider, pauseBucketRequests, releaseObjectName } from './fleet-client.ts'
import {
  LINUX_PLATFORM,
  NET_MODULE,
  publishNetModule,
  type TestFleet,
  type TestReplica,
  WIDGET_PROVIDER,
} from './fleet-fixture.ts'

const openFleet = useFleetS3Server('memory')
const DARWIN = 'darwin_arm64'
const REGISTRY = `/v1/providers/${REGISTRY_HOST}/${WIDGET_PROVIDER}`
const BOTH = ['1.0.0', '2.0.0']
const SEALED = { mode: 'sealed' }

async function addVersion(fleet: TestFleet, holder: TestMirror, version: string): Promise<void> {
  await cacheWidgetInBucket(fleet, holder, version, { platforms: [LINUX_PLATFORM, DARWIN] })
  publishNetModule(fleet.origin, version)
  await fetchModuleFiles(holder, NET_MODULE, version)
}

/** A fleet with two versions of the widget and of the module. */
async function openFilledFleet(): Promise<TestFleet> {
  const fleet = await openFleet()
  const holder = await fleet.start()
  for (const version of BOTH) await addVersion(fleet, holder, version)
  await holder.archive(WIDGET_PROVIDER, '1.0.0', DARWIN)
  await expect.poll(() => fleet.read(releaseObjectName('1.0.0'))).not.toContain('"fetched"')
  return fleet
}

async function cacheFirstVersion(replica: TestMirror): Promise<void> {
  await downloadWidgetProvider(replica, '1.0.0')
  await fetchModuleFiles(replica, NET_MODULE, '1.0.0')
}

/** The versions in the lists of all three protocols; for a failure, its status. */
async function lists(replica: TestMirror): Promise<unknown[]> {
  const responses = [
    replica.index(WIDGET_PROVIDER),
    replica.request(`${REGISTRY}/versions`),
    requestModuleVersions(replica, NET_MODULE),
  ]
  return (await Promise.all(responses)).map((response: TestMirrorResponse) =>
    response.status === 200 ? [...new Set(response.body.toString().match(/\d\.0\.0/g))] : response.status,
  )
}

async function platforms(replica: TestMirror): Promise<string[]> {
  return Object.keys((await replica.version(WIDGET_PROVIDER, '1.0.0')).json().archives).sort()
}

/** Delays bucket reads for longer than the timeout of an optional read. */
async function whileSlow<T>(replica: TestReplica, work: () => Promise<T>): Promise<T> {
  const pause = pauseBucketRequests(replica, /^(LIST|GET) (releases|modules)/)
  const result = work()
  await pause.arrived
  await sleep(1_500)
  pause.release()
  return await result
}

describe('a slow or failing bucket', () => {
  test.for([
    { mode: 'sealed', config: SEALED },
    { mode: 'online, with an origin that has withdrawn everything', config: {} },
  ])('version lists stay complete with a slow bucket, at a replica that is $mode', async ({ config }) => {
    await using fleet = await openFleet()
    const [holder, replica] = [await fleet.start(), await fleet.start({ config })]
    await addVersion(fleet, holder, '1.0.0')
    await cacheFirstVersion(replica)
    await addVersion(fleet, holder, '2.0.0')
    fleet.origin.fault({}, { status: 404 })
    await replica.restart()
    expect(await whileSlow(replica, () => lists(replica))).toEqual([BOTH, BOTH, BOTH])
  })

  test("a sealed replica lists the fleet's versions and platforms while the bucket is slow or down", async () => {
    await using fleet = await openFilledFleet()
    const replica = await fleet.start({ config: SEALED, shared: { outageTimeout: '100ms' } })
    await cacheFirstVersion(replica)
    await replica.restart()
    expect(await whileSlow(replica, () => platforms(replica))).toEqual([DARWIN, LINUX_PLATFORM])

    // No client has requested a list so far.
    replica.link.fault = () => 503
    await replica.restart()
    expect([...(await lists(replica)), await platforms(replica)]).toEqual([BOTH, BOTH, BOTH, [DARWIN, LINUX_PLATFORM]])
    expect((await replica.index(WIDGET_PROVIDER)).headers['terramirror-cache']).toBe('stale')
    const statuses = [
      await replica.archive(WIDGET_PROVIDER, '1.0.0', LINUX_PLATFORM),
      await replica.archive(WIDGET_PROVIDER, '1.0.0', DARWIN),
      await replica.version(WIDGET_PROVIDER, '2.0.0'),
      await replica.request(moduleDownloadPath(NET_MODULE, '2.0.0')),
    ].map(({ status }) => status)
    expect(statuses).toEqual([200, 503, 503, 503])
  })

  test.for([
    { mode: 'sealed', config: SEALED },
    { mode: 'online, with an origin that has withdrawn everything', config: {} },
  ])('a bucket outage causes 503 instead of 404 at a new replica that is $mode', async ({ config }) => {
    await using fleet = await openFilledFleet()
    const replica = await fleet.start({ config, shared: { outageTimeout: '100ms' }, fault: () => 503 })
    fleet.origin.fault({}, { status: 404 })
    const others = [
      await replica.version(WIDGET_PROVIDER, '1.0.0'),
      await replica.request(`${REGISTRY}/1.0.0/download/linux/amd64`),
      await replica.request(moduleDownloadPath(NET_MODULE, '1.0.0')),
    ]
    expect([...(await lists(replica)), ...others.map(({ status }) => status)]).toEqual(Array(6).fill(503))
    replica.link.fault = undefined
    expect(await lists(replica)).toEqual([BOTH, BOTH, BOTH])
  })
})
