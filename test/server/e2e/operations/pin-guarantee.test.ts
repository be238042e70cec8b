import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { sampleClients } from '../../../clients.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { getMirrorIpUrl, readInstalledModuleDirs, recommendedCliConfig } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import type { TestOrigin } from '../../../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, createWorkspace, terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { takeTurns } from '../../../repetitions.ts'
import type { TestFleet } from '../../fleet/fleet-fixture.ts'
import { openFleetWithClock } from '../../fleet/fleet-with-clock.ts'
import { LARGE_ITEM_KINDS, type LargeItem, publishLargeItem, SMALL_CACHE, warmAndPin } from '../../fleet/large-items.ts'

const HOUR_MS = 3_600_000
/** Its eviction shows that the bucket would not keep the other items without their pins. */
const UNPINNED = `${REGISTRY_HOST}/acme/unpinned`
const WITH_TLS = { listen: { port: 0 } }
/** Smaller than each item, so that only its pin keeps it. */
const TINY_CACHE = { archives: { maxSize: '200kB' } }
/** A cleanup first waits two intervals for the other replicas. */
const TINY_BUCKET = { maxSize: '1B', syncEvery: '50ms' }
const OUTAGES = {
  'are down': (origin: TestOrigin) => origin.stop(),
  hang: (origin: TestOrigin) => origin.fault({}, { hang: true }),
}
const PLACES = [
  'a sidecar of a new replica',
  'a new replica that is smaller than the pins',
  'a single mirror that is full',
] as const

const clients = sampleClients()
const cases = Object.keys(OUTAGES).flatMap((outage) =>
  PLACES.flatMap((place) => LARGE_ITEM_KINDS.map((kind) => ({ outage, place, kind }))),
)
// With two clients, each place and kind gets one client in the first outage, and the other client in the second.
const rows = cases.flatMap((each) =>
  clients
    .filter((client) => takeTurns(cases, client, clients).includes(each))
    .map((client) => ({ ...each, ...client })),
)

/** Runs the cleanup of a bucket that has room for no item. */
async function cleanUpBucket(testbed: GitTestbed, fleet: TestFleet): Promise<void> {
  await using cleaner = await fleet.start({ ...testbed.options(), shared: TINY_BUCKET })
  expect(await runAdminCommand(cleaner, 'verify')).toMatchObject({ code: 0 })
}

/** Only the first listing of a replica is sure to be current. */
async function listBucketPackages(replica: TestMirror): Promise<string> {
  const { status, text } = await requestAdmin(replica, '/packages?scope=fleet')
  expect(status, text).toBe(200)
  return text
}

/** Pins one item of each kind at a single mirror and in a fleet. No client has used the mirrors that this returns. */
async function pinEverywhere(opened: AsyncDisposableStack) {
  const testbed = opened.use(await GitTestbed.open())
  const { fleet, advance } = opened.use(await openFleetWithClock())
  const items = new Map<string, LargeItem>()
  for (const kind of LARGE_ITEM_KINDS) items.set(kind, await publishLargeItem(testbed, kind, kind))

  const directory = testbed.newPath()
  const replica = await fleet.start(testbed.options())
  {
    await using roomy = await startMirror({ ...testbed.options(), directory })
    for (const mirror of [roomy, replica]) await warmAndPin(mirror, 'infra', [...items.values()])
    await roomy.stop()
  }
  await testbed.origin.publish({ provider: UNPINNED, version: '1.0.0', platforms: [CURRENT_PLATFORM] })
  expect(await runAdminCommand(replica, 'warm', UNPINNED, '--platform', CURRENT_PLATFORM)).toMatchObject({ code: 0 })
  // The cleanup of a bucket spares what was used in the last minutes.
  await advance(HOUR_MS, replica)
  expect(await listBucketPackages(replica)).toContain(UNPINNED)
  await cleanUpBucket(testbed, fleet)

  const parent = await fleet.start(testbed.options(WITH_TLS))
  expect(await listBucketPackages(parent)).not.toContain(UNPINNED)
  const sidecar = {
    origin: { hosts: [], address: '', caPem: parent.caPem },
    config: {
      parent: { url: parent.url, caFile: './origin-ca.pem' },
      origins: { [REGISTRY_HOST]: {} },
      git: { [REGISTRY_HOST]: { include: ['git/acme/*'] } },
    },
  }
  const mirrors: Record<(typeof PLACES)[number], TestMirror> = {
    'a single mirror that is full': opened.use(await startMirror({ ...testbed.options(TINY_CACHE), directory })),
    'a new replica that is smaller than the pins': await fleet.start(testbed.options({ ...WITH_TLS, ...SMALL_CACHE })),
    'a sidecar of a new replica': opened.use(await startMirror(sidecar)),
  }
  testbed.expire(HOUR_MS)
  return { testbed, items, mirrors }
}

describe.runIf(terraformAvailable() && findGitHttpBackend()).each(Object.entries(OUTAGES))(
  'after warm --strict --pin, while the origins %s',
  (outage, begin) => {
    const opened = new AsyncDisposableStack()
    let pinned: Awaited<ReturnType<typeof pinEverywhere>>

    beforeAll(async () => {
      pinned = await pinEverywhere(opened)
      await begin(pinned.testbed.origin)
    })
    afterAll(() => opened.disposeAsync())

    // The deadlines cannot be shortened, so five rows at a time wait for them together, the longest waits first.
    test.concurrent.for(rows.filter((row) => row.outage === outage))(
      'the $kind installs from $place, with $name',
      async ({ kind, place, program }, { expect }) => {
        const mirror = pinned.mirrors[place]
        await using workspace = await createWorkspace({
          program,
          providers: {},
          cliConfig: recommendedCliConfig(getMirrorIpUrl(mirror)),
          caPem: mirror.caPem,
          env: await gitClientEnv(mirror, pinned.testbed.directory.path),
        })
        await writeFile(join(workspace.dir, 'main.tf'), pinned.items.get(kind)?.usage ?? '')

        const { code, output } = await workspace.run(['init'])
        expect(code, output).toBe(0)
        if (kind === 'provider') {
          expect(await workspace.installed()).toEqual([`${REGISTRY_HOST}/acme/provider/1.0.0/${CURRENT_PLATFORM}`])
        } else {
          const { [kind]: installed = '' } = await readInstalledModuleDirs(workspace)
          expect(await readFile(join(installed, 'main.tf'), 'utf8')).toBe(`# ${kind}\n`)
        }
      },
    )
  },
)
