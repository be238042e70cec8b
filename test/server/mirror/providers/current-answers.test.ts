import { describe, expect, it } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import type { CacheResult } from '../../../../src/server/mirror/call.ts'
import { Epochs } from '../../../../src/server/mirror/epochs.ts'
import { parsePackageHash } from '../../../../src/terraform/protocol/package-hash.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { formatProviderAddress } from '../../../../src/terraform/protocol/provider-address.ts'
import { assertVersion } from '../../../../src/terraform/protocol/versions/version.ts'
import { writeTo } from '../locked-writes.ts'
import {
  createParts,
  everything,
  failureOf,
  fakeHasher,
  freshness,
  gadget,
  newCall,
  settle,
  type TestParts,
  v1,
  widget,
  widgetV1,
} from '../parts-fixture.ts'
import { outage } from '../scripted-upstream.ts'

const YEAR = 365 * 86_400_000

const questions = {
  'index.json': ({ providers }: TestParts): Promise<CacheResult<unknown>> =>
    providers.listVersions(everything, widget, newCall()),
  'VERSION.json': ({ providers }: TestParts): Promise<CacheResult<unknown>> =>
    providers.listPackages(everything, widgetV1, newCall()),
}
type Question = keyof typeof questions

async function download({ providers }: TestParts, version = v1, platform = 'linux_amd64'): Promise<void> {
  const id = { address: widget, version, platform: parsePlatform(platform) }
  const { value } = await providers.openArchive(everything, id, newCall())
  await value[Symbol.asyncDispose]()
}

/** Version 1.0.0, of which everything has been asked for once. */
async function asked(options: Parameters<typeof createParts>[0] = {}): Promise<TestParts> {
  const parts = createParts(options)
  await parts.upstream.publish('1.0.0')
  for (const ask of Object.values(questions)) await ask(parts)
  return parts
}

/** The same, with one archive held and its hashes known. */
async function held(options: Parameters<typeof createParts>[0] = {}): Promise<TestParts> {
  const parts = await asked(options)
  await download(parts)
  const { digest } = (await parts.cachedProviders.find(widgetV1)).archives.get('linux_amd64') ?? {}
  if (digest === undefined) throw new Error('nothing is held')
  if (options?.hasher === undefined) await expect.poll(() => parts.hashes.find(digest)).toBeDefined()
  for (const ask of Object.values(questions)) await ask(parts)
  return parts
}

/** The answer that is kept, with the promise that it makes. */
async function keep(
  parts: TestParts,
  question: Question,
): Promise<CacheResult<unknown> & { isCurrent: () => boolean }> {
  const { isCurrent, ...answer } = await questions[question](parts)
  if (isCurrent === undefined) throw new Error(`the ${answer.outcome} says nothing of how long it holds`)
  return { ...answer, isCurrent }
}

const both: Question[] = ['index.json', 'VERSION.json']

describe.each(both)('an answer with %s that says that it is current', (question) => {
  it('is what the next request would get without asking the origin, up to the last millisecond', async () => {
    const parts = await asked()
    const kept = await keep(parts, question)
    parts.upstream.asked.length = 0
    parts.clock.advance(freshness.freshForMs - 1)
    expect(kept.isCurrent()).toBe(true)
    expect(await questions[question](parts)).toMatchObject({ value: kept.value, outcome: 'hit' })
    expect(parts.upstream.asked).toEqual([])
    parts.clock.advance(1)
    expect(kept.isCurrent()).toBe(false)
  })

  it('is outdated if the clock was set back', async () => {
    const parts = await asked()
    const kept = await keep(parts, question)
    parts.clock.advance(-1)
    expect(kept.isCurrent()).toBe(false)
  })

  it('is always a hit, never a miss, coalesced or stale', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    const first = await Promise.all([questions[question](parts), questions[question](parts)])
    parts.clock.advance(freshness.freshForMs)
    const down = (): never => {
      throw outage()
    }
    parts.upstream.beforeVersions = down
    parts.upstream.beforeRelease = down
    const stale = [await questions[question](parts), await questions[question](parts)]
    expect([...first, ...stale].map(({ outcome }) => outcome)).toEqual(['miss', 'coalesced', 'stale', 'stale'])
    expect([...first, ...stale].filter(({ isCurrent }) => isCurrent !== undefined)).toEqual([])
  })

  it('is outdated when an archive of the provider is cached', async () => {
    const parts = await asked()
    const kept = await keep(parts, question)
    await download(parts)
    expect(kept.isCurrent()).toBe(false)
  })

  it('is not affected by other providers', async () => {
    const parts = await asked()
    const kept = await keep(parts, question)
    await parts.providers.listVersions(everything, gadget, newCall())
    expect(kept.isCurrent()).toBe(true)
  })

  it('lasts for years in a sealed mirror', async () => {
    const parts = createParts({ ...(await held()), upstreamFor: () => undefined })
    const kept = await keep(parts, question)
    parts.clock.advance(YEAR)
    expect(kept.isCurrent()).toBe(true)
    expect((await questions[question](parts)).value).toEqual(kept.value)
  })

  it('is outdated when anything about the provider is recorded, even while it is being made', async () => {
    const parts = await held()
    const kept = await keep(parts, question)
    const { release } = await parts.cachedProviders.find(widgetV1)
    if (release === undefined) throw new Error('nothing is held')
    const answering = keep(parts, question)
    await writeTo(parts.cachedProviders).saveRelease(widgetV1, release)
    expect(kept.isCurrent()).toBe(false)
    expect((await answering).isCurrent()).toBe(false)
  })
})

describe('VERSION.json is not said to be current', () => {
  it('until the h1 of a cached archive is computed', async () => {
    const computed = Promise.withResolvers<void>()
    const h1 = parsePackageHash(`h1:${'T'.repeat(43)}=`)
    if (h1 === undefined) throw new Error('not a hash')
    const hasher = { ...fakeHasher(), hash: () => computed.promise.then(() => ({ hashes: [h1] })) }
    const parts = await held({ hasher })
    const ask = () => questions['VERSION.json'](parts)
    expect((await ask()).isCurrent).toBeUndefined()
    computed.resolve()
    await expect.poll(async () => (await ask()).isCurrent?.()).toBe(true)
    expect(JSON.stringify((await ask()).value)).toContain(h1)
  })

  it('for longer than a missing platform is remembered', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', 'absent')
    await questions['VERSION.json'](parts)
    const kept = await keep(parts, 'VERSION.json')
    parts.clock.advance(freshness.notFoundForMs)
    expect(kept.isCurrent()).toBe(false)
  })

  it('while its record cannot be written', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    const put = parts.records.put.bind(parts.records)
    parts.records.put = () => Promise.reject(new MirrorError('STORAGE_FULL', 'full', { operation: 'write' }))
    expect((await questions['VERSION.json'](parts)).isCurrent).toBeUndefined()
    expect((await questions['VERSION.json'](parts)).isCurrent).toBeUndefined()
    parts.records.put = put
    await questions['VERSION.json'](parts)
    expect((await questions['VERSION.json'](parts)).isCurrent?.()).toBe(true)
  })

  it('when it is old and being checked, nor after a refused change', async () => {
    const parts = await held()
    const kept = await keep(parts, 'VERSION.json')
    parts.clock.advance(freshness.freshForMs)
    await parts.upstream.publish('1.0.0', { generation: 2 })
    expect((await questions['VERSION.json'](parts)).isCurrent).toBeUndefined()
    await parts.releases.idle()
    expect(parts.observed).toContain('changed')
    expect(kept.isCurrent()).toBe(false)
    expect((await keep(parts, 'VERSION.json')).value).toEqual(kept.value)
  })

  it('after an inferred platform turned out to be missing', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', outage())
    await questions['VERSION.json'](parts)
    const kept = await keep(parts, 'VERSION.json')
    parts.upstream.platformFaults.set('darwin_arm64', 'absent')
    await parts.releases.refresh(widgetV1, newCall())
    expect(kept.isCurrent()).toBe(false)
    expect((await questions['VERSION.json'](parts)).value).not.toEqual(kept.value)
  })

  it('after the release grew', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0', { platforms: ['linux_amd64'] })
    await questions['VERSION.json'](parts)
    const kept = await keep(parts, 'VERSION.json')
    await parts.upstream.publish('1.0.0', { platforms: ['linux_amd64', 'linux_arm64'] })
    parts.clock.advance(freshness.freshForMs - 1)
    await parts.releases.refresh(widgetV1, newCall())
    expect(kept.isCurrent()).toBe(false)
  })
})

it('a list is outdated when a request for a new version has refreshed it', async () => {
  const parts = await asked()
  const kept = await keep(parts, 'index.json')
  await parts.upstream.publish('1.1.0')
  parts.clock.advance(1)
  await parts.providerLists.getVersion({ address: widget, version: assertVersion('1.1.0') }, newCall())
  expect(kept.isCurrent()).toBe(false)
  expect((await questions['index.json'](parts)).value).toEqual(['1.0.0', '1.1.0'])
})

it('a list is outdated when the origin says that the provider is gone', async () => {
  const parts = await held()
  const kept = await keep(parts, 'index.json')
  parts.upstream.withdraw('1.0.0')
  parts.clock.advance(1)
  await failureOf(
    parts.providers.listPackages(everything, { address: widget, version: assertVersion('9.9.9') }, newCall()),
  )
  expect(kept.isCurrent()).toBe(false)
})

describe('epochs', () => {
  it('one that was taken during a change ends with it', async () => {
    const parts = await held()
    const archive = (await parts.cachedProviders.find(widgetV1)).archives.get('linux_amd64')
    if (archive === undefined) throw new Error('nothing is held')
    const { cachedProviders, records } = createParts(parts)
    const children = records.children.bind(records)
    const gate = Promise.withResolvers<void>()
    records.children = async (prefix) => {
      if (prefix.at(-1) === 'versions') await gate.promise
      return children(prefix)
    }
    void cachedProviders.installableVersions(widget)
    const saving = writeTo(cachedProviders).saveArchive(
      { ...widgetV1, platform: parsePlatform('linux_amd64') },
      archive,
    )
    await settle()
    // The record is written, but the list of what can be installed is still to be changed.
    const last = cachedProviders.epochs.of(formatProviderAddress(widget))
    gate.resolve()
    await saving
    expect(last.isCurrent).toBe(false)
  })

  it('one that was dropped for lack of memory counts as ended', () => {
    const epochs = new Epochs()
    const first = epochs.of(formatProviderAddress(widget))
    for (let each = 0; each < 5_000; each++) epochs.of(`registry.example.test/acme/p${each}`)
    expect(first.isCurrent).toBe(false)
    expect(epochs.of(formatProviderAddress(widget)).isCurrent).toBe(true)
  })
})
