import { expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { RELEASE_SITE_PATHS, startReleaseSite } from '../../fixtures/release-site.ts'
import { useFleetS3Server } from './fleet.suite.ts'

const openFleet = useFleetS3Server('memory')

test('a sealed replica serves and purges a shared Terragrunt release, which exports omit if programs are off', async () => {
  await using fleet = await openFleet()
  await using site = await startReleaseSite()
  const { programs } = site
  const release = await site.publish('terragrunt', '1.0.6')
  const online = await fleet.start({ config: { programs } })
  const sealed = await fleet.start({ config: { programs, mode: 'sealed' } })
  expect((await online.request(release.archive)).status).toBe(200)
  await expect
    .poll(async () => (await sealed.request(RELEASE_SITE_PATHS.terragrunt)).body.toString())
    .toContain('"v1.0.6/"')
  for (const path of [release.sums, release.signature, release.archive])
    await expect.poll(async () => (await sealed.request(path)).body).toEqual(site.files.get(path))
  const { headers } = await requestAdmin(await fleet.start(), '/export?strict=false')
  expect(headers).toMatchObject({ 'terramirror-items': '0', 'terramirror-gaps': '0' })
  expect(decodeURIComponent(String(headers['terramirror-warning']))).toMatch(/terragrunt 1\.0\.6 \w+ is left out/)
  const purge = async (body: object) => (await requestAdmin(sealed, '/purge', { method: 'POST', body })).json.removed
  await requestAdmin(sealed, '/pins/tools', { method: 'PUT', body: { items: ['terragrunt@1.0.6'] } })
  expect(await purge({ prefix: 'terragrunt' })).toEqual([])
  await requestAdmin(sealed, '/pins/tools', { method: 'DELETE' })
  expect(await purge({ prefix: 'terragrunt' })).toEqual([expect.stringContaining('terragrunt 1.0.6')])
  expect((await sealed.request(release.archive)).status).toBe(404)
})
