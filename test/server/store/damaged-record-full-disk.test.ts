import { mkdir, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { openDataDirectory } from '../../../src/server/store/disk/data-directory.ts'
import { createTempDirectory } from './temp-directory.ts'

test('a damaged record that cannot be moved to the quarantine counts as missing, and can be written again', async () => {
  await using directory = await createTempDirectory()
  await using data = await openDataDirectory({ dataDir: directory.path, log: silentLog() })
  await data.records.put(['a', 'b'], { whole: true })
  await truncate(join(directory.path, 'records', 'a', 'b.json'), 3)
  const quarantine = join(directory.path, 'quarantine')
  await rm(quarantine, { recursive: true })
  await writeFile(quarantine, 'in the way')
  expect(await data.records.get(['a', 'b'])).toBeUndefined()
  await rm(quarantine)
  await mkdir(quarantine)
  await data.records.put(['a', 'b'], { whole: 'again' })
  expect(await data.records.get(['a', 'b'])).toEqual({ whole: 'again' })
})
