import { hostname } from 'node:os'
import { expect, test } from 'vitest'
import { askAdmin } from '../../fixtures/admin-client.ts'
import { fetchModule } from '../../fixtures/module-client.ts'
import { publishFiles } from '../../fixtures/origin/sample-modules.ts'
import { HOST, tokenEntry, tokenOf } from '../access/two-teams.ts'
import { signIn } from '../ui/console-client.ts'
import { visit } from '../ui/visit.ts'
import { useEngine } from './fleet.suite.ts'
import { cacheWidget } from './fleet-client.ts'
import { NET } from './fleet-fixture.ts'

const openFleet = useEngine('memory')

test("an empty replica's web pages show other replicas' items, READMEs, callers and traffic", async () => {
  await using fleet = await openFleet()
  const config = {
    page: { catalog: 'all' },
    admin: { listen: { port: 0 }, tokens: { oncall: tokenEntry('oncall', { role: 'write' }) } },
  }
  const [busy, idle] = [await fleet.start({ config }), await fleet.start({ config })]
  await cacheWidget(fleet, busy, '1.0.0')
  publishFiles(fleet.origin, NET, '1.0.0', { 'main.tf': '# net', 'README.md': 'From the bucket.' })
  await fetchModule(busy, NET, '1.0.0')
  const failed = await busy.index('acme/absent')
  await askAdmin(busy, '/usage')

  await expect
    .poll(async () => (await visit(idle, `/browse/modules/${HOST}/${NET}`)).text)
    .toContain('From the bucket.')
  await expect.poll(async () => (await visit(idle, '/browse/providers')).text).toContain('acme/widget')
  const { open } = await signIn(busy, tokenOf('oncall'))
  expect((await open('usage', idle)).text).toMatch(/acme\/widget 1\.0\.0 127\.0\.0\.1/)
  expect((await open(`search?q=${failed.headers['x-request-id']}`, idle)).text).toContain('acme/absent')
  expect((await open('caller?name=127.0.0.1', idle)).text).toMatch(/acme\/absent.*acme\/widget 1\.0\.0/)
  expect((await open('', idle)).text).toMatch(/Cached: 1 package, 1 module.*of requests served from the cache.*Bucket/)

  for (const address of ['acme/widget', NET]) await askAdmin(busy, '/refresh', { method: 'POST', body: { address } })
  const { next, coverage } = (await askAdmin(busy, '/audit?limit=1')).json
  expect(coverage.replica).toBe(hostname())
  expect((await askAdmin(idle, `/audit?cursor=${next}`)).json.error).toContain('another replica')
  expect((await open('audit', idle)).text).toContain(`covers only the replica ${hostname()}`)
})
