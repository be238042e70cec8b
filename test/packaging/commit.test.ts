import { execFileSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { findCommit } from '../../packaging/commit.ts'
import { makeTempFolder } from '../server/store/temp-folder.ts'

const REVISION = '0123456789abcdef0123456789abcdef01234567'

afterEach(() => vi.unstubAllEnvs())

test('a clone tells its commit, and whether files differ from it', async () => {
  await using folder = await makeTempFolder()
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.test', ...args], {
      cwd: folder.path,
      encoding: 'utf8',
    }).trim()
  await writeFile(join(folder.path, 'file'), 'one')
  git('init', '--quiet')
  git('add', '.')
  git('commit', '--quiet', '--message', 'one')
  const commit = git('rev-parse', '--short=12', 'HEAD')
  expect(await findCommit(folder.path)).toBe(commit)
  await writeFile(join(folder.path, 'file'), 'two')
  expect(await findCommit(folder.path)).toBe(`${commit}-dirty`)
})

test('elsewhere REVISION names it, as in the build of an image; never a repository around the folder', async () => {
  await using folder = await makeTempFolder()
  execFileSync('git', ['init', '--quiet'], { cwd: folder.path })
  vi.stubEnv('REVISION', undefined)
  expect(await findCommit(join(folder.path, 'inside'))).toBeUndefined()
  vi.stubEnv('REVISION', REVISION)
  expect(await findCommit(join(folder.path, 'inside'))).toBe('0123456789ab')
  vi.stubEnv('REVISION', 'unknown')
  expect(await findCommit(join(folder.path, 'inside'))).toBeUndefined()
})
