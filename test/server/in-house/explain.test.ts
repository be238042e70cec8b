import { expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import {
  buildReleaseFiles,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  startInHouseMirror,
  tempDirectoryWithFiles,
  writeFileTree,
} from './in-house-fixture.ts'

test('explain never claims that a sealed mirror with in-house origins serves only what is cached', async () => {
  const directory = await tempDirectoryWithFiles({ 'modules/team/network/aws/1.0.0/main.tf': '# network' })
  await writeFileTree(`${directory}/${IN_HOUSE_PROVIDER}`, await buildReleaseFiles('1.0.0'))
  await using mirror = await startInHouseMirror(directory)
  const explain = async (query: string) => (await requestAdmin(mirror, `/explain?address=${query}`)).text

  for (const query of [
    IN_HOUSE_PROVIDER,
    `${IN_HOUSE_PROVIDER}&version=1.0.0`,
    IN_HOUSE_MODULE,
    `${IN_HOUSE_MODULE}&version=1.0.0`,
  ]) {
    const text = await explain(query)
    expect(text).toContain('in-house origin')
    expect(text).not.toMatch(/sealed|import it/i)
  }
  const other = await explain('registry.terraform.io/hashicorp/aws')
  expect(other).toContain('sealed: it does not contact this origin')
  expect(other).not.toContain('only what is cached')
}, 60_000)
