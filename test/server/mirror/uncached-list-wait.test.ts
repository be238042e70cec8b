import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { MirrorError } from '../../../src/base/errors.ts'
import type { RequestContext } from '../../../src/server/mirror/request-context.ts'
import { UncachedListWait } from '../../../src/server/mirror/uncached-list-wait.ts'
import { parseProviderAddressText } from '../../../src/terraform/protocol/provider-address.ts'
import {
  createArchiveRecord,
  createModuleRecord,
  createReleaseRecord,
  parseTestModuleId,
  parseTestPackageId,
} from '../cache/inventory/inventory-fixture.ts'
import { createLockingWriter, withVersionLock } from './locked-writes.ts'
import { createProviderTestParts, testFreshness } from './parts-fixture.ts'
import { createAcmeModuleId, createModuleTestParts } from './scripted-module-upstream.ts'

type Kind = 'provider' | 'module'

const { graceMs, deadlineMs } = testFreshness
const NEVER = Number.POSITIVE_INFINITY
/** The grace period, and the millisecond that a timer of 0 takes. */
const AFTER_GRACE_MS = graceMs + 1
const CACHED = ['1.0.0']
const ALL = ['1.0.0', '2.0.0']
const FROM_SIDECAR = { hops: ['sidecar'] }
const FROM_JOB = { cancelSignal: new AbortController().signal }

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

/** Fake timers do not reach the signal of `createDeadline`. */
function createContext(caller: Partial<RequestContext>): RequestContext {
  const controller = new AbortController()
  const end = performance.now() + deadlineMs
  setTimeout(() => controller.abort(), deadlineMs)
  const deadline = { signal: controller.signal, remainingMs: () => Math.max(0, end - performance.now()) }
  return { deadline, hops: [], ...caller }
}

/** A mirror that has records of version 1.0.0 of the items `a`, `b` and `c`, but no lists, as after an import. */
async function createMirror() {
  const uncachedWait = new UncachedListWait({ freshness: () => testFreshness, now: () => performance.now() })
  const providers = createProviderTestParts({ uncachedWait })
  const modules = createModuleTestParts({ uncachedWait })
  for (const version of ALL) await providers.upstream.publish(version)
  for (const name of ['a', 'b', 'c']) {
    const [provider, module] = [`acme/${name} 1.0.0 linux_amd64`, `acme/${name}/aws 1.0.0`]
    const writer = createLockingWriter(providers.providerStore)
    await writer.saveRelease(parseTestPackageId(provider), createReleaseRecord(provider, 'sums'))
    await writer.saveArchive(parseTestPackageId(provider), createArchiveRecord(provider))
    await withVersionLock(modules.moduleStore, parseTestModuleId(module), (each) =>
      each.save(createModuleRecord(module)),
    )
  }
  const listers = {
    provider: async (name: string, context: RequestContext) => {
      const address = parseProviderAddressText(`registry.example.test/acme/${name}`)
      return (await providers.providerLists.list(address, context)).value
    },
    module: async (name: string, context: RequestContext) =>
      (await modules.lists.list(createAcmeModuleId(name).address, context)).value,
  }

  /** Lists an item whose origin takes `originMs`. Returns the versions or the error's code, and the fake time taken. */
  return async (kind: Kind, name: string, originMs: number, caller: Partial<RequestContext> = {}) => {
    const respond = () => new Promise<void>((resolve) => originMs !== NEVER && setTimeout(resolve, originMs))
    providers.upstream.beforeVersions = respond
    modules.upstream.beforeMetadata = respond
    const began = performance.now()
    const listing = listers[kind](name, createContext(caller))
      .catch(({ code }: MirrorError) => code)
      .then((result) => ({ result, ms: performance.now() - began }))
    await vi.advanceTimersByTimeAsync(deadlineMs)
    return await listing
  }
}

describe.each<Kind>(['provider', 'module'])('an imported %s, whose version list is not cached', (kind) => {
  it('a slow origin keeps its whole deadline for each list, so that a range gets the newest version', async () => {
    const list = await createMirror()
    for (const name of ['a', 'b'])
      expect(await list(kind, name, deadlineMs - 1)).toEqual({ result: ALL, ms: deadlineMs - 1 })
  })

  it.each<Kind>(['provider', 'module'])(
    "after a %s's list has outlasted its deadline, the cached versions are listed after the grace period",
    async (firstKind) => {
      const list = await createMirror()
      expect(await list(firstKind, 'a', NEVER)).toEqual({ result: CACHED, ms: deadlineMs })
      for (const name of ['a', 'b'])
        expect(await list(kind, name, NEVER)).toEqual({ result: CACHED, ms: AFTER_GRACE_MS })
    },
  )

  it('an origin that has hung still gives its list within the grace period', async () => {
    const list = await createMirror()
    await list(kind, 'a', NEVER)
    expect(await list(kind, 'b', graceMs - 1)).toEqual({ result: ALL, ms: graceMs - 1 })
  })

  it('a list that arrives within its deadline gives the origin its whole deadline back', async () => {
    const list = await createMirror()
    await list(kind, 'a', NEVER)
    expect(await list(kind, 'b', 5_000)).toEqual({ result: CACHED, ms: AFTER_GRACE_MS })
    expect(await list(kind, 'c', 5_000)).toEqual({ result: ALL, ms: 5_000 })
  })

  it('a job waits the whole deadline for an origin that has hung, and no longer', async () => {
    const list = await createMirror()
    await list(kind, 'a', NEVER)
    expect(await list(kind, 'b', NEVER, FROM_JOB)).toEqual({ result: CACHED, ms: deadlineMs })
    expect(await list(kind, 'c', deadlineMs - 1, FROM_JOB)).toEqual({ result: ALL, ms: deadlineMs - 1 })
  })

  it('a downstream mirror gets the cached versions a second before the deadline', async () => {
    const list = await createMirror()
    expect(await list(kind, 'a', NEVER, FROM_SIDECAR)).toEqual({ result: CACHED, ms: deadlineMs - 1_000 })
    expect(await list(kind, 'b', NEVER, FROM_SIDECAR)).toEqual({ result: CACHED, ms: AFTER_GRACE_MS })
  })

  it("a downstream mirror gets a slow origin's list until a second before the deadline", async () => {
    const list = await createMirror()
    expect(await list(kind, 'a', deadlineMs - 1_001, FROM_SIDECAR)).toMatchObject({ result: ALL })
  })
})

describe.each<Kind>(['provider', 'module'])('a %s without cached versions', (kind) => {
  it('waits for an origin that has hung', async () => {
    const list = await createMirror()
    await list(kind, 'a', NEVER)
    expect(await list(kind, 'new', NEVER)).toEqual({ result: 'UPSTREAM_TIMEOUT', ms: deadlineMs })
    expect(await list(kind, 'other', 5_000)).toEqual({ result: ALL, ms: 5_000 })
  })

  it('gets the whole deadline for a downstream mirror too', async () => {
    const list = await createMirror()
    expect(await list(kind, 'new', deadlineMs - 1, FROM_SIDECAR)).toMatchObject({ result: ALL })
  })
})
