import { beforeAll, describe, expect, it } from 'vitest'
import type { ExplainResult } from '../../../../src/admin-api/explain.ts'
import { ItemExplainer } from '../../../../src/server/operations/explain/explain.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { createOriginSigningKey, type OriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import {
  captureRejection,
  createTestContext,
  type ProviderTestOptions,
  testFreshness,
  unrestrictedView,
  VERSION_1_0_0,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from '../../mirror/parts-fixture.ts'
import { createAcmeModuleId } from '../../mirror/scripted-module-upstream.ts'
import { originUnreachableError, SIGNING_KEY_CREATED_AT } from '../../mirror/scripted-upstream.ts'
import { createMaintenanceFixture, TEST_DEFAULT_HOST } from '../maintenance-fixture.ts'

const linux = parsePlatform('linux_amd64')
const id = { address: widgetProviderAddress, version: VERSION_1_0_0, platform: linux }

let key: OriginSigningKey
beforeAll(async () => {
  key = await createOriginSigningKey({ createdAt: SIGNING_KEY_CREATED_AT })
})

async function createExplainer(options: ProviderTestOptions = {}, { isSealed = false } = {}) {
  const maintenance = await createMaintenanceFixture(options, { isSealed })
  const explain = new ItemExplainer({
    ...maintenance,
    defaultHost: TEST_DEFAULT_HOST,
    now: maintenance.clock.now,
    settingsOf: () => undefined,
    lostItems: undefined,
    freshForMs: () => testFreshness.freshForMs,
  })
  return {
    ...maintenance,
    explain,
    explainWidget: (version?: string) => explain.explain(unrestrictedView, 'acme/widget', version),
  }
}

/** As `about verdict [CODE]`. */
function summarizeFindings({ findings }: ExplainResult): string[] {
  return findings.map(({ about, verdict, code }) => [about, verdict, code].filter(Boolean).join(' '))
}

async function download({ archives }: Pick<Awaited<ReturnType<typeof createExplainer>>, 'archives'>): Promise<string> {
  const { value } = await archives.open(id, createTestContext())
  await using blob = value
  return blob.digest
}

describe('explaining a provider', () => {
  it('reports a provider as hidden if its origin is not served', async () => {
    const { explain } = await createExplainer()
    const view = { id: 'none', allowsOrigin: () => false }
    expect(await explain.explain(view, 'acme/widget', '1.0.0')).toMatchObject({
      address: 'registry.example.test/acme/widget',
      version: '1.0.0',
      summary: expect.stringMatching(/is hidden: this mirror does not serve registry.example.test/),
      findings: [{ about: 'policy', verdict: 'hidden', code: 'ORIGIN_NOT_ALLOWED' }],
    })
  })

  it('reports a provider that was never requested, without querying the origin', async () => {
    const { explainWidget, upstream } = await createExplainer()
    await upstream.publish('1.0.0')
    expect((await explainWidget()).summary).toMatch(/was not requested here recently.*no version is cached/)
    expect((await explainWidget('1.0.0')).summary).toMatch(/is unknown: it is not cached/)
    expect(upstream.requests).toEqual([])
  })

  it('reports a fresh version list, then a stale one, then an unreachable origin', async () => {
    const parts = await createExplainer()
    await parts.upstream.publish('1.0.0')
    await parts.providerLists.list(widgetProviderAddress, createTestContext())
    expect(await parts.explainWidget()).toMatchObject({
      summary: expect.stringMatching(/is listed; no version is cached/),
    })
    expect(summarizeFindings(await parts.explainWidget())).toEqual(['policy ok', 'list ok', 'archive missing'])
    parts.clock.advance(testFreshness.freshForMs)
    const old = await parts.explainWidget()
    expect(summarizeFindings(old)).toContain('list stale')
    expect(old.findings[1]).toMatchObject({ text: expect.stringContaining('The list is from 5 min ago') })
    parts.upstream.beforeVersions = () => Promise.reject(originUnreachableError())
    await parts.providerLists.list(widgetProviderAddress, createTestContext())
    expect(await parts.explainWidget()).toMatchObject({
      summary: expect.stringContaining('its origin cannot be reached (UPSTREAM_UNREACHABLE)'),
    })
  })

  it('does not say of a provider that the parent may hide that it does not exist', async () => {
    const parts = await createExplainer()
    await captureRejection(parts.providerLists.list(widgetProviderAddress, createTestContext()))
    Object.assign(parts.sources, { parentOf: () => ({ host: 'parent.example.test' }) })
    for (const version of [undefined, '1.0.0'])
      expect((await parts.explainWidget(version)).summary).toContain('is not served until the parent lists it')
  })

  it('reports that a provider does not exist at its origin', async () => {
    const parts = await createExplainer()
    await captureRejection(parts.providerLists.list(widgetProviderAddress, createTestContext()))
    expect(summarizeFindings(await parts.explainWidget())).toContain('list missing PROVIDER_NOT_FOUND')
    expect((await parts.explainWidget()).summary).toMatch(/does not exist at its origin/)
    expect((await parts.explainWidget('1.0.0')).summary).toMatch(/is not available: its origin does not list it/)
  })
})

describe('explaining a provider version', () => {
  it('reports the signer, platforms, archives and last verification of a served version', async () => {
    const parts = await createExplainer()
    await parts.upstream.publish('1.0.0', { key })
    const digest = await download(parts)
    const explanation = await parts.explainWidget('1.0.0')
    expect(explanation.summary).toMatch(/1\.0\.0 is listed and served; 1 archive is cached\.$/)
    const platforms = ['linux_amd64', 'linux_arm64', 'darwin_arm64']
    expect(summarizeFindings(explanation)).toEqual([
      ...['policy ok', 'list ok', 'release ok', 'first copy ok', 'origin ok'],
      ...platforms.flatMap((name) => [
        `platform ${name} ok`,
        `archive ${name} ${name === 'linux_amd64' ? 'ok' : 'missing'}`,
      ]),
      'trust ok',
    ])
    const find = (about: string) => explanation.findings.find((each) => each.about === about)
    expect(find('platform linux_amd64')).toMatchObject({
      part: { kind: 'platform', name: 'linux_amd64' },
      text: expect.stringContaining(digest),
      authentication: { rule: 'signed-checksums', signer: { keyId: expect.stringMatching(/^[0-9A-F]{16}$/) } },
    })
    expect(find('release')?.text).toMatch(/first seen 2026\S*Z: 3 files, 3 platforms\.$/)
    expect(find('archive linux_amd64')?.text).toContain('verified 1 min ago')
  })

  it('reports why a version was rejected, even though it has no record', async () => {
    const parts = await createExplainer({ signatures: 'required' })
    await parts.upstream.publish('1.0.0')
    await captureRejection(download(parts))
    const explanation = await parts.explainWidget('1.0.0')
    expect(explanation.summary).toMatch(/is rejected \(SIGNATURE_REQUIRED\)/)
    expect(summarizeFindings(explanation)).toContain('origin refused SIGNATURE_REQUIRED')
  })

  it('reports both digests of a republished version', async () => {
    const parts = await createExplainer()
    await parts.upstream.publish('1.0.0')
    const cachedDigest = await download(parts)
    await parts.upstream.publish('1.0.0', { generation: 2 })
    await parts.releases.refresh(widgetV1ReleaseId, createTestContext())
    const explanation = await parts.explainWidget('1.0.0')
    expect(explanation.summary).toMatch(/is served as it was first installed; its origin now offers different content/)
    const changed = explanation.findings.find(({ verdict }) => verdict === 'changed')
    expect(changed).toMatchObject({ about: 'release', code: 'RELEASE_CHANGED' })
    expect(changed?.text).toContain(cachedDigest)
    expect(changed?.text).toContain(parts.upstream.digest('1.0.0', 'linux_amd64'))
  })

  it('reports an archive that failed its checksum, and an archive whose file is missing', async () => {
    const parts = await createExplainer()
    await parts.upstream.publish('1.0.0')
    parts.upstream.toChunks = () => [{ kind: 'bytes', bytes: Buffer.from('wrong') }]
    await captureRejection(download(parts))
    expect(summarizeFindings(await parts.explainWidget('1.0.0'))).toContain(
      'archive linux_amd64 refused CHECKSUM_MISMATCH',
    )
    parts.upstream.toChunks = (bytes) => [{ kind: 'bytes', bytes }]
    parts.archives.clearRejections(widgetV1ReleaseId)
    const digest = await download(parts)
    expect(summarizeFindings(await parts.explainWidget('1.0.0'))).toContain('archive linux_amd64 ok')
    await parts.blobs.delete(digest)
    const explanation = await parts.explainWidget('1.0.0')
    expect(summarizeFindings(explanation)).toContain('archive linux_amd64 damaged')
    expect(explanation.summary).toMatch(/one of its files is missing or damaged/)
  })

  it('reports that a cached version is served during an outage and after it is withdrawn', async () => {
    const parts = await createExplainer()
    await parts.upstream.publish('1.0.0')
    await parts.upstream.publish('2.0.0')
    await download(parts)
    parts.clock.advance(testFreshness.freshForMs)
    parts.upstream.beforeVersions = () => Promise.reject(originUnreachableError())
    await parts.providerLists.list(widgetProviderAddress, createTestContext())
    expect((await parts.explainWidget('1.0.0')).summary).toMatch(/is served from the cache.*UPSTREAM_UNREACHABLE/)
    parts.upstream.beforeVersions = () => undefined
    parts.upstream.withdraw('1.0.0')
    await parts.providerLists.fetch(widgetProviderAddress, createTestContext())
    expect((await parts.explainWidget('1.0.0')).summary).toMatch(/although its origin does not list it anymore/)
    expect((await parts.explainWidget('9.0.0')).summary).toMatch(/is not available: its origin does not list it/)
    const { address, findings } = await parts.explainWidget('9.0.0')
    expect(findings[1]?.text).toContain(`\`terramirror refresh ${address}\``)
  })

  it('reports that a version without a cached archive depends on its origin', async () => {
    const parts = await createExplainer()
    await parts.upstream.publish('1.0.0')
    await parts.releases.getPackage({ ...widgetV1ReleaseId, platform: linux }, createTestContext())
    expect((await parts.explainWidget('1.0.0')).summary).toMatch(/not cached: its archives are fetched when/)
    parts.upstream.beforeArchive = () => Promise.reject(originUnreachableError())
    await captureRejection(download(parts))
    const duringOutage = /may not be available: it is not cached, and its origin .*\(UPSTREAM_UNREACHABLE\)/
    expect((await parts.explainWidget('1.0.0')).summary).toMatch(duringOutage)
    parts.clock.advance(testFreshness.freshForMs)
    parts.upstream.beforeVersions = () => Promise.reject(originUnreachableError())
    await parts.providerLists.list(widgetProviderAddress, createTestContext())
    expect((await parts.explainWidget('1.0.0')).summary).toMatch(duringOutage)
  })

  it('a sealed mirror explains versions from its cache alone', async () => {
    const online = await createExplainer()
    await online.upstream.publish('1.0.0')
    await download(online)
    const { explainWidget } = await createExplainer(online, { isSealed: true })
    expect((await explainWidget('1.0.0')).summary).toMatch(/is served from the cache: 1 archive\.$/)
    expect((await explainWidget('2.0.0')).summary).toMatch(
      /is not available: it is not cached, and this mirror is sealed/,
    )
    expect((await explainWidget()).summary).toMatch(/is served: 1 version is cached/)
  })

  it('a sealed mirror advises importing a lost file, and never promises to fetch it', async () => {
    const online = await createExplainer()
    await online.upstream.publish('1.0.0')
    const digest = await download(online)
    await online.providerStore.read(widgetV1ReleaseId)
    const { explainWidget, blobs } = await createExplainer(online, { isSealed: true })
    await blobs.delete(digest as never)
    const { summary, findings } = await explainWidget('1.0.0')
    const allText = [summary, ...findings.map(({ text }) => text)].join('\n')
    expect(allText).toMatch(/import it again/)
    expect(allText).not.toMatch(/fetched again|the mirror fetches it/)
  })

  it.each([
    ['acme', '1.0.0', 'INVALID_ADDRESS'],
    ['acme/widget', 'one', 'INVALID_ADDRESS'],
  ])('rejects the invalid address or version %s %s', async (address, version, code) => {
    const { explain } = await createExplainer()
    expect(await captureRejection(explain.explain(unrestrictedView, address, version))).toMatchObject({ code })
  })
})

describe('explaining a module version', () => {
  const net = createAcmeModuleId('net')

  it('reports the commit of a cached module, and a tag that has moved since', async () => {
    const { explain, module } = await createExplainer()
    const { upstream, modules, clock } = module
    const commit = 'abcdef1234'.repeat(4)
    const moved = '1'.repeat(40)
    Object.assign(upstream, { commit, current: commit, location: 'git::https://git.example.test/net.git//sub?ref=v1' })
    await modules.get(unrestrictedView, net, createTestContext())
    const before = await explain.explain(unrestrictedView, 'acme/net/aws', '1.0.0')
    expect(summarizeFindings(before)).toEqual(['policy ok', 'list ok', 'release ok', 'archive ok', 'origin ok'])
    expect(before.findings[2]?.text).toContain(commit)
    upstream.current = moved
    clock.advance(testFreshness.freshForMs)
    await modules.get(unrestrictedView, net, createTestContext())
    await modules.idle()
    const after = await explain.explain(unrestrictedView, 'acme/net/aws', '1.0.0')
    expect(after.summary).toMatch(/its origin now offers different content/)
    expect(after.findings.at(-1)).toMatchObject({
      about: 'origin',
      verdict: 'changed',
      text: expect.stringContaining(moved),
    })
  })

  it('reports a module that could not be fetched because its origin is unreachable', async () => {
    const { explain, module } = await createExplainer()
    module.upstream.beforeOpen = () => Promise.reject(originUnreachableError())
    await captureRejection(module.modules.get(unrestrictedView, net, createTestContext()))
    const explanation = await explain.explain(unrestrictedView, 'registry.example.test/acme/net/aws', '1.0.0')
    expect(explanation.summary).toMatch(
      /may not be available: it is not cached, and its origin cannot be reached \(UPSTREAM_UNREACHABLE\)/,
    )
    expect(await explain.explain(unrestrictedView, 'acme/net/aws')).toMatchObject({
      version: null,
      summary: expect.stringMatching(/is listed/),
    })
  })
})
