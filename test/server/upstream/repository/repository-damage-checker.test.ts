import { existsSync } from 'node:fs'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import {
  markRepositoryForReclone,
  readInodeNumber,
} from '../../../../src/server/upstream/repository/repository-damage-checker.ts'
import { createTempDirectory } from '../../store/temp-directory.ts'

test('a repository that was cloned again during the check of its damaged copy stays', async () => {
  await using temp = await createTempDirectory()
  const copy = join(temp.path, 'copy.git')
  await mkdir(copy)
  const damaged = await readInodeNumber(copy)
  await rename(copy, join(temp.path, 'damaged.git'))
  await mkdir(copy)
  await writeFile(join(copy, 'HEAD'), '')

  await markRepositoryForReclone(copy, damaged)
  expect(existsSync(join(copy, 'HEAD'))).toBe(true)
  await markRepositoryForReclone(copy, await readInodeNumber(copy))
  expect(existsSync(join(copy, 'HEAD'))).toBe(false)
})
