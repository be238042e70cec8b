import { expect, test } from 'vitest'
import { askAdmin } from '../../fixtures/admin-client.ts'
import { directoryWith, NETWORK, release, serve, TOOL, write } from './in-house-fixture.ts'

test('explain never claims that a sealed mirror with in-house origins serves only what is cached', async () => {
  const directory = await directoryWith({ 'modules/team/network/aws/1.0.0/main.tf': '# network' })
  await write(`${directory}/${TOOL}`, await release('1.0.0'))
  await using mirror = await serve(directory)
  const explain = async (query: string) => (await askAdmin(mirror, `/explain?address=${query}`)).text

  for (const query of [TOOL, `${TOOL}&version=1.0.0`, NETWORK, `${NETWORK}&version=1.0.0`]) {
    const text = await explain(query)
    expect(text).toContain('in-house origin')
    expect(text).not.toMatch(/sealed|import it/i)
  }
  const other = await explain('registry.terraform.io/hashicorp/aws')
  expect(other).toContain('sealed: it does not contact this origin')
  expect(other).not.toContain('only what is cached')
}, 60_000)
