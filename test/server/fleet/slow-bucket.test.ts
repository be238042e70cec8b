import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { Answer, TestMirror } from '../../fixtures/mirror-fixture.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { askModuleVersions, fetchModule, moduleDownloadPath } from '../../fixtures/module-client.ts'
import { useEngine } from './fleet.suite.ts'
import { cacheWidget, download, hold, releaseObject } from './fleet-client.ts'
import { LINUX, NET, publishNet, type Replica, type TestFleet, WIDGET } from './fleet-fixture.ts'

const openFleet = useEngine('memory')
const DARWIN = 'darwin_arm64'
const REGISTRY = `/v1/providers/${HOST}/${WIDGET}`
const BOTH = ['1.0.0', '2.0.0']
const SEALED = { mode: 'sealed' }

async function addVersion(fleet: TestFleet, holder: TestMirror, version: string): Promise<void> {
  await cacheWidget(fleet, holder, version, { platforms: [LINUX, DARWIN] })
  publishNet(fleet.origin, version)
  await fetchModule(holder, NET, version)
}

/** A fleet with two versions of the widget and of the module. */
async function openFilledFleet(): Promise<TestFleet> {
  const fleet = await openFleet()
  const holder = await fleet.start()
  for (const version of BOTH) await addVersion(fleet, holder, version)
  await holder.archive(WIDGET, '1.0.0', DARWIN)
  await expect.poll(() => fleet.read(releaseObject('1.0.0'))).not.toContain('"fetched"')
  return fleet
}

async function cacheFirstVersion(replica: TestMirror): Promise<void> {
  await download(replica, '1.0.0')
  await fetchModule(replica, NET, '1.0.0')
}

/** The versions in the lists of all three protocols; for a failure, its status. */
async function lists(replica: TestMirror): Promise<unknown[]> {
  const responses = [replica.index(WIDGET), replica.request(`${REGISTRY}/versions`), askModuleVersions(replica, NET)]
  return (await Promise.all(responses)).map((response: Answer) =>
    response.status === 200 ? [...new Set(response.body.toString().match(/\d\.0\.0/g))] : response.status,
  )
}

async function platforms(replica: TestMirror): Promise<string[]> {
  return Object.keys((await replica.version(WIDGET, '1.0.0')).json().archives).sort()
}

/** Delays bucket reads for longer than the timeout of an optional read. */
async function whileSlow<T>(replica: Replica, work: () => Promise<T>): Promise<T> {
  const pause = hold(replica, /^(LIST|GET) (releases|modules)/)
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
    expect(await whileSlow(replica, () => platforms(replica))).toEqual([DARWIN, LINUX])

    // No client has requested a list so far.
    replica.link.fault = () => 503
    await replica.restart()
    expect([...(await lists(replica)), await platforms(replica)]).toEqual([BOTH, BOTH, BOTH, [DARWIN, LINUX]])
    expect((await replica.index(WIDGET)).headers['terramirror-cache']).toBe('stale')
    const statuses = [
      await replica.archive(WIDGET, '1.0.0', LINUX),
      await replica.archive(WIDGET, '1.0.0', DARWIN),
      await replica.version(WIDGET, '2.0.0'),
      await replica.request(moduleDownloadPath(NET, '2.0.0')),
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
      await replica.version(WIDGET, '1.0.0'),
      await replica.request(`${REGISTRY}/1.0.0/download/linux/amd64`),
      await replica.request(moduleDownloadPath(NET, '1.0.0')),
    ]
    expect([...(await lists(replica)), ...others.map(({ status }) => status)]).toEqual(Array(6).fill(503))
    replica.link.fault = undefined
    expect(await lists(replica)).toEqual([BOTH, BOTH, BOTH])
  })
})
