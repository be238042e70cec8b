import { describe, expect, it } from 'vitest'
import { withLock } from '../locked-writes.ts'
import { everything, failureOf, freshness, newCall } from '../parts-fixture.ts'
import { createModuleParts, moduleId, outage } from '../scripted-module-upstream.ts'

const net = moduleId('net')

describe('a module that is slow to come', () => {
  it('is pending for callers that cannot wait; the fetch continues and is found', async () => {
    const { modules, upstream } = createModuleParts()
    const gate = Promise.withResolvers<void>()
    upstream.beforeOpen = () => gate.promise
    expect(await failureOf(modules.get(everything, net, newCall(50)))).toMatchObject({ code: 'MODULE_PENDING' })
    gate.resolve()
    await modules.idle()
    expect(await modules.get(everything, net, newCall())).toMatchObject({ outcome: 'hit' })
    expect(upstream.opened).toBe(1)
  })

  it('has a location before its archive, as soon as the origin has said where the files are', async () => {
    const { modules, upstream } = createModuleParts()
    const gate = Promise.withResolvers<void>()
    upstream.beforeOpen = () => gate.promise
    const located = await modules.locate(everything, net, newCall(50))
    expect(located).toEqual({ value: { subfolder: 'sub', digest: undefined }, outcome: 'miss' })
    const opening = modules.openLatestArchive(everything, net, newCall())
    gate.resolve()
    await using archive = (await opening).value
    expect(archive.size).toBeGreaterThan(0)
    expect((await modules.locate(everything, net, newCall())).value.digest).toBe(archive.digest)
    expect(upstream.opened).toBe(1)
  })

  it('tells callers that come back why it failed, and is fetched again later', async () => {
    const { modules, upstream, clock } = createModuleParts()
    const gate = Promise.withResolvers<void>()
    upstream.beforeOpen = () => gate.promise
    await failureOf(modules.get(everything, net, newCall(50)))
    gate.reject(outage())
    await modules.idle()
    for (let turn = 0; turn < 3; turn++)
      expect(await failureOf(modules.get(everything, net, newCall()))).toMatchObject({
        code: 'UPSTREAM_UNREACHABLE',
      })
    expect(upstream.opened).toBe(1)
    upstream.beforeOpen = async () => undefined
    clock.advance(10_000)
    expect(await modules.get(everything, net, newCall())).toMatchObject({ outcome: 'miss' })
  })

  it('that failed while all waited is fetched again for the next one at once', async () => {
    const { modules, upstream } = createModuleParts()
    upstream.beforeOpen = () => Promise.reject(outage())
    await failureOf(modules.get(everything, net, newCall()))
    upstream.beforeOpen = async () => undefined
    expect(await modules.get(everything, net, newCall())).toMatchObject({ outcome: 'miss' })
  })

  it('has a time limit, after which it is an outage', async () => {
    const { modules, upstream } = createModuleParts({ filesMs: 50 })
    upstream.beforeOpen = (signal) =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
    expect(await failureOf(modules.get(everything, net, newCall()))).toMatchObject({
      code: 'UPSTREAM_TIMEOUT',
      message: expect.stringContaining('acme/net/aws 1.0.0: its source did not respond completely within 0.05 seconds'),
    })
  })

  it('does not delay others; eight are fetched at a time', async () => {
    const { modules, upstream } = createModuleParts()
    upstream.beforeOpen = () => new Promise((resolve) => setTimeout(resolve, 20))
    await Promise.all(
      Array.from({ length: 30 }, (_, count) => modules.get(everything, moduleId(`net${count}`), newCall())),
    )
    expect([upstream.opened, upstream.mostAtOnce]).toEqual([30, 8])
  })
})

describe('the use of a module', () => {
  it('counts when its archive is opened, not when its location is requested', async () => {
    const { modules, used } = createModuleParts()
    const { value } = await modules.get(everything, net, newCall())
    await modules.describeArchive(everything, net, value.digest)
    const { value: blob } = await modules.openArchive(everything, net, value.digest, newCall())
    await blob[Symbol.asyncDispose]()
    await failureOf(modules.openArchive(everything, net, 'a'.repeat(64) as typeof value.digest, newCall()))
    expect(used).toEqual(['registry.example.test/acme/net/aws 1.0.0 0', 'registry.example.test/acme/net/aws 1.0.0 1'])
  })
})

describe('a module whose archive was lost', () => {
  it('comes back as it was', async () => {
    const { modules, upstream, blobs } = createModuleParts()
    const { value } = await modules.get(everything, net, newCall())
    expect(value).toMatchObject({ subfolder: 'sub', files: 1, source: 'https://files.example.test/a.tar.gz' })
    await blobs.delete(value.digest)
    const answer = await modules.openArchive(everything, net, value.digest, newCall())
    await answer.value[Symbol.asyncDispose]()
    expect([answer.value.digest, upstream.opened]).toEqual([value.digest, 2])
  })

  it('is refused with both digests if its files have changed', async () => {
    const { modules, upstream, blobs } = createModuleParts()
    const { value } = await modules.get(everything, net, newCall())
    await blobs.delete(value.digest)
    upstream.text = '# two\n'
    expect(await failureOf(modules.get(everything, net, newCall()))).toMatchObject({
      code: 'RELEASE_CHANGED',
      fields: { held: value.tarDigest, offered: expect.stringMatching(/^[0-9a-f]{64}$/) },
    })
    upstream.text = '# one\n'
    expect(await modules.get(everything, net, newCall())).toMatchObject({ value: { digest: value.digest } })
  })
})

describe('a module whose location names a folder that is not in it', () => {
  it.each([
    ['nope', 'sub/main.tf'],
    ['su', 'sub/main.tf'],
    ['sub/main.tf', 'sub/main.tf'],
    // Clients look for what is written, and decode nothing.
    ['a%20b', 'a b/main.tf'],
    ['*/nope', 'sub/main.tf'],
  ])('(//%s, where %s is) is refused and not kept: once the registry corrects it, it comes', async (folder, path) => {
    const { modules, upstream, blobs } = createModuleParts()
    Object.assign(upstream, { path, location: `https://files.example.test/a.tar.gz//${folder}` })
    expect(await failureOf(modules.get(everything, net, newCall()))).toMatchObject({
      code: 'MODULE_INVALID',
      message: expect.stringContaining(JSON.stringify(folder.replace('*/', ''))),
    })
    for await (const { digest } of blobs.list()) expect.fail(`${digest} is held`)
    Object.assign(upstream, { path: 'sub/main.tf', location: 'https://files.example.test/a.tar.gz//sub' })
    expect(await modules.get(everything, net, newCall())).toMatchObject({
      outcome: 'miss',
      value: { subfolder: 'sub' },
    })
  })

  it('with the same spelling is served', async () => {
    const { modules, upstream } = createModuleParts()
    Object.assign(upstream, { path: 'a%20b/c/main.tf', location: 'https://files.example.test/a.tar.gz//a%20b/c' })
    expect((await modules.get(everything, net, newCall())).value).toMatchObject({ subfolder: 'a%20b/c' })
  })
})

describe('a module of a repository', () => {
  const commit = 'abcdef1234'.repeat(4)

  it('from a branch is checked again when the clock was set back', async () => {
    const { modules, upstream, clock } = createModuleParts()
    const location = 'git::https://git.example.test/net.git//sub?ref=main'
    Object.assign(upstream, { commit, current: commit, location, moving: true })
    const { value } = await modules.get(everything, net, newCall())
    const moved = '1'.repeat(40)
    Object.assign(upstream, { commit: moved, current: moved, text: '# two\n' })
    // Still fresh: nobody is asked.
    expect((await modules.get(everything, net, newCall())).value.digest).toBe(value.digest)
    clock.advance(-36_000_000)
    await modules.get(everything, net, newCall())
    await modules.idle()
    expect((await modules.get(everything, net, newCall())).value.revision).toMatchObject({ commit: moved })
  })

  it.each([
    ['a tag that names what it named', '?ref=v1', commit],
    ['a commit by its id', `?ref=${commit}`, undefined],
    ['a commit by the first digits of its id', `?ref=${commit.slice(0, 8)}`, undefined],
  ])('by %s did not move', async (_, query, current) => {
    const { modules, upstream, clock, observed, lines } = createModuleParts()
    Object.assign(upstream, { commit, current, location: `git::https://git.example.test/net.git${query}` })
    await modules.get(everything, net, newCall())
    clock.advance(freshness.freshForMs)
    expect(await modules.get(everything, net, newCall())).toMatchObject({ outcome: 'hit' })
    await modules.idle()
    expect([observed, lines.map(({ msg }) => msg)]).toEqual([[], ['fetched a module']])
  })

  it('from a tag that was moved is reported with both commits, once while it is fresh', async () => {
    const { modules, upstream, clock, observed, lines } = createModuleParts()
    const current = '1'.repeat(40)
    Object.assign(upstream, { commit, current, location: 'git::https://git.example.test/net.git?ref=v1' })
    await modules.get(everything, net, newCall())
    clock.advance(freshness.freshForMs)
    for (let turn = 0; turn < 3; turn++) {
      expect((await modules.get(everything, net, newCall())).value).toMatchObject({ revision: { commit } })
      await modules.idle()
    }
    expect(observed).toEqual(['changed'])
    const told = lines.filter(({ level }) => level === 'error')
    expect(told).toEqual([expect.objectContaining({ held: commit, offered: current })])
  })
})

describe('a module whose archive was evicted', () => {
  async function evict(parts: ReturnType<typeof createModuleParts>): Promise<void> {
    const record = await parts.cachedModules.find(net)
    await withLock(parts.cachedModules, net, (locked) => locked.deleteItem(''))
    await parts.blobs.delete(record?.state.digest ?? '')
  }

  it('is fetched again for clients that know its location, and HEAD knows it', async () => {
    const parts = createModuleParts()
    const { modules, upstream } = parts
    const { digest } = (await modules.get(everything, net, newCall())).value
    await evict(parts)
    expect(await modules.describeArchive(everything, net, digest)).toEqual({
      value: { digest, size: undefined },
      outcome: 'miss',
    })
    await using blob = (await modules.openArchive(everything, net, digest, newCall())).value
    expect([blob.digest, upstream.opened]).toEqual([digest, 2])
  })

  it('must come back unchanged', async () => {
    const parts = createModuleParts()
    await parts.modules.get(everything, net, newCall())
    await evict(parts)
    parts.upstream.text = '# other\n'
    expect(await failureOf(parts.modules.get(everything, net, newCall()))).toMatchObject({ code: 'RELEASE_CHANGED' })
    await withLock(parts.cachedModules, net, (locked) => locked.clear({ forget: true }))
    parts.clock.advance(20_000)
    expect(await parts.modules.get(everything, net, newCall())).toMatchObject({ outcome: 'miss' })
  })

  it('may not come back with other files under another spelling', async () => {
    const parts = createModuleParts()
    await parts.modules.get(everything, net, newCall())
    const get = (name: string) => parts.modules.get(everything, moduleId(name), newCall())
    parts.upstream.text = '# other\n'
    expect(await failureOf(get('Net'))).toMatchObject({ code: 'RELEASE_CHANGED' })
    await evict(parts)
    expect(await failureOf(get('NET'))).toMatchObject({ code: 'RELEASE_CHANGED' })
    parts.upstream.text = '# one\n'
    expect(await get('neT')).toMatchObject({ outcome: 'miss' })
  })

  it('is not listed as cached', async () => {
    const parts = createModuleParts()
    await parts.modules.get(everything, net, newCall())
    await evict(parts)
    expect(await parts.cachedModules.cachedVersions(net.address)).toEqual([])
    expect(parts.inventory.count('module')).toBe(0)
  })
})

it('a module that was just located counts as used, and can be evicted all the same', async () => {
  const { modules, holds, used } = createModuleParts()
  const { digest } = (await modules.get(everything, net, newCall())).value
  expect(used).toEqual(['registry.example.test/acme/net/aws 1.0.0 0'])
  expect(holds.isHeld(digest)).toBe(false)
})
