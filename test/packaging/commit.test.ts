import { execFileSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { findBuildCommit } from '../../packaging/commit.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'

const REVISION = '0123456789abcdef0123456789abcdef01234567'

afterEach(() => vi.unstubAllEnvs())

test('the build commit comes from the git clone, with -dirty if files have changed', async () => {
  await using directory = await createTempDirectory()
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.test', ...args], {
      cwd: directory.path,
      encoding: 'utf8',
    }).trim()
  await writeFile(join(directory.path, 'file'), 'one')
  git('init', '--quiet')
  git('add', '.')
  git('commit', '--quiet', '--message', 'one')
  const commit = git('rev-parse', '--short=12', 'HEAD')
  expect(await findBuildCommit(directory.path)).toBe(commit)
  await writeFile(join(directory.path, 'file'), 'two')
  expect(await findBuildCommit(directory.path)).toBe(`${commit}-dirty`)
})

test('without a clone, the build commit comes from REVISION and never from an enclosing repository', async () => {
  await using directory = await createTempDirectory()
  execFileSync('git', ['init', '--quiet'], { cwd: directory.path })
  vi.stubEnv('REVISION', undefined)
  expect(await findBuildCommit(join(directory.path, 'inside'))).toBeUndefined()
  vi.stubEnv('REVISION', REVISION)
  expect(await findBuildCommit(join(directory.path, 'inside'))).toBe('0123456789ab')
  vi.stubEnv('REVISION', 'unknown')
  expect(await findBuildCommit(join(directory.path, 'inside'))).toBeUndefined()
})
