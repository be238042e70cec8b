import { expect, test } from 'vitest'
import { toErrorResponse } from '../../../../src/server/http/responses/error-response.ts'
import { assertRemovedModuleUnchanged } from '../../../../src/server/mirror/modules/module-change.ts'
import type { CachedModuleSnapshot } from '../../../../src/server/mirror/modules/module-record.ts'
import { parseModuleAddressText } from '../../../../src/terraform/protocol/module-address.ts'
import type { Version } from '../../../../src/terraform/protocol/versions/version.ts'

test('if the archive of an evicted module unpacks differently, clients print the cause and the remedy', async () => {
  const id = {
    address: parseModuleAddressText('registry.example.test/platform/function/aws'),
    version: '1.10.0' as Version,
  }
  const revision = { kind: 'archive', digest: 'a'.repeat(64) } as const
  const cached = { revision, tarDigest: 'b'.repeat(64) } as CachedModuleSnapshot
  const offered = { revision, tarDigest: 'c'.repeat(64), digest: 'd'.repeat(64) }
  const check = async () => assertRemovedModuleUnchanged(id, cached, offered)
  const { reasonPhrase } = toErrorResponse(await check().catch((error: unknown) => error), 'id')
  expect(reasonPhrase).toMatch(/the same archive now unpacks differently.*refresh it with --accept/)
})
