import { readdir, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { RepositoryUpdateOptions } from '../../../../src/server/upstream/git-repository-store.ts'
import { readRefsFetchTime } from '../../../../src/server/upstream/repository/refs-date.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { openTestRepositoryStore, STORED_REPOSITORY } from './store-fixture.ts'

const ABSENT_COMMIT = '1'.repeat(40)

/** A store whose last update changed nothing. The copy has the release tags `v1.0.0` and `v2.0.0`. */
async function openSettledStore() {
  const subject = await openTestRepositoryStore({ releaseTags: ['v1.0.0', 'v2.0.0'] })
  onTestFinished(() => subject[Symbol.asyncDispose]())
  const { store, origin, contacts } = subject
  const first = origin.git('rev-parse', 'HEAD')
  const releases = new Map(['v1.0.0', 'v2.0.0'].map((tag) => [tag, first]))
  const { signal } = new AbortController()

  /** Updates the copy. Returns the result, and how the host was contacted. */
  async function check(options: Partial<RepositoryUpdateOptions> = {}) {
    contacts.length = 0
    const result = await store.update(STORED_REPOSITORY, { releases, freeze: async (tags) => tags, signal, ...options })
    return { result, via: contacts.join(', ') }
  }
  return { ...subject, first, releases, check, settled: await check() }
}

type Subject = Awaited<ReturnType<typeof openSettledStore>>

describe.runIf(findGitHttpBackend())('a check of a repository', () => {
  test('has the same result and effects without git if nothing is new but a pull request', async () => {
    const { check, settled, copy, move, releases } = await openSettledStore()
    expect(settled.via).toBe('git')
    move('refs/pull/7/head')
    await writeFile(join(copy, 'refs-seen-at'), '1')
    const [onListed, freeze] = [vi.fn(), vi.fn(async () => releases)]
    expect(await check({ onListed, freeze })).toEqual({ result: settled.result, via: 'http' })
    expect([onListed.mock.calls, freeze.mock.calls]).toEqual([[[undefined]], [[releases]]])
    expect(await readRefsFetchTime(copy)).toBeGreaterThan(1)
    expect((await check()).via).toBe('http')
  })

  test('leaves the refs that a replica compares with its bucket readable without git', async () => {
    const { check, store, move } = await openSettledStore()
    const readRefs = (signal: AbortSignal) =>
      Promise.all([store.commits(STORED_REPOSITORY, signal), store.head(STORED_REPOSITORY, signal)])
    const before = await readRefs(new AbortController().signal)
    // No git command can run with this signal.
    const withoutGit = AbortSignal.abort()
    await check()
    expect(await readRefs(withoutGit)).toEqual(before)
    move('refs/heads/topic')
    await check()
    await expect(readRefs(withoutGit)).rejects.toThrow()
  })

  test('still reports moved and deleted release tags without git', async () => {
    const { check, move, origin } = await openSettledStore()
    move('refs/tags/v1.0.0')
    origin.git('tag', '--delete', 'v2.0.0')
    const { result, via } = await check()
    expect(via).toBe('http, git')
    expect(result).toMatchObject({ moved: [{ tag: 'v1.0.0' }], deleted: [{ tag: 'v2.0.0' }], hasChangedRelease: true })
    expect(await check()).toEqual({ result, via: 'http' })
  })

  test.for<[string, (subject: Subject) => unknown]>([
    ['a new default branch', ({ origin }) => origin.git('symbolic-ref', 'HEAD', 'refs/heads/topic')],
    ['a stale mark from a parent', ({ state }) => (state.isStale = true)],
    ['a new pin', ({ state, first }) => state.pinned.push(first)],
    ['damage to a pin set', ({ state }) => (state.keepsAllCommits = true)],
    ['a forgotten release', ({ releases }) => releases.delete('v1.0.0')],
    ['a loose ref in the copy', ({ copy, first }) => writeFile(join(copy, 'refs/heads/stray'), `${first}\n`)],
    ['the loss of the refs', ({ copy }) => truncate(join(copy, 'packed-refs'))],
    ['the loss of the packs', ({ copy }) => removePacks(copy)],
  ])('runs git after %s', async ([, change]) => {
    const subject = await openSettledStore()
    await change(subject)
    expect((await subject.check()).via).toBe('http, git')
  })

  test('runs git if another replica has just frozen a tag at another commit', async () => {
    const { check, releases } = await openSettledStore()
    const { result } = await check({ freeze: async () => new Map(releases).set('v1.0.0', ABSENT_COMMIT) })
    expect(result.moved).toMatchObject([{ tag: 'v1.0.0', cached: undefined }])
  })

  test('uses only git for a wanted commit, an accepted tag, or a copy that was purged', async () => {
    const { check, store } = await openSettledStore()
    for (const options of [{ wanted: [ABSENT_COMMIT] }, { accepted: 'v1.0.0' }]) {
      expect((await check(options)).via).toBe('git')
      await check()
    }
    await store.delete(STORED_REPOSITORY)
    expect(await check()).toMatchObject({ result: { isChanged: true }, via: 'git' })
  })

  test('uses only git after an update that changed the copy, or that failed', async () => {
    const { check, move, failUpdateAt } = await openSettledStore()
    move('refs/heads/topic')
    expect(await check()).toMatchObject({ result: { isChanged: true }, via: 'http, git' })
    expect((await check()).via).toBe('git')
    await failUpdateAt('ls-remote')
    expect((await check()).via).toBe('git')
  })

  test.for<[string, (subject: Subject) => unknown]>([
    ['a pinned commit', ({ state }) => state.pinned.push(ABSENT_COMMIT)],
    ['the commit of a release', ({ releases }) => releases.set('v3.0.0', ABSENT_COMMIT)],
  ])('uses only git while %s is lost, because the host may get it back', async ([, lose]) => {
    const subject = await openSettledStore()
    await lose(subject)
    await subject.check()
    expect((await subject.check()).via).toBe('git')
  })

  test('uses only git for five minutes if the list could not be fetched without it', async () => {
    const { check, state } = await openSettledStore()
    state.listsWithoutGit = false
    expect([(await check()).via, (await check()).via]).toEqual(['http, git', 'git'])
    state.listsWithoutGit = true
    const now = performance.now.bind(performance)
    using _later = vi.spyOn(performance, 'now').mockImplementation(() => now() + 5 * 60_000)
    expect((await check()).via).toBe('http')
  })
})

async function removePacks(copy: string): Promise<void> {
  const directory = join(copy, 'objects/pack')
  for (const name of await readdir(directory)) await rm(join(directory, name))
}
