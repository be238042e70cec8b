import { execFileSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { findCommit } from '../../packaging/commit.ts'
import { makeTempFolder } from '../server/store/temp-folder.ts'

const REVISION = '0123456789abcdef0123456789abcdef01234567'

afterEach(() => vi.unstubAllEnvs())

test('the build commit comes from the git clone, with -dirty if files have changed', async () => {
  await using directory = await makeTempFolder()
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
  expect(await findCommit(directory.path)).toBe(commit)
  await writeFile(join(directory.path, 'file'), 'two')
  expect(await findCommit(directory.path)).toBe(`${commit}-dirty`)
})

test('without a clone, the build commit comes from REVISION and never from an enclosing repository', async () => {
  await using directory = await makeTempFolder()
  execFileSync('git', ['init', '--quiet'], { cwd: directory.path })
  vi.stubEnv('REVISION', undefined)
  expect(await findCommit(join(directory.path, 'inside'))).toBeUndefined()
  vi.stubEnv('REVISION', REVISION)
  expect(await findCommit(join(directory.path, 'inside'))).toBe('0123456789ab')
  vi.stubEnv('REVISION', 'unknown')
  expect(await findCommit(join(directory.path, 'inside'))).toBeUndefined()
})
