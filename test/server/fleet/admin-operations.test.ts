import { hostname } from 'node:os'
import { describe, expect, test } from 'vitest'
import { FleetKeyring } from '../../../src/server/store/bucket/fleet-keys.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, formatModuleCalls, requestModuleDownload } from '../../fixtures/module-client.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  fetchDeclaredDigest,
  generatePatchVersions,
  getDigestOrError,
  listLocallyCachedItems,
  publishWidgetProvider,
  waitForFinishedJob,
} from './fleet-client.ts'
import {
  FLEET_SHARED_KEY,
  LINUX_PLATFORM,
  NET_MODULE,
  publishNetModule,
  type TestFleet,
  WIDGET_PROVIDER,
} from './fleet-fixture.ts'
import { openFleetWithClock } from './fleet-with-clock.ts'
import { startStalledWarmJob } from './jobs.suite.ts'

const openFleet = useFleetS3Server('memory')
const PASSWORD = 'made-up-password'
const LARGE_JOB_ITEMS = 60
const PACKAGE = `${WIDGET_PROVIDER} 1.0.0 ${LINUX_PLATFORM}`

describe('admin operations at a replica that has nothing cached', () => {
  test('refresh replaces a changed provider and module at all replicas, but only with accept', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidgetInBucket(fleet, holder, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0')
    await fetchModuleFiles(holder, NET_MODULE, '1.0.0')
    const digest = await publishWidgetProvider(fleet.origin, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0', '# new\n')
    for (const name of [WIDGET_PROVIDER, NET_MODULE]) {
      const body = { address: `${REGISTRY_HOST}/${name}`, version: '1.0.0' }
      expect((await requestAdmin(empty, '/refresh', { method: 'POST', body })).status).toBe(409)
      expect(await expectAdminSuccess(empty, 'POST /refresh', { ...body, accept: true })).toMatchObject({
        outcome: 'replaced',
      })
    }
    expect((await fleet.objects('')).join()).toContain(digest)
    fleet.origin.fault({ kind: 'archive' }, { status: 503 })
    await expect.poll(() => fetchDeclaredDigest(holder, '1.0.0')).toBe(digest)
    expect(await downloadWidgetProvider(holder, '1.0.0')).toBe(digest)
    await expect.poll(() => fetchModuleFiles(holder, NET_MODULE, '1.0.0')).toEqual({ 'main.tf': '# new\n' })
  })

  test('a refresh at one replica makes a new version appear at the other replicas', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidgetInBucket(fleet, holder, '1.0.0')
    await publishWidgetProvider(fleet.origin, '2.0.0')
    await expectAdminSuccess(empty, 'POST /refresh', { address: `${REGISTRY_HOST}/${WIDGET_PROVIDER}` })
    await expect.poll(async () => Object.keys((await holder.index(WIDGET_PROVIDER)).json().versions)).toContain('2.0.0')
  })

  test('purge removes archives at all replicas, and only forget allows different content afterward', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    const first = await cacheWidgetInBucket(fleet, holder, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0')
    const purge = async (query = '') => [
      ...(await expectAdminSuccess(empty, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}${query}`)).removed,
      ...(await expectAdminSuccess(empty, `DELETE /modules/${REGISTRY_HOST}/${NET_MODULE}${query}`)).removed,
    ]
    for (const _ of ['cached', 'fetched again']) {
      expect([
        await downloadWidgetProvider(holder, '1.0.0'),
        await fetchModuleFiles(holder, NET_MODULE, '1.0.0'),
      ]).toEqual([first, { 'main.tf': '# 1.0.0\n' }])
      await expect.poll(() => fleet.objects('leases/')).toEqual([])
      expect(await purge()).toEqual([`${REGISTRY_HOST}/${PACKAGE}`, `${REGISTRY_HOST}/${NET_MODULE} 1.0.0`])
      await expect.poll(() => listLocallyCachedItems(holder)).toEqual([])
      expect(await fleet.objects('blobs/')).toEqual([])
    }
    const second = await publishWidgetProvider(fleet.origin, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0', '# new\n')
    expect(await downloadWidgetProvider(empty, '1.0.0')).toBe('502 CHECKSUM_MISMATCH')
    expect(getDigestOrError(await requestModuleDownload(empty, NET_MODULE, '1.0.0'))).toBe('502 RELEASE_CHANGED')
    await purge('?forget=true')
    expect([
      await downloadWidgetProvider(holder, '1.0.0'),
      await fetchModuleFiles(holder, NET_MODULE, '1.0.0'),
    ]).toEqual([second, { 'main.tf': '# new\n' }])
  })

  test('purge keeps an archive in the bucket that another item shares', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start()
    for (const version of generatePatchVersions(2)) publishNetModule(fleet.origin, version, '# same\n')
    for (const version of generatePatchVersions(2)) await fetchModuleFiles(replica, NET_MODULE, version)
    await expectAdminSuccess(await fleet.start(), `DELETE /modules/${REGISTRY_HOST}/${NET_MODULE}/1.0.0`)
    expect(await fleet.objects('blobs/')).toHaveLength(1)
  })

  test('a replica that missed a purge catches up, even if the change feed is lost', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidgetInBucket(fleet, holder, '1.0.0')
    await expectAdminSuccess(empty, 'PUT /pins/base', { items: [`${REGISTRY_HOST}/${NET_MODULE}`] })
    await expect.poll(() => expectAdminSuccess(holder, 'GET /pins/base')).toBeDefined()
    holder.link.fault = () => 'reset'
    await expectAdminSuccess(empty, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}/1.0.0/${LINUX_PLATFORM}`)
    await fleet.bucket.delete('changes.json')
    holder.link.fault = undefined
    await expect.poll(() => listLocallyCachedItems(holder)).toEqual([])
  })

  test("pins protect items at all replicas, and every action is in the bucket's audit log", async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidgetInBucket(fleet, holder, '1.0.0')
    await expectAdminSuccess(empty, 'PUT /pins/base', { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] })
    const late = await fleet.start()
    expect(
      await expectAdminSuccess(late, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}?forget=true`),
    ).toMatchObject({
      removed: [],
      pinned: [`${REGISTRY_HOST}/${PACKAGE}`],
    })
    await expect
      .poll(async () => (await expectAdminSuccess(holder, 'GET /packages')).items)
      .toMatchObject([{ pins: ['base'] }])
    await expectAdminSuccess(late, 'DELETE /pins/base')
    await expect
      .poll(async () => (await expectAdminSuccess(holder, 'GET /packages')).items)
      .toMatchObject([{ pins: [] }])
    await expect.poll(() => fleet.objects('audit/')).toHaveLength(3)
    const [line = ''] = await fleet.objects('audit/')
    expect(JSON.parse(await fleet.read(line)).signed.content).toMatchObject({ replica: hostname(), result: 'done' })
  })

  test('listings and statistics name the replica that they describe', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start()
    for (const path of ['packages', 'modules', 'stats'])
      expect(await expectAdminSuccess(replica, `GET /${path}`)).toMatchObject({ replica: hostname() })
  })
})

describe('jobs in a fleet', () => {
  test("a replica can list and cancel another replica's job", async () => {
    await using fleet = await openFleet()
    const [owner, other] = [
      await fleet.start({ shared: { takeoverAfter: '2s' } }),
      await fleet.start({ shared: { takeoverAfter: '1h' } }),
    ]
    const id = await startStalledWarmJob(fleet, owner)
    // The progress in the bucket can lag behind the journal until the owner renews the job.
    await expect
      .poll(async () => (await expectAdminSuccess(other, 'GET /jobs')).items)
      .toMatchObject([{ id, state: 'running', progress: { done: 2, total: 6 } }])
    expect(await expectAdminSuccess(other, `DELETE /jobs/${id}`)).toMatchObject({ state: 'cancelled' })
    expect((await expectAdminSuccess(other, 'PUT /pins/warmed', { jobs: [id] })).items).toHaveLength(2)
    expect((await requestAdmin(other, '/jobs/unknown')).status).toBe(404)
  })

  test('canceling a job while the bucket fails is an error that leaves the job running', async () => {
    await using fleet = await openFleet()
    const owner = await fleet.start({ shared: { takeoverAfter: '1h' } })
    const id = await startStalledWarmJob(fleet, owner)
    owner.link.fault = () => 403
    expect((await requestAdmin(owner, `/jobs/${id}`, { method: 'DELETE' })).json.code).toMatch(/^BUCKET_/)
    owner.link.fault = undefined
    expect(await expectAdminSuccess(owner, `GET /jobs/${id}`)).toMatchObject({ state: 'running' })
    expect(await expectAdminSuccess(owner, `DELETE /jobs/${id}`)).toMatchObject({ state: 'cancelled' })
  })

  test('a stopping replica hands over its jobs and leases immediately', async () => {
    await using fleet = await openFleet()
    const [owner, successor] = [await fleet.start(), await fleet.start({ shared: { takeoverAfter: '1h' } })]
    const id = await startStalledWarmJob(fleet, owner)
    await owner.restart()
    expect(await waitForFinishedJob(successor, id)).toMatchObject({ state: 'done', outcomes: { done: 6 } })
    expect(owner.logText).not.toContain('taking over a download')
  })

  test('a paused replica cannot continue a job that another replica has taken over', async () => {
    await using fleet = await openFleet()
    const owner = await fleet.spawn()
    const id = await startStalledWarmJob(fleet, owner)
    owner.child.kill('SIGSTOP')
    const ended = await waitForFinishedJob(await fleet.start({ shared: { takeoverAfter: '500ms' } }), id)
    owner.child.kill('SIGCONT')
    await expect.poll(() => owner.logText).toContain(`another replica has taken over job ${id}`)
    expect(await expectAdminSuccess(owner, `GET /jobs/${id}`)).toEqual(ended)
    expect([ended.outcomes.done, fleet.origin.count('archive')]).toEqual([6, 4])
  })

  test('a replica that takes over a large warm job fetches the dependencies of already fetched modules', async () => {
    await using fleet = await openFleet()
    const owner = await fleet.start()
    const calling = (version: string) =>
      formatModuleCalls({ net: { source: `${REGISTRY_HOST}/${NET_MODULE}`, version } })
    publishNetModule(fleet.origin, '1.0.0', calling('2.0.0'))
    publishNetModule(fleet.origin, '2.0.0')
    const stuck = fleet.origin.fault({ when: ({ url }) => url.endsWith('net-2.0.0.zip'), times: 1 }, { hang: true })
    const { id } = await expectAdminSuccess(owner, 'POST /warm', {
      configuration: { 'main.tf': `# ${'x'.repeat(20_000)}\n${calling('1.0.0')}` },
    })
    await expect.poll(() => stuck.hitCount).toBe(1)
    await owner[Symbol.asyncDispose]()
    expect(await fleet.objects('journals/')).toHaveLength(1)
    expect(await waitForFinishedJob(await fleet.start(), id)).toMatchObject({
      state: 'done',
      outcomes: { done: 2, failed: 0 },
    })
    expect(await fleet.objects('journals/')).toEqual([])
  })

  /** Runs a job whose request and items are each too large for the job's record. Returns its ID. */
  async function runLargeJob(replica: TestMirror): Promise<string> {
    const names = Array.from({ length: LARGE_JOB_ITEMS }, (_, index) => `${'m'.repeat(50)}${index}`)
    const calls = names.map((name) => [name, { source: `${REGISTRY_HOST}/acme/${name}/aws`, version: '1.0.0' }])
    const configuration = {
      'main.tf': `# ${PASSWORD} ${'x'.repeat(20_000)}\n${formatModuleCalls(Object.fromEntries(calls))}`,
    }
    const { id } = await expectAdminSuccess(replica, 'POST /warm', { configuration })
    await waitForFinishedJob(replica, id)
    return id
  }

  const NEW_KEY = 'the-next-key-of-the-fleet-in-these-tests-0123456789'

  async function isInBucket(fleet: TestFleet, text: string): Promise<boolean> {
    const texts = await Promise.all((await fleet.objects()).map((name) => fleet.read(name)))
    return texts.some((each) => each.includes(text))
  }

  const hasRequest = (fleet: TestFleet) => isInBucket(fleet, '"encrypted":')

  /** Stops a replica during a warm that needs a posted variable, and returns the ID of the job. */
  async function abandonJob(fleet: TestFleet, files: Record<string, string> = {}): Promise<string> {
    const owner = await fleet.start()
    publishNetModule(fleet.origin, '1.0.0')
    await expectAdminSuccess(owner, 'PUT /pins/infra', { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] })
    const stuck = fleet.origin.fault({ when: ({ url }) => url.endsWith('net-1.0.0.zip'), times: 1 }, { hang: true })
    const { id } = await expectAdminSuccess(owner, 'POST /warm?wait=false', {
      configuration: {
        'main.tf': `module "net" {\n  source = "${REGISTRY_HOST}/${NET_MODULE}"\n  version = var.release\n} # ${PASSWORD}\n`,
        'terraform.tfvars': `release = "1.0.0"\npassword = "${PASSWORD}"\n`,
        ...files,
      },
      pin: 'infra',
    })
    await expect.poll(() => stuck.hitCount, { timeout: 60_000 }).toBe(1)
    await owner[Symbol.asyncDispose]()
    return id
  }

  test('posted code is encrypted in the bucket, and another replica finishes the job, also while the key is rotated', async () => {
    await using fleet = await openFleet()
    const id = await abandonJob(fleet)
    expect([await hasRequest(fleet), await isInBucket(fleet, PASSWORD)]).toEqual([true, false])
    const successor = await fleet.start({ shared: { key: [NEW_KEY, FLEET_SHARED_KEY] } })
    expect(await waitForFinishedJob(successor, id)).toMatchObject({ succeeded: true, outcomes: { done: 1 } })
  })

  test('a job that outlasts the rotation of its key fails, and its pin set becomes incomplete', async () => {
    await using fleet = await openFleet()
    const id = await abandonJob(fleet)
    // As `verify` does, but without a replica that would take over the job.
    const keys = new FleetKeyring([NEW_KEY, FLEET_SHARED_KEY])
    for (const name of await fleet.objects()) {
      const payload = keys.verify(name, await fleet.read(name))
      if (payload !== undefined) await fleet.overwrite(name, keys.sign(name, payload))
    }
    const successor = await fleet.start({ shared: { key: NEW_KEY } })
    expect((await waitForFinishedJob(successor, id)).reason).toContain('run the job again')
    expect(await expectAdminSuccess(successor, 'GET /pins/infra')).toMatchObject({
      items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`],
      incomplete: `job ${id} did not finish`,
    })
  })

  test('another replica finishes a job whose request has the largest size', { timeout: 120_000 }, async () => {
    await using fleet = await openFleet()
    const files = Array.from({ length: 32 }, (_, n) => [`data/${n}.txt`, 'x'.repeat(999_000)])
    const id = await abandonJob(fleet, Object.fromEntries(files))
    expect(await waitForFinishedJob(await fleet.start(), id)).toMatchObject({ succeeded: true })
  })

  test('a replica that stops right after a job leaves no request in the bucket', async () => {
    await using fleet = await openFleet()
    const owner = await fleet.start({ shared: { syncEvery: '1h' } })
    await runLargeJob(owner)
    await owner[Symbol.asyncDispose]()
    expect(await hasRequest(fleet)).toBe(false)
  })

  test("a request that its replica could not delete is deleted by another, which keeps the job's items", async () => {
    await using fleet = await openFleet()
    const owner = await fleet.start({ fault: (request) => (request.startsWith('DELETE journals/') ? 403 : undefined) })
    const id = await runLargeJob(owner)
    await owner[Symbol.asyncDispose]()
    expect(await hasRequest(fleet)).toBe(true)
    const other = await fleet.start()
    await expect.poll(() => hasRequest(fleet)).toBe(false)
    await expect.poll(() => fleet.objects('journals/')).toHaveLength(1)
    expect((await expectAdminSuccess(other, `GET /jobs/${id}?limit=500`)).items).toHaveLength(LARGE_JOB_ITEMS)
  })

  test("the request of a job that was never created is deleted after an hour, but not a running job's", async () => {
    await using testbed = await openFleetWithClock()
    const { fleet } = testbed
    const replica = await fleet.start()
    const warmLargeRoot = (version: string) => {
      const call = formatModuleCalls({ net: { source: `${REGISTRY_HOST}/${NET_MODULE}`, version } })
      return expectAdminSuccess(replica, 'POST /warm', {
        configuration: { 'main.tf': `# ${'x'.repeat(20_000)}\n${call}` },
      })
    }
    for (const version of ['1.0.0', '2.0.0']) publishNetModule(fleet.origin, version)
    await waitForFinishedJob(replica, (await warmLargeRoot('1.0.0')).id)
    fleet.origin.fault({ when: ({ url }) => url.endsWith('net-2.0.0.zip') }, { hang: true })
    const running = await warmLargeRoot('2.0.0')
    await fleet.overwrite('journals/old/chunk.json', PASSWORD)
    await testbed.advance(3_700_000, replica)
    await fleet.overwrite('journals/recent/chunk.json', PASSWORD)
    await expect
      .poll(() => fleet.objects('journals/'))
      .toEqual([expect.stringContaining(running.id), 'journals/recent/chunk.json'])
  })
})

test('a sealed replica does not explain an item that only the bucket has as unavailable', async () => {
  await using fleet = await openFleet()
  const [holder, empty] = [await fleet.start(), await fleet.start({ config: { mode: 'sealed' } })]
  await cacheWidgetInBucket(fleet, holder, '1.0.0')
  for (const item of [WIDGET_PROVIDER, `${WIDGET_PROVIDER}@1.0.0`, `${NET_MODULE}@1.0.0`]) {
    const { stdout } = await runAdminCommand(empty, 'explain', `${REGISTRY_HOST}/${item}`)
    expect(stdout).toContain(item.startsWith(NET_MODULE) ? 'clients get it if the bucket has it' : 'is served')
    expect(stdout).not.toMatch(/is not available|cannot install/)
  }
})

test("a cleanup at an empty replica purges fleet-wide, except items pinned by another replica's warm", async () => {
  await using fleet = await openFleet()
  const [holder, empty] = [await fleet.start(), await fleet.start({ config: { mode: 'sealed' } })]
  for (const version of ['1.0.0', '2.0.0']) await cacheWidgetInBucket(fleet, holder, version)
  publishNetModule(fleet.origin, '1.0.0')
  await fetchModuleFiles(holder, NET_MODULE, '1.0.0')
  await expect.poll(() => fleet.objects('leases/')).toEqual([])
  const { pin } = await expectAdminSuccess(holder, 'POST /warm?pin=needed', {
    providers: [{ source: `${REGISTRY_HOST}/${WIDGET_PROVIDER}@1.0.0` }],
  })
  expect(pin.items).toEqual([`${REGISTRY_HOST}/${PACKAGE}`])
  expect((await expectAdminSuccess(empty, 'POST /purge', { unusedFor: '1h' })).removed).toEqual([])
  const plan = await expectAdminSuccess(empty, 'POST /purge', { dryRun: true })
  expect(plan.removed).toEqual([
    `${REGISTRY_HOST}/${NET_MODULE} 1.0.0`,
    `${REGISTRY_HOST}/${WIDGET_PROVIDER} 2.0.0 ${LINUX_PLATFORM}`,
  ])
  expect(await expectAdminSuccess(empty, 'POST /purge', {})).toMatchObject({ removed: plan.removed, bytes: plan.bytes })
  await expect.poll(() => listLocallyCachedItems(holder)).toHaveLength(1)
  expect(await fleet.objects('blobs/')).toHaveLength(1)
  expect(await downloadWidgetProvider(empty, '1.0.0')).toBe(await fetchDeclaredDigest(holder, '1.0.0'))
})

test('an export uses a pin set that another replica has just changed', async () => {
  await using fleet = await openFleet()
  const first = await fleet.start()
  for (const version of ['1.0.0', '2.0.0']) await cacheWidgetInBucket(fleet, first, version)
  await expect.poll(() => fleet.objects('leases/')).toEqual([])
  await expectAdminSuccess(first, 'PUT /pins/weekly', { items: [`${REGISTRY_HOST}/${PACKAGE}`] })
  const second = await fleet.start({ shared: { syncEvery: '1h' } })
  const exported = async () => (await requestAdmin(second, '/export?pins=weekly')).headers['terramirror-items']
  await expect.poll(exported).toBe('1')
  await expectAdminSuccess(first, 'PUT /pins/weekly', { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] })
  expect(await exported()).toBe('2')
})
