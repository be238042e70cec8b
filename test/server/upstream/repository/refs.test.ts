import { expect, it } from 'vitest'
import {
  getReleaseTags,
  parseBranchesAndTags,
  planGitRefChanges,
} from '../../../../src/server/upstream/repository/refs.ts'

const [A, B, C] = ['a', 'b', 'c'].map((digit) => digit.repeat(40))

it('git ls-remote output is parsed into the default branch, branches and tags, ignoring other refs', () => {
  const refs = parseBranchesAndTags(
    [
      'ref: refs/heads/main\tHEAD',
      `${A}\tHEAD`,
      `${A}\trefs/heads/main`,
      `${B}\trefs/pull/1/head`,
      `${B}\trefs/tags/v1.0.0`,
      `${C}\trefs/tags/v1.0.0^{}`,
      `${A}\trefs/tags/latest`,
    ].join('\n'),
  )
  expect(refs.head).toBe('refs/heads/main')
  expect([...refs.branches]).toEqual([['main', A]])
  expect([...refs.tags]).toEqual([
    ['v1.0.0', { object: B, commit: C }],
    ['latest', { object: A, commit: A }],
  ])
  expect([...getReleaseTags(refs)]).toEqual([['v1.0.0', C]])
})

it('an update follows branches and moving tags, but keeps release tags at their first commits', () => {
  const refs = (lines: Record<string, string | undefined>) =>
    parseBranchesAndTags(
      Object.entries(lines)
        .map(([name, id]) => `${id} refs/${name}`)
        .join('\n'),
    )
  const cached = refs({ 'heads/main': A, 'heads/gone': A, 'tags/v1.0.0': A, 'tags/v1': A, 'tags/2026-01-05': A })
  const offered = refs({ 'heads/main': B, 'tags/v1.0.0': B, 'tags/v1': B, 'tags/2026-01-05': A, 'tags/v1.1.0': C })
  expect(planGitRefChanges(cached, offered, getReleaseTags(cached))).toEqual({
    updated: new Map(Object.entries({ 'refs/heads/main': B, 'refs/tags/v1': B, 'refs/tags/v1.1.0': C })),
    deleted: ['refs/heads/gone'],
    missing: new Map(),
  })
  const { updated, missing } = planGitRefChanges(refs({}), offered, getReleaseTags(cached))
  expect([updated.has('refs/tags/v1.0.0'), [...missing]]).toEqual([false, [['v1.0.0', A]]])
})
