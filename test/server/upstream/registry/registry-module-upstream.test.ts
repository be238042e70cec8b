import { expect, test } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import type { ModuleSourceFetcher } from '../../../../src/server/upstream/module-source/module-source-fetcher.ts'
import { ServiceDiscoveryClient } from '../../../../src/server/upstream/registry/discovery.ts'
import { RegistryModuleUpstream } from '../../../../src/server/upstream/registry/registry-module-upstream.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { parseModuleAddressText } from '../../../../src/terraform/protocol/module-address.ts'
import { MemoryOriginClient } from '../memory-origin-client.ts'

const MODULES = 'https://registry.acme.example/v1/modules/'

test('a module version list with 10 MB of input descriptions is accepted', async () => {
  const client = new MemoryOriginClient()
  const discovery = new ServiceDiscoveryClient({
    url: undefined,
    hostname: parseHostname('registry.acme.example'),
    client,
    overrides: { 'modules.v1': MODULES },
    store: { get: async () => undefined, set: async () => {} },
    freshForMs: 1_000,
    graceMs: 100,
    now: Date.now,
    log: silentLog(),
  })
  const root = { inputs: [{ name: 'x', description: 'x'.repeat(10_000_000) }] }
  const body = { modules: [{ versions: [{ version: '1.0.0', root }] }] }
  client.on(`${MODULES}acme/net/aws/versions`, { body })
  const sources: Pick<ModuleSourceFetcher, 'open' | 'follow' | 'currentCommit'> = {
    open: () => Promise.reject(new Error('not asked for')),
    follow: () => Promise.reject(new Error('not asked for')),
    currentCommit: () => Promise.reject(new Error('not asked for')),
  }
  const upstream = new RegistryModuleUpstream({ client, discovery, sources })
  const address = parseModuleAddressText('registry.acme.example/acme/net/aws')
  const { versions } = await upstream.versions(address, { signal: AbortSignal.timeout(60_000), hops: [] })
  expect(versions).toMatchObject([{ version: '1.0.0' }])
})
