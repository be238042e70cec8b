import { expect, test } from 'vitest'
import { readAdminToken } from '../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { signInToConsole } from './console-client.ts'
import { extractMainText, fetchHtmlPage } from './visit.ts'

test.runIf(hasPrograms('git'))(
  'a cloned repository is in the catalog with its tags, and in the console with its caller',
  async () => {
    await using testbed = await GitTestbed.open()
    const repository = await testbed.publish('net')
    for (const tag of ['vpc/v1.2.0', '9.0.0', 'v10.0.0-rc1']) repository.git('tag', tag)
    await using mirror = await testbed.start({ page: { catalog: 'all' } })
    await testbed.clone(mirror, 'net')
    expect((await fetchHtmlPage(mirror, '/browse/repositories')).text).toContain('git/acme/net')
    expect((await fetchHtmlPage(mirror, `/browse/repositories/${REGISTRY_HOST}/git/acme/net`)).text).toContain(
      `${getGitItemName('net')}.git?ref=9.0.0`,
    )
    expect((await fetchHtmlPage(mirror, '/')).html).toContain('insteadOf')

    const { open, post } = await signInToConsole(mirror, await readAdminToken(mirror))
    expect((await open(`item?q=${encodeURIComponent(getGitItemName('net'))}`)).text).toMatch(
      /Last fetched by .* 127\.0\.0\.1.* does not know which ref a caller used/,
    )
    expect((await post('verify', { q: getGitItemName('net') })).status).toBe(303)
    expect((await post('purge', { q: getGitItemName('net') })).text).toContain('Deleted 1 archive')
  },
)

test.runIf(hasPrograms('git'))('a refresh and the item page say that the host has deleted a release tag', async () => {
  await using testbed = await GitTestbed.open()
  const repository = await testbed.publish('net')
  await using mirror = await testbed.start()
  await testbed.clone(mirror, 'net')
  const commit = repository.git('rev-parse', 'HEAD').trim()
  repository.git('tag', '--delete', 'v1.0.0')
  const { open, post } = await signInToConsole(mirror, await readAdminToken(mirror))
  const name = getGitItemName('net')
  const readItemPage = async () => (await open(`item?q=${encodeURIComponent(name)}`)).text
  for (const q of [name, `${name} v1.0.0`]) {
    const text = extractMainText((await post('refresh', { q })).text)
    expect(text).toContain(`The origin deleted the release tag v1.0.0. Clients still get ${commit}`)
  }
  expect(await readItemPage()).toMatch(/its origin deleted 1 release tag.*The origin deleted this tag/)
  expect((await runAdminCommand(mirror, 'refresh', name)).stdout).toContain('Clients still get its cached commit')
  expect(await runAdminCommand(mirror, 'refresh', name, 'v1.0.0')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('deleted at its origin'),
  })
  expect(await testbed.clone(mirror, 'net', 'v1.0.0')).toBe('# one')

  repository.git('tag', 'v1.0.0')
  await post('refresh', { q: name })
  expect(await readItemPage()).not.toContain('deleted')
})
