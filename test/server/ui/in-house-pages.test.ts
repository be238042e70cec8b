import { expect, test } from 'vitest'
import { readToken } from '../../fixtures/admin-client.ts'
import { directoryWith, moduleFiles, NETWORK, release, serve, TOOL, write } from '../in-house/in-house-fixture.ts'
import { signIn } from './console-client.ts'
import { visit } from './visit.ts'

test('the pages of a sealed mirror show its in-house items, and do not ask to import them', async () => {
  const directory = await directoryWith({ 'modules/team/network/aws/1.0.0/main.tf': '# network' })
  await write(`${directory}/${TOOL}`, await release('1.0.0'))
  await using mirror = await serve(directory, {}, { page: { catalog: 'all' } })
  for (const path of ['/', '/browse/providers', `/browse/providers/${TOOL}-other`]) {
    const { html, text } = await visit(mirror, path)
    expect(html).toContain('>Sealed: only what is cached or in-house is served<')
    expect(text).toMatch(/in-house/i)
    expect(text).not.toMatch(/only what is cached[.,]|import what you need/)
  }

  await mirror.archive(TOOL, '1.0.0', 'linux_amd64')
  expect((await visit(mirror, `/browse/providers/${TOOL}`)).text).toMatch(/Cached Available Available Not available/)
  await expect.poll(() => moduleFiles(mirror, '1.0.0'), { timeout: 30_000 }).toHaveProperty(['main.tf'])
  expect((await visit(mirror, `/browse/modules/${NETWORK}`)).text).toContain(`source = &quot;${NETWORK}&quot;`)

  const operator = await signIn(mirror, await readToken(mirror))
  expect((await operator.open(`purge?q=${TOOL}`)).text).toContain('until they are fetched again')
  expect((await operator.open('purge?q=hashicorp/aws')).text).toContain('until you import them again')
}, 60_000)
