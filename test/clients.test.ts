import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { TempSourceDirectory } from './fixtures/temp-source-directory.ts'
import { BASE_ENV } from './programs.ts'

const PROGRAM = { run: '#!/bin/sh\n' }

test('a run with a client directory uses no other client, and fails if one is missing there', async () => {
  await using root = await TempSourceDirectory.create({
    'latest/terraform': PROGRAM,
    'pinned/terraform': PROGRAM,
    'pinned/terragrunt': PROGRAM,
  })
  const [latest, pinned] = [join(root.path, 'latest'), join(root.path, 'pinned')]
  const script = `
    import { findPrograms, usablePath } from ${JSON.stringify(import.meta.resolve('./clients.ts'))}
    console.log(JSON.stringify({ path: usablePath(), terraform: findPrograms('terraform') }))
    findPrograms('terragrunt')`
  const env = { ...BASE_ENV, PATH: pinned, TERRAMIRROR_TEST_CLIENT_DIRECTORY: latest }
  const { stdout, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', script], {
    env,
    encoding: 'utf8',
  })
  expect(JSON.parse(stdout)).toEqual({ path: [latest, pinned], terraform: [join(latest, 'terraform')] })
  expect(stderr).toContain(`${join(latest, 'terragrunt')} is missing`)
})
