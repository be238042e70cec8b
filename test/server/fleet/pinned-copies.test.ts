import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { GitTestbed, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { CURRENT_PLATFORM } from '../../fixtures/terraform-cli.ts'
import { repetitions } from '../../repetitions.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { expectAdminSuccess, getDigestOrError } from './fleet-client.ts'
import type { TestFleet } from './fleet-fixture.ts'
import {
  LARGE_ITEM_KINDS,
  type LargeItem,
  type LargeItemKind,
  publishLargeItem,
  SMALL_CACHE,
  warmAndPin,
} from './large-items.ts'

const openFleet = useFleetS3Server('memory')
let fleet: TestFleet
let testbed: GitTestbed

const startLarge = () => fleet.start(testbed.options())
const startSmall = (options = {}) => fleet.start({ ...testbed.options(SMALL_CACHE), ...options })
const namesOf = (items: readonly LargeItem[]) => items.map(({ name }) => name).sort()

/** Downloads an item as a client does. Returns a provider's digest, or the text of `main.tf`. */
async function download(mirror: TestMirror, kind: LargeItemKind, name: string): Promise<string | undefined> {
  if (kind === 'repository') return await testbed.clone(mirror, name, 'v1.0.0')
  if (kind === 'module') return (await fetchModuleFiles(mirror, `acme/${name}/aws`, '1.0.0'))['main.tf']
  const response = await mirror.archive(`acme/${name}`, '1.0.0', CURRENT_PLATFORM)
  expect(response.status, getDigestOrError(response)).toBe(200)
  return getDigestOrError(response)
}

/** The items in a mirror's own data directory. */
async function listCopies(mirror: TestMirror): Promise<string[]> {
  const paths = ['packages', 'modules', 'repositories']
  const pages = await Promise.all(paths.map((path) => expectAdminSuccess(mirror, `GET /${path}`)))
  return pages.flatMap(({ items }) => items.map(({ item }: { item: string }) => item)).sort()
}

/** Waits until a replica with two pinned copies has evicted one of them, or has decided to keep them. */
async function listCopiesAfterEviction(replica: TestMirror): Promise<string[]> {
  const hasDecided = async () =>
    replica.logText.includes('the bucket lacks them') || (await listCopies(replica)).length === 1
  await expect.poll(hasDecided).toBe(true)
  return await listCopies(replica)
}

/** Pins a provider that takes over 95% of a replica, which then evicts each unpinned item as soon as it can. */
async function fillWithPins(replica: TestMirror): Promise<LargeItem> {
  const later = await publishLargeItem(testbed, 'provider', 'later', { bytes: 1_905_000 })
  await warmAndPin(replica, 'later', [later])
  // The replica may have evicted it before it was pinned.
  await download(replica, 'provider', 'later')
  return later
}

describe.runIf(findGitHttpBackend())('a replica that is smaller than the pins', () => {
  beforeEach(async () => {
    fleet = await openFleet()
    testbed = await GitTestbed.open()
  })
  afterEach(async () => {
    await fleet[Symbol.asyncDispose]()
    await testbed[Symbol.asyncDispose]()
  })

  test.each<LargeItemKind>(['repository', ...repetitions<LargeItemKind>('provider', 'module')])(
    'evicts a pinned %s only after unpinned items, and restores it without the origin',
    async (kind) => {
      const replica = await startSmall()
      const first = await publishLargeItem(testbed, kind, 'first')
      expect(await warmAndPin(replica, 'first', [first])).toMatch(/pinned as first: 1 cached, /)
      const content = await download(replica, kind, 'first')
      await publishLargeItem(testbed, 'provider', 'unpinned')
      await download(replica, 'provider', 'unpinned')
      await expect.poll(() => listCopies(replica)).toEqual([first.name])

      const later = await fillWithPins(replica)
      await expect.poll(() => listCopies(replica)).toEqual([later.name])
      await testbed.origin.stop()
      expect(await download(replica, kind, 'first')).toBe(content)
    },
  )

  test.each([
    { kind: 'provider', does: 'uploads', stays: 'later' },
    ...repetitions({ kind: 'module', does: 'uploads', stays: 'later' }),
    { kind: 'repository', does: 'keeps', stays: 'first' },
  ] as const)('$does a pinned $kind that the bucket has lost, so that it still installs', async ({ kind, stays }) => {
    const replica = await startSmall()
    const first = await publishLargeItem(testbed, kind, 'first')
    await warmAndPin(replica, 'first', [first])
    const content = await download(replica, kind, 'first')
    for (const name of await fleet.objects('blobs/')) await fleet.bucket.delete(name)

    const later = await fillWithPins(replica)
    expect(await listCopiesAfterEviction(replica)).toContain({ first, later }[stays].name)
    await testbed.origin.stop()
    expect(await download(replica, kind, 'first')).toBe(content)
  })

  test.each<LargeItemKind>(['provider', 'repository', ...repetitions<LargeItemKind>('module')])(
    'keeps a pinned %s for which the bucket has other files',
    async (kind) => {
      const first = await publishLargeItem(testbed, kind, 'first', { code: '# own\n' })
      const directory = testbed.newPath()
      await using single = await startMirror({ ...testbed.options(), directory })
      await download(single, kind, 'first')
      await single.stop()
      await publishLargeItem(testbed, kind, 'first', { code: '# shared\n' })
      await warmAndPin(await startLarge(), 'first', [first])

      const joined = await startSmall({ directory })
      await fillWithPins(joined)
      expect(await listCopiesAfterEviction(joined)).toContain(first.name)
    },
  )

  test('keeps a pinned repository with a release that is missing from the bundle in the bucket', async () => {
    const replica = await startSmall()
    const first = await publishLargeItem(testbed, 'repository', 'first')
    await warmAndPin(replica, 'first', [first])
    await first.repository?.commit({ 'main.tf': '# two' }, { tag: 'v2.0.0' })
    replica.link.fault = (request) => (request.startsWith('PUT blobs/') ? 403 : undefined)
    testbed.expire()
    expect(await testbed.clone(replica, 'first', 'v2.0.0')).toBe('# two')
    await expect.poll(() => replica.logText).toContain('could not upload a git bundle')
    replica.link.fault = undefined

    await fillWithPins(replica)
    expect(await listCopiesAfterEviction(replica)).toContain(first.name)
  })

  test('keeps a pinned repository whose branch is ahead of the bundle, until verify has uploaded it', async () => {
    const replica = await startSmall()
    const first = await publishLargeItem(testbed, 'repository', 'first')
    await warmAndPin(replica, 'first', [first])
    await first.repository?.commit({ 'main.tf': '# two' })
    testbed.expire()
    expect(await testbed.clone(replica, 'first', 'main')).toBe('# two')

    await fillWithPins(replica)
    expect(await listCopiesAfterEviction(replica)).toContain(first.name)
    await testbed.origin.stop()
    expect(await runAdminCommand(replica, 'verify')).toMatchObject({ code: 0 })
    expect(await testbed.clone(await startLarge(), 'first', 'main')).toBe('# two')
  })

  test('serves concurrent downloads of pinned and new providers', async () => {
    const names = ['a', 'b', 'c']
    const items = await Promise.all(names.map((name) => publishLargeItem(testbed, 'provider', name)))
    await publishLargeItem(testbed, 'provider', 'new')
    await warmAndPin(await startLarge(), 'infra', items)
    const replica = await startSmall()
    await download(replica, 'provider', 'a')
    const digests = await Promise.all([...names, 'new'].map((name) => download(replica, 'provider', name)))
    expect(new Set(digests).size).toBe(4)
    await expect.poll(() => listCopies(replica)).toHaveLength(1)
  })

  test.each(['module', 'repository'] as const)(
    'a strict warm follows and pins the dependencies of a new %s, although pinned copies fill the replica',
    async (kind) => {
      const replica = await startSmall()
      await fillWithPins(replica)
      const provider = await publishLargeItem(testbed, 'provider', 'widget', { bytes: 100 })
      const inner = await publishLargeItem(testbed, kind, 'inner', { code: provider.usage, bytes: 100 })
      const outer = await publishLargeItem(testbed, kind, 'outer', { code: inner.usage, bytes: 100 })
      await warmAndPin(replica, 'new', [outer])
      const { items } = await expectAdminSuccess(replica, 'GET /pins/new')
      expect(items.toSorted()).toEqual(namesOf([outer, inner, provider]))
    },
  )

  test('export --pins writes every pinned item', async () => {
    const items = await Promise.all(LARGE_ITEM_KINDS.map((kind) => publishLargeItem(testbed, kind, kind)))
    await warmAndPin(await startLarge(), 'infra', items)
    const replica = await startSmall()
    await fillWithPins(replica)
    await testbed.origin.stop()

    const file = testbed.newPath()
    const exported = await runAdminCommand(replica, 'export', file, '--pins', 'infra', '--strict')
    expect(exported.code, exported.stdout + exported.stderr).toBe(0)
    await using sealed = await testbed.start({ mode: 'sealed' })
    expect(await runAdminCommand(sealed, 'import', file)).toMatchObject({ code: 0 })
    expect(await listCopies(sealed)).toEqual(namesOf(items))
  })

  test('export writes an unpinned item that the replica cannot keep', async () => {
    const replica = await startSmall()
    await fillWithPins(replica)
    await publishLargeItem(testbed, 'module', 'unpinned', { bytes: 100 })
    await download(replica, 'module', 'unpinned')
    await expect.poll(() => listCopies(replica)).toHaveLength(1)
    const { code, stdout, stderr } = await runAdminCommand(replica, 'export', testbed.newPath(), '--strict')
    expect([code, stdout], stderr).toEqual([0, expect.stringContaining('exported 2 items')])
  })
})
