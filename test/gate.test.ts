import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { listChangedFiles, listSlowTests, selectSlowTests, TESTS_BY_SUBJECT } from './gate.ts'
import { hasPrograms } from './prerequisites.ts'

const LOGIN = 'test/client/login.slow.test.ts'
const LOCK = 'test/client/lock.slow.test.ts'
const GUIDES = 'test/docs/guides.test.ts'
const MOUNTS = 'test/server/startup/mounts.slow.test.ts'
const SIGNALS = 'test/server/e2e/process/signals.test.ts'

test.each([
  ['src/client/login/browser.ts', [LOGIN, LOCK]],
  ['src/server/startup/open.ts', [MOUNTS, SIGNALS]],
  ['test/client/fixture.ts', [LOGIN, LOCK]],
  [LOGIN, [LOGIN]],
  ['docs/ci.md', [GUIDES]],
  ['docs/internals/exec.md', []],
  ['test/programs.ts', []],
  ['CHANGELOG.md', []],
])('after a change to %s, the gate runs %j', (changed, selected) => {
  expect(selectSlowTests(changed, [LOGIN, LOCK, GUIDES, MOUNTS, SIGNALS])).toEqual(selected)
})

test("the gate's table of subjects names only sources and slow tests that exist", () => {
  const slowTests = listSlowTests()
  const hasNoTest = (prefix: string) => !slowTests.some((file) => file.startsWith(prefix))
  const isMissing = (source: string) => !existsSync(join(import.meta.dirname, '..', source))
  expect(Object.keys(TESTS_BY_SUBJECT).filter(isMissing)).toEqual([])
  expect(Object.values(TESTS_BY_SUBJECT).flat().filter(hasNoTest)).toEqual([])
})

test.runIf(hasPrograms('git'))('the gate counts committed, moved, uncommitted and untracked files', () => {
  const cwd = mkdtempSync(join(tmpdir(), 'gate-'))
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@example.test', ...args], { cwd, stdio: 'pipe' })
  git('init')
  for (const name of ['before', 'edited', 'unchanged']) writeFileSync(join(cwd, name), name)
  git('add', '.')
  git('commit', '-m', 'first')
  git('mv', 'before', 'after')
  git('commit', '-m', 'second')
  for (const name of ['edited', 'new file']) writeFileSync(join(cwd, name), 'new')
  expect(listChangedFiles('HEAD~', cwd)).toEqual(['after', 'before', 'edited', 'new file'])
})
