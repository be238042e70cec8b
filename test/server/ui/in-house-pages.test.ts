import { expect, test } from 'vitest'
import { readAdminToken } from '../../fixtures/admin-client.ts'
import {
  buildReleaseFiles,
  downloadModuleFiles,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  startInHouseMirror,
  tempDirectoryWithFiles,
  writeFileTree,
} from '../in-house/in-house-fixture.ts'
import { signInToConsole } from './console-client.ts'
import { fetchHtmlPage } from './visit.ts'

test('the pages of a sealed mirror show its in-house items, and do not ask to import them', async () => {
  const directory = await tempDirectoryWithFiles({ 'modules/team/network/aws/1.0.0/main.tf': '# network' })
  await writeFileTree(`${directory}/${IN_HOUSE_PROVIDER}`, await buildReleaseFiles('1.0.0'))
  await using mirror = await startInHouseMirror(directory, {}, { page: { catalog: 'all' } })
  for (const path of ['/', '/browse/providers', `/browse/providers/${IN_HOUSE_PROVIDER}-other`]) {
    const { html, text } = await fetchHtmlPage(mirror, path)
    expect(html).toContain('>Sealed: only what is cached or in-house is served<')
    expect(text).toMatch(/in-house/i)
    expect(text).not.toMatch(/only what is cached[.,]|import what you need/)
  }

  await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')
  expect((await fetchHtmlPage(mirror, `/browse/providers/${IN_HOUSE_PROVIDER}`)).text).toMatch(
    /Cached Available Available Not available/,
  )
  await expect.poll(() => downloadModuleFiles(mirror, '1.0.0'), { timeout: 30_000 }).toHaveProperty(['main.tf'])
  expect((await fetchHtmlPage(mirror, `/browse/modules/${IN_HOUSE_MODULE}`)).text).toContain(
    `source = &quot;${IN_HOUSE_MODULE}&quot;`,
  )

  const operator = await signInToConsole(mirror, await readAdminToken(mirror))
  expect((await operator.open(`item?q=${IN_HOUSE_PROVIDER}`)).text).toContain('a purge or an eviction resets them')
  expect((await operator.open(`purge?q=${IN_HOUSE_PROVIDER}`)).text).toContain('if the origin still has them')
  expect((await operator.open('purge?q=hashicorp/aws')).text).toContain('until you import them again')
}, 60_000)
