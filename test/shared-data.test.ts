import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'

/** Looks for `../shared/vectors` from a clone that has only this directory beside it. */
function findVectorsBeside(directory: string, env: NodeJS.ProcessEnv) {
  const parent = mkdtempSync(join(tmpdir(), 'clone-'))
  mkdirSync(join(parent, directory), { recursive: true })
  for (const file of ['package.json', 'test/shared-data.ts', 'test/prerequisites.ts', 'test/clients.ts'])
    cpSync(join(import.meta.dirname, '..', file), join(parent, 'clone', file))
  return spawnSync(process.execPath, [join(parent, 'clone/test/shared-data.ts'), 'vectors'], { env, encoding: 'utf8' })
}

test.each([
  ['is listed as skipped in CI if there is no ../shared', 'other', { CI: '1' }, 0, 'SKIPPED: ../shared/vectors'],
  ['fails CI if ../shared is incomplete', 'shared', { CI: '1' }, 1, '../shared/vectors is missing'],
  ['is listed as skipped outside of CI', 'shared', {}, 0, 'SKIPPED: ../shared/vectors'],
])('missing shared data %s', (_, directory, env, status, message) => {
  const run = findVectorsBeside(directory, env)
  expect(run).toMatchObject({ status, stdout: '', stderr: expect.stringContaining(message) })
})
