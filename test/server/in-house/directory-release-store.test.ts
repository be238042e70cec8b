import { mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import {
  InHouseDirectoryReleaseStore,
  type InHouseDirectoryReleaseStoreParts,
} from '../../../src/server/in-house/directory-release-store.ts'
import { InHouseDirectory } from '../../../src/server/in-house/in-house-directory.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { parseTestModuleId } from '../cache/inventory/inventory-fixture.ts'
import { createTempDirectory } from '../store/temp-directory.ts'

let temp: Awaited<ReturnType<typeof createTempDirectory>>
let root: string

beforeEach(async () => {
  temp = await createTempDirectory()
  root = join(temp.path, 'origin')
  await mkdir(root)
})
afterEach(() => temp[Symbol.asyncDispose]())

async function publish(content: string): Promise<boolean> {
  const directory = new InHouseDirectory(root, () => undefined)
  const parts = stubOf<InHouseDirectoryReleaseStoreParts>({ directory, dataDir: temp.path })
  const archive = join(temp.path, 'upload.tar.gz')
  await writeFile(archive, content)
  const { address, version } = parseTestModuleId('acme/net/aws 1.0.0')
  return await new InHouseDirectoryReleaseStore(parts).addModule(address, version, archive)
}

test('a publish does not replace a module that another mirror has just added', async () => {
  expect([await publish('first'), await publish('second')]).toEqual([true, false])
  expect(await readFile(join(root, 'modules/acme/net/aws/1.0.0.tar.gz'), 'utf8')).toBe('first')
})

test.each(['modules', '.publishing'])(
  "a link named %s does not lead a publish out of the origin's directory",
  async (name) => {
    const outside = join(temp.path, 'outside')
    await mkdir(outside)
    await symlink(outside, join(root, name))
    await expect(publish('module')).rejects.toThrow('is a link to something outside')
    expect(await readdir(outside)).toEqual([])
  },
)
