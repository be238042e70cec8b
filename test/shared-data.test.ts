import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'

test.each([
  ['is listed as skipped outside of CI', {}, 0, 'SKIPPED: ../shared/absent'],
  ['is listed as skipped where CI calls it optional', { CI: '1', SHARED_DATA: 'optional' }, 0, 'SKIPPED: ../shared/'],
  ['fails any other CI run', { CI: '1' }, 1, '../shared/absent is missing'],
])('missing shared data %s', (_, env, status, message) => {
  const args = [join(import.meta.dirname, 'shared-data.ts'), 'absent']
  const run = spawnSync(process.execPath, args, { env, encoding: 'utf8' })
  expect(run).toMatchObject({ status, stdout: '', stderr: expect.stringContaining(message) })
})
