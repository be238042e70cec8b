import { expect, test } from 'vitest'
import { describeWithTestVectors } from '../protocol/vectors.ts'
import { readDataSetProvider } from './data-set.ts'
import type { FakeSiteHandler } from './metadata-origin.ts'
import { forEachConcurrently } from './named-counters.ts'
import { startMirrorForFakeSite } from './registry-mirror.ts'
import { createFakeProviderRegistry } from './registry-site.ts'

const HOST = 'registry.example.test'

function siteOf(names: readonly string[]): Promise<FakeSiteHandler> {
  return createFakeProviderRegistry(
    HOST,
    names.map((name) => ({ name, data: readDataSetProvider(name) })),
  )
}

describeWithTestVectors('unusable versions in real registry data', () => {
  test.each([
    { signatures: 'required', keyless: 502, code: 'SIGNATURE_REQUIRED' },
    { signatures: 'whenListed', keyless: 200, code: undefined },
  ])(
    'a provider without signing keys is served or rejected according to signatures: $signatures',
    async ({ signatures, keyless, code }) => {
      const names = ['marcofranssen/curl', 'ojford/wireguard']
      const origins = { [HOST]: { verification: { signatures } } }
      await using registry = await startMirrorForFakeSite(await siteOf(names), { hosts: [HOST], origins })
      await forEachConcurrently(readDataSetProvider('marcofranssen/curl').versions, 4, async ({ version }) => {
        const { status, json } = await registry.fetchJson(`${HOST}/marcofranssen/curl/${version}.json`)
        expect([status, json.code], version).toEqual([keyless, code])
      })
      await forEachConcurrently(readDataSetProvider('ojford/wireguard').versions, 4, async ({ version, targets }) => {
        const { status, json } = await registry.fetchJson(`${HOST}/ojford/wireguard/${version}.json`)
        expect([status, Object.keys(json.archives).length], version).toEqual([200, targets.length])
      })
    },
  )

  test('a version that is listed twice is served if all its platforms come from one entry', async () => {
    await using registry = await startMirrorForFakeSite(await siteOf(['chanzuckerberg/okta']), {
      hosts: [HOST],
      origins: { [HOST]: { verification: { signatures: 'whenListed' } } },
    })
    const { json } = await registry.fetchJson(`${HOST}/chanzuckerberg/okta/3.7.4.json`)
    const [, later] = readDataSetProvider('chanzuckerberg/okta').versions.filter(({ version }) => version === '3.7.4')
    const expected = later?.targets.map(({ os, arch, shasum }) => [`${os}_${arch}`, [`zh:${shasum}`]]) ?? []
    expect(expected).toHaveLength(14)
    const hashes = Object.entries<{ hashes: string[] }>(json.archives).map(([name, entry]) => [name, entry.hashes])
    expect(Object.fromEntries(hashes)).toEqual(Object.fromEntries(expected))
  })

  test('a version that is listed twice is rejected if its platforms mix contradicting checksums', async () => {
    const { versions } = readDataSetProvider('chanzuckerberg/okta')
    const reversed = { versions: [...versions].reverse() }
    const site = await createFakeProviderRegistry(HOST, [{ name: 'chanzuckerberg/okta', data: reversed }])
    await using registry = await startMirrorForFakeSite(site, {
      hosts: [HOST],
      origins: { [HOST]: { verification: { signatures: 'whenListed' } } },
    })
    const { status, json } = await registry.fetchJson(`${HOST}/chanzuckerberg/okta/3.7.4.json`)
    expect([status, json.code]).toEqual([502, 'CHECKSUMS_INVALID'])
    expect(json.error).toMatch(/gives terraform-provider-okta_3\.7\.4_\w+\.zip two digests/)
  })

  test('only the invalid versions of a real list are omitted, and the log names them', async () => {
    const real = readDataSetProvider('vmware/vmc')
    const [first] = real.versions
    if (first === undefined) throw new Error('an empty provider')
    const odd = ['v1.0.0', 'latest', '', '1.2.3.4', '1.0.0-', '1.0.0+', '1.0.0-a..b', ' 1.0.1', '1.14.0']
    const data = { versions: [...odd.map((version) => ({ ...first, version })), ...real.versions] }
    await using registry = await startMirrorForFakeSite(
      await createFakeProviderRegistry(HOST, [{ name: 'vmware/vmc', data }]),
      {
        hosts: [HOST],
      },
    )
    const { json } = await registry.fetchJson(`${HOST}/vmware/vmc/index.json`)
    expect(Object.keys(json.versions)).toHaveLength(real.versions.length)
    const [line] = registry.mirror.logLines.filter(({ problems }) => problems !== undefined)
    expect(line?.problems).toEqual([
      'left out "v1.0.0": not a version that clients accept',
      'left out "latest": not a version that clients accept',
      'left out "": not a version that clients accept',
      'left out "1.2.3.4": not a version that clients accept',
      'left out "1.0.0-": not a version that clients accept',
      'left out "1.0.0+": not a version that clients accept',
      'left out "1.0.0-a..b": not a version that clients accept',
      'left out " 1.0.1": not a version that clients accept',
      'left out "1.14": the same version as "1.14.0"',
    ])
  })
})
