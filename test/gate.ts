// `node test/gate.ts [COMMIT]` prints the slow test files for `.ci/run gate`, and explains its choice on stderr.
import { execFileSync, spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { SLOW_TESTS } from './slow-tier.ts'

const ROOT = join(import.meta.dirname, '..')

/** Tests that are filed by subject, and not under the path of their source. Both sides are prefixes of paths. */
export const TESTS_BY_SUBJECT: Readonly<Record<string, readonly string[]>> = {
  'src/main.ts': ['test/server/e2e/process/'],
  'src/terramirror.ts': ['test/server/e2e/process/'],
  'src/admin-api/': ['test/server/admin/', 'test/server/e2e/operations/'],
  'src/server/cache/': ['test/server/e2e/resources/', 'test/server/interleavings/'],
  'src/server/http/': ['test/server/e2e/protocol/', 'test/server/e2e/provider-registry/'],
  'src/server/listener/': ['test/server/e2e/process/', 'test/server/e2e/protocol/'],
  'src/server/metrics/': ['test/server/monitoring/'],
  'src/server/mirror/': ['test/server/e2e/protocol/'],
  'src/server/mirror/modules/': ['test/server/e2e/modules/'],
  'src/server/mirror/providers/': ['test/server/e2e/clients/', 'test/server/e2e/verification/'],
  'src/server/mirror/repositories/': ['test/server/e2e/git/'],
  'src/server/mirror/visibility/': ['test/server/access/'],
  'src/server/operations/': ['test/server/e2e/operations/', 'test/server/e2e/transfers/'],
  'src/server/policy/': ['test/server/access/'],
  'src/server/seed/': ['test/server/e2e/sidecar/'],
  'src/server/startup/': ['test/server/e2e/process/'],
  'src/server/startup/fleet.ts': ['test/server/fleet/'],
  'src/server/store/': ['test/server/e2e/durability/', 'test/server/upgrade/'],
  'src/server/store/bucket/': ['test/server/fleet/'],
  'src/server/upstream/': ['test/server/e2e/origins/'],
  'src/server/upstream/git/': ['test/server/e2e/git/'],
  'src/server/upstream/module-source/': ['test/server/e2e/modules/'],
  'src/server/upstream/parent/': ['test/server/e2e/sidecar/'],
  'src/server/upstream/repository/': ['test/server/e2e/git/'],
  'src/terraform/verify/': ['test/server/e2e/verification/'],
  'src/terraform/verify/signed-export.ts': ['test/server/e2e/transfers/signed-exports.test.ts'],
  '.github/': ['test/packaging/'],
  Dockerfile: ['test/packaging/'],
  'README.md': ['test/docs/'],
  'action.yml': ['test/action/'],
  'demo/': ['test/demo.slow.test.ts'],
}

export function listSlowTests(): string[] {
  return globSync(SLOW_TESTS, { cwd: ROOT, exclude: ['**/*.long.test.ts'] }).sort()
}

/** The files among `slowTests` that a change to the file `changed` selects. */
export function selectSlowTests(changed: string, slowTests: readonly string[]): string[] {
  const bySubject = Object.entries(TESTS_BY_SUBJECT).flatMap(([source, tests]) =>
    changed.startsWith(source) ? tests : [],
  )
  const prefixes = [...findTestsByPath(changed), ...bySubject]
  return slowTests.filter((file) => prefixes.some((prefix) => file.startsWith(prefix)))
}

function findTestsByPath(changed: string): string[] {
  if (changed.endsWith('.test.ts')) return [changed]
  // The quick tier checks these pages, and no test runs their commands.
  if (changed.startsWith('docs/internals/')) return []
  // A fixture directly in `test` would select the whole tier.
  if (changed.startsWith('test/')) return dirname(changed) === 'test' ? [] : [`${dirname(changed)}/`]
  const part = /^(?:server\/|terraform\/)?[^/]+\//.exec(changed.replace(/^src\//, ''))
  return part === null ? [] : [`test/${part[0]}`]
}

/** Includes uncommitted and untracked files, and both names of a moved file. */
export function listChangedFiles(commit: string, cwd = ROOT): string[] {
  const list = (...args: string[]) => execFileSync('git', args, { cwd, encoding: 'utf8' }).split('\0').filter(Boolean)
  return [
    ...list('diff', '-z', '--name-only', '--no-renames', commit, '--'),
    ...list('ls-files', '-z', '--others', '--exclude-standard'),
  ]
}

/** The last commit that HEAD shares with the first of these names that exists. */
function findBase(names: readonly string[]): { name: string; commit: string } | undefined {
  for (const name of names) {
    const { status, stdout } = spawnSync('git', ['merge-base', name, 'HEAD'], { cwd: ROOT, encoding: 'utf8' })
    if (status === 0) return { name, commit: stdout.trim() }
  }
  return undefined
}

function countByDirectory(files: readonly string[]): string[] {
  return [...Map.groupBy(files, dirname)].map(([directory, { length }]) => `${directory} (${length})`)
}

function explain(title: string, items: readonly string[]): void {
  console.error(`${title}: ${items.join(', ') || 'none'}\n`)
}

function printSelection(commit: string | undefined): void {
  const names = commit === undefined ? ['origin/main', 'main'] : [commit]
  const base = findBase(names)
  if (base === undefined) {
    console.error(`Cannot compare HEAD with ${names.join(' or ')}. Name an earlier commit: .ci/run gate COMMIT`)
    process.exitCode = 2
    return
  }
  const changed = listChangedFiles(base.commit)
  const slowTests = listSlowTests()
  const selected = new Set(changed.flatMap((file) => selectSlowTests(file, slowTests)))
  const unmatched = changed.filter((file) => selectSlowTests(file, slowTests).length === 0)
  console.error(`Files changed since ${base.commit.slice(0, 8)} (${base.name}): ${changed.length}\n`)
  explain('Changed files that select no slow test', unmatched)
  explain('Slow tests selected', countByDirectory([...selected].sort()))
  explain('Slow tests not selected', countByDirectory(slowTests.filter((file) => !selected.has(file))))
  for (const file of selected) console.log(file)
}

if (import.meta.main) printSelection(process.argv[2])
