import { hostname } from 'node:os'
import { expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { createTokenConfig, getTestToken, SHARED_REGISTRY_HOST } from '../access/two-teams.ts'
import { signInToConsole } from '../ui/console-client.ts'
import { fetchHtmlPage } from '../ui/visit.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { cacheWidgetInBucket } from './fleet-client.ts'
import { NET_MODULE } from './fleet-fixture.ts'
import { startStalledWarmJob } from './jobs.suite.ts'

const openFleet = useFleetS3Server('memory')

test("an empty replica's web pages show other replicas' items, READMEs, callers and traffic", async () => {
  await using fleet = await openFleet()
  const config = {
    page: { catalog: 'all' },
    admin: { listen: { port: 0 }, tokens: { oncall: createTokenConfig('oncall', { role: 'write' }) } },
  }
  const [busy, idle] = [await fleet.start({ config }), await fleet.start({ config })]
  await cacheWidgetInBucket(fleet, busy, '1.0.0')
  publishModuleFiles(fleet.origin, NET_MODULE, '1.0.0', { 'main.tf': '# net', 'README.md': 'From the bucket.' })
  await fetchModuleFiles(busy, NET_MODULE, '1.0.0')
  const failed = await busy.index('acme/absent')
  await requestAdmin(busy, '/usage')

  await expect
    .poll(async () => (await fetchHtmlPage(idle, `/browse/modules/${SHARED_REGISTRY_HOST}/${NET_MODULE}`)).text)
    .toContain('From the bucket.')
  await expect.poll(async () => (await fetchHtmlPage(idle, '/browse/providers')).text).toContain('acme/widget')
  const { open } = await signInToConsole(busy, getTestToken('oncall'))
  expect((await open('usage', idle)).text).toMatch(/acme\/widget 1\.0\.0 127\.0\.0\.1/)
  expect((await open(`search?q=${failed.headers['x-request-id']}`, idle)).text).toContain('acme/absent')
  expect((await open('caller?name=127.0.0.1', idle)).text).toMatch(/acme\/absent.*acme\/widget 1\.0\.0/)
  expect((await open('', idle)).text).toMatch(/Cached: 1 package, 1 module.* 0% of provider downloads.*Bucket/)
  // The bucket is part of the cache.
  await idle.archive('acme/widget', '1.0.0', 'linux_amd64')
  expect((await open('', idle)).text).toContain('50% of provider downloads')

  for (const address of ['acme/widget', NET_MODULE])
    await requestAdmin(busy, '/refresh', { method: 'POST', body: { address } })
  const { next, coverage } = (await requestAdmin(busy, '/audit?limit=1')).json
  expect(coverage.replica).toBe(hostname())
  expect((await requestAdmin(idle, `/audit?cursor=${next}`)).json.error).toContain('another replica')
  expect((await open('audit', idle)).text).toContain(`covers only the replica ${hostname()}`)
})

test('the page of a job that runs at another replica accounts for the items that it cannot list', async () => {
  await using fleet = await openFleet()
  const [owner, other] = [await fleet.start(), await fleet.start()]
  const id = await startStalledWarmJob(fleet, owner)
  const readJobPage = async (replica: typeof owner) =>
    (await (await signInToConsole(replica, await readAdminToken(replica))).open(`job?id=${id}`)).text
  expect(await readJobPage(other)).toMatch(/All 6.*Another replica runs this job.*Still to come: 4 items/)
  expect(await readJobPage(owner)).not.toContain('Another replica')
})
