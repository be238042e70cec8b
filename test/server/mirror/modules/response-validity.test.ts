import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { ItemRemover } from '../../../../src/server/cache/inventory/item-remover.ts'
import { ModuleItemRecordStore } from '../../../../src/server/mirror/modules/module-item-records.ts'
import { ModuleService } from '../../../../src/server/mirror/modules/module-service.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import {
  type MirrorRequestOptions,
  startMirror,
  type TestMirror,
  type TestMirrorOptions,
} from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { requestModuleDownload, requestModuleVersions } from '../../../fixtures/module-client.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { bufferBody } from '../../../fixtures/origin/reply.ts'
import { runCommand } from '../../../fixtures/run-command.ts'
import { startSidecarOf } from '../../../fixtures/sidecar.ts'
import { createTokenConfig, withTestToken } from '../../access/two-teams.ts'
import { NO_PINS } from '../../cache/inventory/inventory-fixture.ts'
import { useFleetS3Server } from '../../fleet/fleet.suite.ts'
import { expectAdminSuccess } from '../../fleet/fleet-client.ts'
import { NET_MODULE, publishNetModule } from '../../fleet/fleet-fixture.ts'
import {
  buildExecutableZip,
  buildPublishArguments,
  IN_HOUSE_MODULE,
  inHouseMirrorOptions,
  tempDirectoryWithFiles,
  writeFileTree,
} from '../../in-house/in-house-fixture.ts'
import { createTestContext, ManualClock, testFreshness, unrestrictedView } from '../parts-fixture.ts'
import { createAcmeModuleId, createModuleTestParts, moduleHostUnreachableError } from '../scripted-module-upstream.ts'

const DAY_MS = 86_400_000

describe("the validity of a module's version list", () => {
  type Parts = ReturnType<typeof createModuleTestParts>
  const [v1, v2] = [createAcmeModuleId('net', '1.0.0'), createAcmeModuleId('net', '2.0.0')]
  const item = { kind: 'module', ...v1 } as const
  const list = ({ modules }: Parts) => modules.describeVersions(unrestrictedView, v1.address, createTestContext())

  /** Returns the `isCurrent` of a hit. */
  async function watchList(parts: Parts): Promise<() => boolean> {
    await list(parts)
    const { isCurrent } = await list(parts)
    if (!isCurrent?.()) throw new Error('the list cannot be cached')
    return isCurrent
  }

  async function withCachedVersion(): Promise<Parts> {
    const parts = createModuleTestParts()
    await parts.archives.get(v1, createTestContext())
    return parts
  }

  function createRemover({ moduleStore, holds }: Parts): ItemRemover {
    const itemRecords = [new ModuleItemRecordStore(moduleStore)]
    return new ItemRemover({ purges: undefined, itemRecords, holds, pins: NO_PINS })
  }

  it('a list stays valid until exactly the end of the freshness period, whatever other modules do', async () => {
    const parts = createModuleTestParts()
    const isCurrent = await watchList(parts)
    await parts.archives.get(createAcmeModuleId('dns'), createTestContext())
    parts.clock.advance(testFreshness.freshForMs - 1)
    expect(isCurrent()).toBe(true)
    parts.clock.advance(1)
    expect(isCurrent()).toBe(false)
  })

  it('miss, coalesced and stale lists are never cacheable', async () => {
    const parts = createModuleTestParts()
    const results = await Promise.all([list(parts), list(parts)])
    await parts.archives.get(v1, createTestContext())
    const withoutList = createModuleTestParts(parts)
    parts.clock.advance(testFreshness.freshForMs)
    for (const each of [parts, withoutList]) {
      each.upstream.beforeMetadata = () => Promise.reject(moduleHostUnreachableError())
      results.push(await list(each))
    }
    expect(results.map(({ outcome }) => outcome)).toEqual(['miss', 'coalesced', 'stale', 'stale'])
    expect(results.filter(({ isCurrent }) => isCurrent !== undefined)).toEqual([])
  })

  it('a list is invalidated when a version is cached', async () => {
    const parts = createModuleTestParts()
    const isCurrent = await watchList(parts)
    await parts.archives.get(v1, createTestContext())
    expect(isCurrent()).toBe(false)
  })

  it.each(['evicted', 'displaced', 'purged', 'dropped', 'invalid'] as const)(
    'a list is invalidated when a version is removed as %s',
    async (reason) => {
      const parts = await withCachedVersion()
      const isCurrent = await watchList(parts)
      await createRemover(parts).removeVersion(item, reason, { forget: false })
      expect(isCurrent()).toBe(false)
    },
  )

  it('a list is invalidated by a write that fails, because it may have reached the disk', async () => {
    const parts = await withCachedVersion()
    const isCurrent = await watchList(parts)
    parts.records.delete = () => Promise.reject(new MirrorError('STORAGE_FAILED', 'failed', { operation: 'write' }))
    await expect(createRemover(parts).removeVersion(item, 'purged', { forget: false })).rejects.toThrow('failed')
    expect(isCurrent()).toBe(false)
  })

  it('a list that is built before the last write of a purge with --forget is invalidated', async () => {
    const parts = await withCachedVersion()
    const deleteRecord = parts.records.delete.bind(parts.records)
    let isCurrent = () => true
    parts.records.delete = async (key) => {
      isCurrent = await watchList(parts)
      await deleteRecord(key)
    }
    await createRemover(parts).removeVersion(item, 'purged', { forget: true })
    expect(isCurrent()).toBe(false)
  })

  it('a list is invalidated by a write that ends while the list is being built', async () => {
    const parts = await withCachedVersion()
    const cachedVersions = parts.moduleStore.cachedVersions.bind(parts.moduleStore)
    parts.moduleStore.cachedVersions = async (address) => {
      const versions = await cachedVersions(address)
      await createRemover(parts).removeVersion(item, 'purged', { forget: false })
      return versions
    }
    expect((await list(parts)).isCurrent?.()).toBe(false)
  })

  it("a sealed mirror's list does not expire, but is invalidated when the seed's lost versions change", async () => {
    const parts = createModuleTestParts({ ...(await withCachedVersion()), isSealed: true })
    const lost = { kind: 'module', ...v2 } as const
    const changes = [
      () => parts.lostItems.setGaps([lost]),
      () => parts.lostItems.purgeVersion(lost),
      () => parts.lostItems.setGaps([]),
    ]
    for (const change of changes) {
      const isCurrent = await watchList(parts)
      parts.clock.advance(365 * DAY_MS)
      expect(isCurrent()).toBe(true)
      await change()
      expect(isCurrent()).toBe(false)
    }
  })
})

it.each([
  ['branch', true],
  ['tag', false],
])("a module's location is not repeated once its %s must be checked again", async (_ref, moving) => {
  const parts = createModuleTestParts()
  Object.assign(parts.upstream, { commit: 'a'.repeat(40), moving })
  const locate = () => parts.modules.locate(unrestrictedView, createAcmeModuleId('net'), createTestContext())
  expect((await locate()).isCurrent).toBeUndefined()
  parts.clock.advance(testFreshness.freshForMs - 1)
  const { isCurrent } = await locate()
  expect(isCurrent?.()).toBe(true)
  parts.clock.advance(1)
  expect(isCurrent?.()).toBe(false)
})

describe("a module's version list in the response cache", () => {
  const openFleet = useFleetS3Server('memory')
  const ADDRESS = `${REGISTRY_HOST}/${NET_MODULE}`
  const BAN = { policy: { versions: { [ADDRESS]: '!= 2.0.0' } } }
  const BOTH = ['1.0.0', '2.0.0']

  async function listVersions(mirror: TestMirror, module = ADDRESS, options?: MirrorRequestOptions): Promise<string[]> {
    const { modules } = (await requestModuleVersions(mirror, module, options)).json()
    return modules?.[0].versions.map(({ version }: { version: string }) => version) ?? []
  }

  /** Like `listVersions`, but makes sure that the response comes from the response cache. */
  async function listCachedVersions(...request: Parameters<typeof listVersions>): Promise<string[]> {
    for (let each = 0; each < 2; each++) await listVersions(...request)
    using useCase = vi.spyOn(ModuleService.prototype, 'describeVersions')
    const versions = await listVersions(...request)
    expect(useCase).not.toHaveBeenCalled()
    return versions
  }

  async function run(mirror: TestMirror, ...args: string[]): Promise<void> {
    const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
    expect(code, stdout + stderr).toBe(0)
  }

  /** A mirror whose origin has versions 1.0.0 and 2.0.0, until the test ends. */
  async function start(config: TestMirrorOptions['config'] = {}) {
    const origin = await startOrigin()
    onTestFinished(() => origin[Symbol.asyncDispose]())
    for (const version of BOTH) publishNetModule(origin, version)
    const clock = new ManualClock()
    clock.nowMs = Date.now()
    const mirror = await startMirror({ origin, config, now: clock.now })
    onTestFinished(() => mirror[Symbol.asyncDispose]())
    return { origin, clock, mirror }
  }

  it('a refresh takes effect at once, whether an operator or a request for a new version causes it', async () => {
    const { origin, clock, mirror } = await start()
    publishNetModule(origin, '0.1.0')
    expect(await listCachedVersions(mirror)).toEqual(['0.1.0', ...BOTH])
    origin.withdrawModule(NET_MODULE, '0.1.0')
    await run(mirror, 'refresh', ADDRESS)
    expect(await listCachedVersions(mirror)).toEqual(BOTH)
    origin.withdrawModule(NET_MODULE)
    clock.advance(1)
    await requestModuleDownload(mirror, ADDRESS, '9.0.0')
    expect((await requestModuleVersions(mirror, ADDRESS)).status).toBe(404)
  })

  it('a version that the origin has withdrawn is listed until it is purged', async () => {
    const { origin, clock, mirror } = await start()
    await requestModuleDownload(mirror, ADDRESS, '2.0.0')
    origin.withdrawModule(NET_MODULE, '2.0.0')
    clock.advance(DAY_MS)
    expect(await listCachedVersions(mirror)).toEqual(BOTH)
    await run(mirror, 'purge', `${ADDRESS}@2.0.0`, '--yes')
    expect(await listVersions(mirror)).toEqual(['1.0.0'])
  })

  it('a reload that adds or lifts a ban takes effect at once', async () => {
    const { mirror } = await start()
    expect(await listCachedVersions(mirror)).toEqual(BOTH)
    await mirror.reload(BAN)
    expect(await listCachedVersions(mirror)).toEqual(['1.0.0'])
    await mirror.reload({})
    expect(await listVersions(mirror)).toEqual(BOTH)
  })

  it('an imported version and an imported ban take effect at once', async () => {
    const { mirror: online } = await start()
    const { mirror: sealed } = await start({ mode: 'sealed' })
    const directory = await tempDirectoryWithFiles()
    const transfer = async (name: string) => {
      await run(online, 'export', join(directory, name))
      await run(sealed, 'import', join(directory, name))
    }
    await requestModuleDownload(online, ADDRESS, '1.0.0')
    await transfer('first.tar')
    expect(await listCachedVersions(sealed)).toEqual(['1.0.0'])
    await requestModuleDownload(online, ADDRESS, '2.0.0')
    await transfer('second.tar')
    expect(await listCachedVersions(sealed)).toEqual(BOTH)
    await online.reload(BAN)
    await transfer('ban.tar')
    expect(await listVersions(sealed)).toEqual(['1.0.0'])
  })

  it('a version appears as soon as it has reached its minimum age', async () => {
    const { origin, clock, mirror } = await start({ policy: { minimumAge: '1m' } })
    await listVersions(mirror)
    publishNetModule(origin, '3.0.0')
    await run(mirror, 'refresh', ADDRESS)
    clock.advance(59_999)
    expect(await listCachedVersions(mirror)).toEqual(BOTH)
    clock.advance(1)
    expect(await listVersions(mirror)).toEqual([...BOTH, '3.0.0'])
  })

  it('with ageFromFirstSeen, a version disappears as soon as a download finds no date for it', async () => {
    const { origin, mirror } = await start({ policy: { minimumAge: '1d', ageFromFirstSeen: true } })
    const serveDetails = (version: string, status: number, body: object) =>
      origin.page(REGISTRY_HOST, `/v1/modules/${NET_MODULE}/${version}`, {
        status,
        headers: { 'content-type': 'application/json' },
        body: bufferBody(JSON.stringify(body)),
      })
    // A list looks up only the newest version of a release line.
    publishNetModule(origin, '2.1.0')
    for (const version of ['1.0.0', '2.1.0'])
      serveDetails(version, 200, { version, published_at: '2020-01-01T00:00:00Z' })
    serveDetails('2.0.0', 403, {})
    expect(await listCachedVersions(mirror)).toEqual([...BOTH, '2.1.0'])
    expect((await requestModuleDownload(mirror, ADDRESS, '2.0.0')).status).toBe(404)
    expect(await listVersions(mirror)).toEqual(['1.0.0', '2.1.0'])
  })

  it('each caller gets the list of its own policy, and a revoked token gets none', async () => {
    const tokens = {
      red: createTokenConfig('red', { policy: 'strict' }),
      blue: createTokenConfig('blue', { policy: 'all' }),
    }
    const policies = { all: { modules: {} }, strict: { modules: {}, ...BAN.policy } }
    const { mirror } = await start({ auth: { tokens }, policies })
    expect(await listCachedVersions(mirror, ADDRESS, withTestToken('blue'))).toEqual(BOTH)
    expect(await listCachedVersions(mirror, ADDRESS, withTestToken('red'))).toEqual(['1.0.0'])
    expect((await requestModuleVersions(mirror, ADDRESS)).status).toBe(401)
    await mirror.reload({ auth: { tokens: { red: tokens.red } }, policies })
    expect((await requestModuleVersions(mirror, ADDRESS, withTestToken('blue'))).status).toBe(401)
  })

  it('each request for a cached list is logged and counted', async () => {
    const { mirror } = await start()
    await listCachedVersions(mirror)
    const logged = () => mirror.logLines.filter(({ module, status }) => module === ADDRESS && status === 200)
    await expect.poll(() => logged().map(({ outcome }) => outcome)).toEqual(['miss', 'hit', 'hit'])
    expect(await mirror.metrics()).toMatch(/requests_total\{(?=.*:system\/versions)(?=.*"hit").*\} 2$/m)
  })

  it("a sidecar follows its parent's ban as soon as it has the parent's new list", async () => {
    const { mirror: parent } = await start()
    await using sidecar = await startSidecarOf(parent, REGISTRY_HOST)
    await requestModuleDownload(sidecar, ADDRESS, '2.0.0')
    expect(await listCachedVersions(sidecar)).toEqual(BOTH)
    await parent.reload(BAN)
    await run(sidecar, 'refresh', ADDRESS)
    expect(await listVersions(sidecar)).toEqual(['1.0.0'])
  })

  it('publish and unpublish take effect at once, and a new file of an in-house origin after 2 s', async () => {
    const zip = buildExecutableZip({ 'main.tf': 'locals {}' })
    const root = await tempDirectoryWithFiles({ 'modules/team/network/aws/1.0.0.zip': zip })
    const clock = new ManualClock()
    clock.nowMs = Date.now()
    await using mirror = await startMirror({ ...inHouseMirrorOptions(root), now: clock.now })
    expect(await listCachedVersions(mirror, IN_HOUSE_MODULE)).toEqual(['1.0.0'])
    const files = await tempDirectoryWithFiles({ 'main.tf': '# 2' })
    const published = await runCommand(await buildPublishArguments(mirror, [files, IN_HOUSE_MODULE, '2.0.0']))
    expect(published.code, published.stdout + published.stderr).toBe(0)
    expect(await listCachedVersions(mirror, IN_HOUSE_MODULE)).toEqual(BOTH)
    await run(mirror, 'unpublish', `${IN_HOUSE_MODULE}@1.0.0`, '--yes')
    expect(await listCachedVersions(mirror, IN_HOUSE_MODULE)).toEqual(['2.0.0'])
    await writeFileTree(root, { 'modules/team/network/aws/3.0.0.zip': zip })
    clock.advance(2_000)
    expect(await listVersions(mirror, IN_HOUSE_MODULE)).toEqual(['2.0.0', '3.0.0'])
  })

  it('what another replica has cached or purged takes effect after one sync interval', async () => {
    await using fleet = await openFleet()
    const intervalMs = 3_600_000
    publishNetModule(fleet.origin, '1.0.0')
    const replica = await fleet.start({ shared: { syncEvery: `${intervalMs}ms` } })
    const other = await fleet.start()
    expect(await listCachedVersions(replica)).toEqual(['1.0.0'])
    publishNetModule(fleet.origin, '2.0.0')
    await run(other, 'warm', `${ADDRESS}@2.0.0`)
    expect(await listCachedVersions(replica)).toEqual(['1.0.0'])
    const realNow = performance.now.bind(performance)
    using clock = vi.spyOn(performance, 'now')
    clock.mockImplementation(() => realNow() + intervalMs)
    expect(await listCachedVersions(replica)).toEqual(BOTH)
    await expectAdminSuccess(other, `DELETE /modules/${ADDRESS}/2.0.0`)
    clock.mockImplementation(() => realNow() + 2 * intervalMs)
    expect(await listVersions(replica)).toEqual(['1.0.0'])
  })
})
