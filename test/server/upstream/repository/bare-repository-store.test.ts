import { cp, open, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { imitateSmb } from '../../../fixtures/smb.ts'
import { STORED_REPOSITORY as ADDRESS, openTestRepositoryStore as openStore } from './store-fixture.ts'

const { signal } = new AbortController()

type Subject = Awaited<ReturnType<typeof openStore>>

describe.skipIf(findGitHttpBackend() === undefined)('the cached responses of a repository', () => {
  test.for<[string, (subject: Subject) => Promise<unknown>]>([
    ['an update that finds nothing new', ({ update }) => update()],
    ['a search for a commit that the host lacks', ({ update }) => update(['1'.repeat(40)])],
    ['an outage of the host', ({ failUpdateAt }) => failUpdateAt('ls-remote')],
    ['an import of the same refs', ({ importOrigin }) => importOrigin()],
    ["a client's use", ({ store }) => store.touch(ADDRESS)],
  ])('survive %s', async ([, act]) => {
    await using subject = await openStore()
    const before = await subject.listRefs()
    await act(subject)
    expect((await subject.listRefs()).firstChunk).toBe(before.firstChunk)
  })

  test('survive a repack, and still equal what git would send', async () => {
    await using subject = await openStore()
    const { copy, origin, store } = subject
    const countPacks = async () => (await readdir(join(copy, 'objects/pack'))).filter((n) => n.endsWith('.pack')).length
    const addPacks = 'for n in $(seq 20); do echo $n | git hash-object -w --stdin | git pack-objects -q "$0"; done'
    origin.directory.run('sh', '-c', addPacks, join(copy, 'objects/pack/pack'))
    const before = await subject.listRefs()
    await store.runMaintenance(ADDRESS, signal)
    expect(await countPacks()).toBeLessThan(20)
    expect((await subject.listRefs()).firstChunk).toBe(before.firstChunk)
    expect((await subject.listRefsWithFixedDate()).text).toBe(before.text)
  })

  test('end when a branch or a tag is added, moved or deleted, and when HEAD changes', async () => {
    await using subject = await openStore()
    const updateAndList = async () => {
      await subject.update()
      return (await subject.listRefsWithFixedDate()).text
    }
    await updateAndList()
    for (const ref of ['refs/heads/new', 'refs/heads/topic', 'refs/tags/v1.0.0', 'refs/tags/latest']) {
      const commit = subject.move(ref)
      expect(await updateAndList()).toContain(`${commit} ${ref}`)
    }
    for (const ref of ['refs/heads/new', 'refs/tags/latest']) {
      subject.origin.git('update-ref', '-d', ref)
      expect(await updateAndList()).not.toContain(ref)
    }
    subject.origin.git('symbolic-ref', 'HEAD', 'refs/heads/topic')
    expect(await updateAndList()).toContain('symref=HEAD:refs/heads/topic')
  })

  test.for(['a git host', 'a parent'])('end when a pull request is fetched from %s', async (remote) => {
    await using subject = await openStore({ isMirror: remote === 'a parent' })
    await subject.listRefsWithFixedDate()
    const commit = subject.move('refs/pull/7/head')
    await subject.update(['refs/pull/7/head'])
    expect((await subject.listRefsWithFixedDate()).text).toContain(`${commit} refs/pull/7/head`)
  })

  test('end when a commit is fetched by its ID', async () => {
    await using subject = await openStore()
    const before = await subject.listRefsWithFixedDate()
    await subject.update([subject.move('refs/pull/7/head')])
    expect((await subject.listRefsWithFixedDate()).firstChunk).not.toBe(before.firstChunk)
  })

  test.for<[string, (subject: Subject) => Promise<unknown>]>([
    ['an import', ({ importOrigin }) => importOrigin()],
    ['a purge', ({ store, update }) => store.delete(ADDRESS).then(() => update())],
    ['a repair by a clone', ({ copy, update }) => rm(join(copy, 'HEAD')).then(() => update())],
    ['a repair by an import', ({ copy, importOrigin }) => rm(join(copy, 'HEAD')).then(importOrigin)],
    [
      'an update that fails after it has moved a ref',
      ({ origin, failUpdateAt }) => {
        origin.git('symbolic-ref', 'HEAD', 'refs/heads/topic')
        return failUpdateAt('refs/heads/topic')
      },
    ],
  ])('end with %s', async ([, act]) => {
    await using subject = await openStore()
    await subject.listRefsWithFixedDate()
    const commit = subject.move('refs/heads/topic')
    await act(subject)
    expect((await subject.listRefsWithFixedDate()).text).toContain(`${commit} refs/heads/topic`)
  })

  test('end when an operator restores the copy from a backup', async () => {
    await using subject = await openStore()
    const { copy } = subject
    const before = await subject.listRefsWithFixedDate()
    await cp(copy, `${copy}.backup`, { recursive: true, preserveTimestamps: true })
    subject.move('refs/heads/topic')
    await subject.update()
    await subject.listRefs()
    await rm(copy, { recursive: true })
    await cp(`${copy}.backup`, copy, { recursive: true, preserveTimestamps: true })
    expect((await subject.listRefs()).text).toBe(before.text)
  })
})

describe.skipIf(findGitHttpBackend() === undefined)('a detached HEAD at the host', () => {
  test.for([
    ['an update', 'refs/heads/topic', 'refs/heads/topic'],
    ['an update', 'refs/pull/1/head', 'refs/heads/terramirror-detached-head'],
    ['a clone', 'refs/pull/1/head', 'refs/heads/terramirror-detached-head'],
  ] as const)('is followed by %s if it is at %s, until it names a branch again', async ([step, at, ref]) => {
    await using subject = await openStore()
    const { origin, store } = subject
    const commit = subject.move(at)
    origin.git('checkout', '--quiet', '--detach', commit)
    if (step === 'a clone') await store.delete(ADDRESS)
    await subject.update()
    expect((await subject.listRefs()).text).toContain(`${commit} HEAD`)
    expect(await store.resolve(ADDRESS, undefined, signal)).toMatchObject({ ref, commit })

    origin.git('checkout', '--quiet', 'main')
    await subject.update()
    expect(await store.head(ADDRESS, signal)).toBe('refs/heads/main')
    expect((await subject.listRefs()).text).not.toContain('detached')
  })
})

describe.skipIf(findGitHttpBackend() === undefined)('a change of refs', () => {
  test('has no effect if git fails halfway', async () => {
    await using subject = await openStore()
    const before = await subject.listRefs()
    subject.origin.git('update-ref', '-d', 'refs/tags/latest')
    subject.move('refs/heads/topic')
    await subject.failUpdateAt('pack-refs')
    expect((await subject.listRefs()).text).toBe(before.text)
  })

  test('works below a directory with a line break, a quote and a backslash in its name', async () => {
    await using subject = await openStore({ directory: 'a\n"b\\ü' })
    const commit = subject.move('refs/heads/topic')
    await subject.update()
    expect((await subject.listRefs()).text).toContain(`${commit} refs/heads/topic`)
  })

  test('keeps or moves the loose refs that an older release has left', async () => {
    await using subject = await openStore()
    const first = subject.origin.git('rev-parse', 'HEAD')
    for (const ref of ['refs/heads/topic', 'refs/tags/v1.0.0']) await writeFile(join(subject.copy, ref), `${first}\n`)
    const second = subject.move('refs/heads/topic')
    await subject.update()
    const { text } = await subject.listRefs()
    expect(text).toContain(`${second} refs/heads/topic`)
    expect(text).toContain(`${first} refs/tags/v1.0.0`)
  })

  test('succeeds on an SMB share while clients have the list of refs open', async () => {
    await using subject = await openStore()
    using _smb = imitateSmb()
    await using clients = new AsyncDisposableStack()
    for (const ref of ['refs/heads/one', 'refs/heads/two']) {
      clients.use(await open(join(subject.copy, 'packed-refs')))
      const commit = subject.move(ref)
      await subject.update()
      expect((await subject.listRefs()).text).toContain(`${commit} ${ref}`)
    }
  })

  test('never shows a client an empty repository while an SMB share lacks the list of refs', async () => {
    await using subject = await openStore()
    const commit = subject.move('refs/heads/topic')
    await subject.update()
    expect(await subject.store.has(ADDRESS)).toBe(true)
    await rename(join(subject.copy, 'packed-refs'), join(subject.copy, 'packed-refs#spare'))
    expect((await subject.listRefs()).text).toContain(`${commit} refs/heads/topic`)
  })

  test('loses no ref if an SMB share goes away in the middle', async () => {
    await using subject = await openStore()
    using smb = imitateSmb()
    const before = await subject.listRefs()
    subject.move('refs/heads/topic')
    smb.renamesLeft = 1
    await expect(subject.update()).rejects.toThrow('EIO')
    smb.renamesLeft = Number.POSITIVE_INFINITY
    expect(await subject.store.has(ADDRESS)).toBe(true)
    expect((await subject.listRefs()).text).toBe(before.text)
  })
})
