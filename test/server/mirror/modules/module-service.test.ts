import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { createBackgroundRequestContext } from '../../../../src/server/mirror/request-context.ts'
import type { ParentMirror } from '../../../../src/server/upstream/parent-upstream.ts'
import type { ModuleDownloadLocation } from '../../../../src/terraform/protocol/module-location.ts'
import { withVersionLock } from '../locked-writes.ts'
import { captureRejection, createTestContext, testFreshness, unrestrictedView } from '../parts-fixture.ts'
import { createAcmeModuleId, createModuleTestParts, moduleHostUnreachableError } from '../scripted-module-upstream.ts'

const net = createAcmeModuleId('net')

describe('slow module fetches', () => {
  it("a module is fetched, updated and refreshed even if each request outlasts a client's deadline", async () => {
    const { modules, archives, upstream, clock, records, blobs } = createModuleTestParts({ deadlineMs: 1 })
    upstream.beforeMetadata = (signal) => sleep(20, undefined, { signal })
    for (const commit of ['a'.repeat(40), 'b'.repeat(40)]) {
      Object.assign(upstream, { moving: true, commit, current: commit, text: commit })
      clock.advance(testFreshness.freshForMs)
      await modules.get(unrestrictedView, net, createTestContext())
      await modules.idle()
      expect((await archives.find(net))?.state.revision).toMatchObject({ commit })
    }
    const withoutList = createModuleTestParts({ deadlineMs: 1, records, blobs })
    withoutList.upstream.beforeMetadata = upstream.beforeMetadata
    await withoutList.archives.refetch(net, { hops: [], replace: true })
    expect(withoutList.upstream.opened).toBe(1)
  })

  it.each([
    ['a branch at a parent that responds', { moving: true, responds: true }, 'miss'],
    ['a branch at a silent parent', { moving: true, responds: false }, 'stale'],
    ['a tag', { moving: false, responds: true }, 'hit'],
  ])(
    'a sidecar waits beyond the grace period only for a responsive parent: %s',
    async (_, { moving, responds }, outcome) => {
      const waitFor: ParentMirror['waitFor'] = async (done) => responds && Boolean(await done)
      const parent = { waitFor } as ParentMirror
      const { archives, upstream, clock } = createModuleTestParts({ parent })
      upstream.moving = moving
      await archives.get(net, createTestContext())
      clock.advance(testFreshness.freshForMs)
      upstream.text = '# two'
      upstream.beforeOpen = () => sleep(2 * testFreshness.graceMs)
      expect(await archives.get(net, createTestContext())).toMatchObject({ outcome })
      await archives.idle()
    },
  )

  it('a retry for an overdue location gets a timeout, with which exec may fall back to the origin', async () => {
    const { modules, upstream } = createModuleTestParts({ deadlineMs: 1 })
    const gate = Promise.withResolvers<void>()
    upstream.beforeMetadata = () => gate.promise
    const locate = () => captureRejection(modules.locate(unrestrictedView, net, createTestContext(20)))
    expect(await locate()).toMatchObject({ code: 'MODULE_PENDING' })
    expect(await locate()).toMatchObject({ code: 'UPSTREAM_TIMEOUT' })
    gate.resolve()
    await modules.idle()
    expect(await modules.get(unrestrictedView, net, createTestContext())).toMatchObject({ outcome: 'hit' })
  })

  it('a slow module fetch returns MODULE_PENDING at the deadline, and finishes in the background', async () => {
    const { modules, upstream } = createModuleTestParts()
    const gate = Promise.withResolvers<void>()
    upstream.beforeOpen = () => gate.promise
    expect(await captureRejection(modules.get(unrestrictedView, net, createTestContext(50)))).toMatchObject({
      code: 'MODULE_PENDING',
    })
    gate.resolve()
    await modules.idle()
    expect(await modules.get(unrestrictedView, net, createTestContext())).toMatchObject({ outcome: 'hit' })
    expect(upstream.opened).toBe(1)
  })

  it("a module's download location is returned while its archive is still being fetched", async () => {
    const { modules, upstream } = createModuleTestParts()
    const gate = Promise.withResolvers<void>()
    upstream.beforeOpen = () => gate.promise
    const located = await modules.locate(unrestrictedView, net, createTestContext(50))
    expect([located.value, located.outcome]).toEqual([{ subfolder: 'sub', digest: undefined }, 'miss'])
    const opening = modules.openLatestArchive(unrestrictedView, net, createTestContext())
    gate.resolve()
    await using archive = (await opening).value
    expect(archive.size).toBeGreaterThan(0)
    expect((await modules.locate(unrestrictedView, net, createTestContext())).value.digest).toBe(archive.digest)
    expect(upstream.opened).toBe(1)
  })

  it('a failed background fetch of a module is reported to retrying clients, and repeated later', async () => {
    const { modules, upstream, clock } = createModuleTestParts()
    const gate = Promise.withResolvers<void>()
    upstream.beforeOpen = () => gate.promise
    await captureRejection(modules.get(unrestrictedView, net, createTestContext(50)))
    gate.reject(moduleHostUnreachableError())
    await modules.idle()
    for (let attempt = 0; attempt < 3; attempt++)
      expect(await captureRejection(modules.get(unrestrictedView, net, createTestContext()))).toMatchObject({
        code: 'UPSTREAM_UNREACHABLE',
      })
    expect(upstream.opened).toBe(1)
    upstream.beforeOpen = async () => undefined
    clock.advance(10_000)
    expect(await modules.get(unrestrictedView, net, createTestContext())).toMatchObject({ outcome: 'miss' })
  })

  it('a module fetch that failed while its client was waiting is retried by the next request', async () => {
    const { modules, upstream } = createModuleTestParts()
    upstream.beforeOpen = () => Promise.reject(moduleHostUnreachableError())
    await captureRejection(modules.get(unrestrictedView, net, createTestContext()))
    upstream.beforeOpen = async () => undefined
    expect(await modules.get(unrestrictedView, net, createTestContext())).toMatchObject({ outcome: 'miss' })
  })

  it('a module download that exceeds its time limit fails with UPSTREAM_TIMEOUT', async () => {
    const { modules, upstream } = createModuleTestParts({ filesMs: 50 })
    upstream.beforeOpen = (signal) =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
    expect(await captureRejection(modules.get(unrestrictedView, net, createTestContext()))).toMatchObject({
      code: 'UPSTREAM_TIMEOUT',
      message: expect.stringContaining('acme/net/aws 1.0.0: its source did not respond completely within 0.05 seconds'),
    })
  })

  it('up to eight modules from one host are fetched concurrently', async () => {
    const { modules, upstream } = createModuleTestParts()
    upstream.beforeOpen = () => new Promise((resolve) => setTimeout(resolve, 20))
    await Promise.all(
      Array.from({ length: 30 }, (_, count) =>
        modules.get(unrestrictedView, createAcmeModuleId(`net${count}`), createTestContext()),
      ),
    )
    expect([upstream.opened, upstream.maxConcurrent]).toEqual([30, 8])
  })

  it("a hanging host does not delay an origin's modules from other hosts, up to sixteen in total", async () => {
    const { modules, upstream } = createModuleTestParts()
    const gate = Promise.withResolvers<void>()
    upstream.beforeOpen = () => gate.promise
    const running: number[] = []
    const fetches: Promise<unknown>[] = []
    for (const host of ['first', 'second', 'third']) {
      upstream.location = `git::https://${host}.example.test/net.git`
      for (let count = 0; count < 17; count++)
        fetches.push(modules.get(unrestrictedView, createAcmeModuleId(`${host}${count}`), createTestContext()))
      // Nothing here does I/O, so whatever can start has started after one turn of the event loop.
      await setImmediate()
      running.push(upstream.concurrent)
    }
    gate.resolve()
    await Promise.allSettled(fetches)
    expect(running).toEqual([8, 16, 16])
  })

  it('a hanging git host gets sixteen checks for moved tags, and delays no check at another host', async () => {
    const { modules, upstream, clock } = createModuleTestParts()
    const get = (name: string) => modules.get(unrestrictedView, createAcmeModuleId(name), createTestContext())
    const names = Array.from({ length: 17 }, (_, count) => `net${count}`)
    upstream.commit = 'a'.repeat(40)
    for (const name of [...names, 'other']) await get(name)
    const gate = Promise.withResolvers<undefined>()
    const checked: string[] = []
    upstream.currentCommit = ({ source }: ModuleDownloadLocation) => {
      checked.push(source.url.host)
      return gate.promise
    }
    clock.advance(testFreshness.freshForMs)
    upstream.location = 'git::https://hanging.example.test/net.git?ref=v1.0.0'
    await Promise.all(names.map(get))
    await setImmediate()
    expect(checked.splice(0)).toHaveLength(16)
    upstream.location = 'git::https://other.example.test/net.git?ref=v1.0.0'
    await get('other')
    await expect.poll(() => checked).toEqual(['other.example.test'])
    gate.resolve(undefined)
    await modules.idle()
  })
})

describe.each([
  ['a host', 8, () => 'files'],
  ['an origin', 16, (name: string) => name],
])('when jobs use all the fetches of %s', (_, limit, hostOf) => {
  it.each([
    ['a new module', 'new'],
    ["a module that a job's fetch is queued for", `job${limit + 3}`],
  ])('a client that needs %s goes next', async (_, wanted) => {
    const { modules, upstream } = createModuleTestParts()
    const started: string[] = []
    const [first, rest] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const open = upstream.open.bind(upstream)
    upstream.open = async (location, request) => {
      const count = started.push(location.source.url.pathname)
      await (count === 1 ? first : rest).promise
      return await open(location, request)
    }
    const fetches: Promise<unknown>[] = []
    const fetch = async (name: string, context = createBackgroundRequestContext(new AbortController().signal)) => {
      upstream.location = `https://${hostOf(name)}.example.test/${name}.zip//sub`
      fetches.push(modules.get(unrestrictedView, createAcmeModuleId(name), context))
      await setImmediate()
    }
    for (let count = 0; count < limit + 4; count++) await fetch(`job${count}`)
    await fetch(wanted, createTestContext())
    expect(started).toHaveLength(limit)
    first.resolve()
    await expect.poll(() => started.length).toBeGreaterThan(limit)
    rest.resolve()
    await Promise.all(fetches)
    expect(started[limit]).toBe(`/${wanted}.zip`)
  })
})

describe('module usage', () => {
  it('a module gets a hit when its archive is opened, not when its location is requested', async () => {
    const { modules, used } = createModuleTestParts()
    const { value } = await modules.get(unrestrictedView, net, createTestContext())
    await modules.describeArchive(unrestrictedView, net, value.digest)
    const { value: blob } = await modules.openArchive(unrestrictedView, net, value.digest, createTestContext())
    await blob[Symbol.asyncDispose]()
    await captureRejection(
      modules.openArchive(unrestrictedView, net, 'a'.repeat(64) as typeof value.digest, createTestContext()),
    )
    expect(used).toEqual(['registry.example.test/acme/net/aws 1.0.0 0', 'registry.example.test/acme/net/aws 1.0.0 1'])
  })
})

describe('a module whose archive was lost', () => {
  it('a lost module archive is fetched again with the same digest', async () => {
    const { modules, upstream, blobs } = createModuleTestParts()
    const { value } = await modules.get(unrestrictedView, net, createTestContext())
    expect(value).toMatchObject({ subfolder: 'sub', files: 1, source: 'https://files.example.test/a.tar.gz' })
    await blobs.delete(value.digest)
    const result = await modules.openArchive(unrestrictedView, net, value.digest, createTestContext())
    await result.value[Symbol.asyncDispose]()
    expect([result.value.digest, upstream.opened]).toEqual([value.digest, 2])
  })

  it('a lost module is rejected with both digests if its files have changed at the origin', async () => {
    const { modules, upstream, blobs } = createModuleTestParts()
    const { value } = await modules.get(unrestrictedView, net, createTestContext())
    await blobs.delete(value.digest)
    upstream.text = '# two\n'
    expect(await captureRejection(modules.get(unrestrictedView, net, createTestContext()))).toMatchObject({
      code: 'RELEASE_CHANGED',
      fields: { held: value.tarDigest, offered: expect.stringMatching(/^[0-9a-f]{64}$/) },
    })
    upstream.text = '# one\n'
    expect(await modules.get(unrestrictedView, net, createTestContext())).toMatchObject({
      value: { digest: value.digest },
    })
  })
})

describe("the subdirectory in a module's source", () => {
  it.each([
    ['nope', 'sub/main.tf'],
    ['su', 'sub/main.tf'],
    ['sub/main.tf', 'sub/main.tf'],
    // Clients use the directory name literally, without decoding it.
    ['a%20b', 'a b/main.tf'],
    ['*/nope', 'sub/main.tf'],
  ])(
    'a module with source //%s but only the file %s is rejected until the registry corrects the source',
    async (subdirectory, path) => {
      const { modules, upstream, blobs } = createModuleTestParts()
      Object.assign(upstream, { path, location: `https://files.example.test/a.tar.gz//${subdirectory}` })
      expect(await captureRejection(modules.get(unrestrictedView, net, createTestContext()))).toMatchObject({
        code: 'MODULE_INVALID',
        message: expect.stringContaining(JSON.stringify(subdirectory.replace('*/', ''))),
      })
      for await (const { digest } of blobs.list()) expect.fail(`${digest} is held`)
      Object.assign(upstream, { path: 'sub/main.tf', location: 'https://files.example.test/a.tar.gz//sub' })
      expect(await modules.get(unrestrictedView, net, createTestContext())).toMatchObject({
        outcome: 'miss',
        value: { subfolder: 'sub' },
      })
    },
  )

  it('a module is served if its percent-encoded subdirectory exists under that literal name', async () => {
    const { modules, upstream } = createModuleTestParts()
    Object.assign(upstream, { path: 'a%20b/c/main.tf', location: 'https://files.example.test/a.tar.gz//a%20b/c' })
    expect((await modules.get(unrestrictedView, net, createTestContext())).value).toMatchObject({
      subfolder: 'a%20b/c',
    })
  })
})

describe('modules from git repositories', () => {
  const commit = 'abcdef1234'.repeat(4)

  it("a module's branch is checked for new commits after the clock was set back", async () => {
    const { modules, upstream, clock } = createModuleTestParts()
    const location = 'git::https://git.example.test/net.git//sub?ref=main'
    Object.assign(upstream, { commit, current: commit, location, moving: true })
    const { value } = await modules.get(unrestrictedView, net, createTestContext())
    const moved = '1'.repeat(40)
    Object.assign(upstream, { commit: moved, current: moved, text: '# two\n' })
    // Still fresh, so the repository is not queried.
    expect((await modules.get(unrestrictedView, net, createTestContext())).value.digest).toBe(value.digest)
    clock.advance(-36_000_000)
    await modules.get(unrestrictedView, net, createTestContext())
    await modules.idle()
    expect((await modules.get(unrestrictedView, net, createTestContext())).value.revision).toMatchObject({
      commit: moved,
    })
  })

  it.each([
    ['an unchanged tag', '?ref=v1', commit],
    ['a full commit ID', `?ref=${commit}`, undefined],
    ['an abbreviated commit ID', `?ref=${commit.slice(0, 8)}`, undefined],
  ])('a module whose ref is %s is not reported as changed', async (_, query, current) => {
    const { modules, upstream, clock, observed, lines } = createModuleTestParts()
    Object.assign(upstream, { commit, current, location: `git::https://git.example.test/net.git${query}` })
    await modules.get(unrestrictedView, net, createTestContext())
    clock.advance(testFreshness.freshForMs)
    expect(await modules.get(unrestrictedView, net, createTestContext())).toMatchObject({ outcome: 'hit' })
    await modules.idle()
    expect([observed, lines.map(({ msg }) => msg)]).toEqual([[], ['fetched a module']])
    expect(lines).toMatchObject([{ verification: expect.stringContaining('trusted on first use') }])
  })

  it("a module's moved tag is reported once with both commits, and the cached commit is still served", async () => {
    const { modules, upstream, clock, observed, lines } = createModuleTestParts()
    const current = '1'.repeat(40)
    Object.assign(upstream, { commit, current, location: 'git::https://git.example.test/net.git?ref=v1' })
    await modules.get(unrestrictedView, net, createTestContext())
    clock.advance(testFreshness.freshForMs)
    for (let attempt = 0; attempt < 3; attempt++) {
      expect((await modules.get(unrestrictedView, net, createTestContext())).value).toMatchObject({
        revision: { commit },
      })
      await modules.idle()
    }
    expect(observed).toEqual(['changed'])
    const errors = lines.filter(({ level }) => level === 'error')
    expect(errors).toEqual([expect.objectContaining({ held: commit, offered: current })])
  })
})

describe('a module whose archive was evicted', () => {
  async function evict(parts: ReturnType<typeof createModuleTestParts>): Promise<void> {
    const record = await parts.moduleStore.find(net)
    await withVersionLock(parts.moduleStore, net, (locked) => locked.deleteItem(''))
    await parts.blobs.delete(record?.state.digest ?? '')
  }

  it('an evicted module can still be described and downloaded by its digest', async () => {
    const parts = createModuleTestParts()
    const { modules, upstream } = parts
    const { digest } = (await modules.get(unrestrictedView, net, createTestContext())).value
    await evict(parts)
    expect(await modules.describeArchive(unrestrictedView, net, digest)).toEqual({
      value: { digest, size: undefined },
      outcome: 'miss',
    })
    await using blob = (await modules.openArchive(unrestrictedView, net, digest, createTestContext())).value
    expect([blob.digest, upstream.opened]).toEqual([digest, 2])
  })

  it('an evicted module is rejected if its files have changed, until its digest is forgotten', async () => {
    const parts = createModuleTestParts()
    await parts.modules.get(unrestrictedView, net, createTestContext())
    await evict(parts)
    parts.upstream.text = '# other\n'
    expect(await captureRejection(parts.modules.get(unrestrictedView, net, createTestContext()))).toMatchObject({
      code: 'RELEASE_CHANGED',
    })
    await withVersionLock(parts.moduleStore, net, (locked) => locked.clear({ forget: true }))
    parts.clock.advance(20_000)
    expect(await parts.modules.get(unrestrictedView, net, createTestContext())).toMatchObject({ outcome: 'miss' })
  })

  it('a changed module cannot be fetched by using different letter case in its address', async () => {
    const parts = createModuleTestParts()
    await parts.modules.get(unrestrictedView, net, createTestContext())
    const get = (name: string) => parts.modules.get(unrestrictedView, createAcmeModuleId(name), createTestContext())
    parts.upstream.text = '# other\n'
    expect(await captureRejection(get('Net'))).toMatchObject({ code: 'RELEASE_CHANGED' })
    await evict(parts)
    expect(await captureRejection(get('NET'))).toMatchObject({ code: 'RELEASE_CHANGED' })
    parts.upstream.text = '# one\n'
    expect(await get('neT')).toMatchObject({ outcome: 'miss' })
  })

  it('an evicted module is not listed as cached', async () => {
    const parts = createModuleTestParts()
    await parts.modules.get(unrestrictedView, net, createTestContext())
    await evict(parts)
    expect(await parts.moduleStore.cachedVersions(net.address)).toEqual([])
    expect(parts.inventory.count('module')).toBe(0)
  })
})

it('a module that was just fetched counts as used, but is not protected from eviction', async () => {
  const { modules, holds, used } = createModuleTestParts()
  const { digest } = (await modules.get(unrestrictedView, net, createTestContext())).value
  expect(used).toEqual(['registry.example.test/acme/net/aws 1.0.0 0'])
  expect(holds.isHeld(digest)).toBe(false)
})
