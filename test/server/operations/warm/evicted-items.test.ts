import { expect, it } from 'vitest'
import type { CachedModuleHclFiles } from '../../../../src/server/mirror/modules/module-calls-reader.ts'
import { resolveRefToCommit } from '../../../../src/server/mirror/repositories/commit-files.ts'
import { refetchEvictedModules } from '../../../../src/server/operations/warm/open-modules.ts'
import { parseRepositoryFromGitSource } from '../../../../src/terraform/protocol/repository-address.ts'
import { stubOf } from '../../../fixtures/stub.ts'
import {
  createInventoryFixture,
  createModuleRecord,
  neverAbortedSignal,
  parseTestModuleId,
} from '../../cache/inventory/inventory-fixture.ts'

type RepositoryParts = Parameters<typeof resolveRefToCommit>[0]

it('a module that was evicted before a warm reads it is fetched again, and stays until it is read', async () => {
  const { blobs, holds } = createInventoryFixture()
  const record = createModuleRecord('acme/net/aws 1.0.0', 'archive')
  const files = stubOf<CachedModuleHclFiles>({})
  const calls = { open: async () => ((await blobs.stat(record.state.digest)) === undefined ? undefined : files) }
  const fetched: unknown[] = []
  const reader = refetchEvictedModules({ calls, holds }, async (id) => {
    fetched.push(id)
    await blobs.put(Buffer.from('archive'))
    await holds.deleteIfUnused(record.state.digest)
  })
  expect(await reader.open(record)).toBe(files)
  expect(fetched).toEqual([parseTestModuleId('acme/net/aws 1.0.0')])
})

it('a repository that was evicted before a warm reads it is restored from the bucket', async () => {
  const commit = 'a'.repeat(40)
  let isCached = false
  const parts = stubOf<RepositoryParts>({
    gitStore: stubOf<RepositoryParts['gitStore']>({
      has: async () => isCached,
      resolve: async () => (isCached ? { commit } : undefined),
    }),
    space: stubOf<RepositoryParts['space']>({ use: (_address: unknown, work: () => unknown) => work() }),
    sources: stubOf<RepositoryParts['sources']>({ canFetch: () => true }),
    updates: stubOf<RepositoryParts['updates']>({
      restore: async () => {
        isCached = true
        return true
      },
    }),
  })
  const address = parseRepositoryFromGitSource('git::https://git.example.test/acme/net')
  const source = { ref: 'v1.0.0', subfolder: undefined }
  expect(await resolveRefToCommit(parts, address, source, neverAbortedSignal)).toMatchObject({ commit })
})
