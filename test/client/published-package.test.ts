import { expect, test } from 'vitest'
import type { MirrorConnection } from '../../src/client/mirror-connection.ts'
import { createEntry } from '../../src/client/prepare/lock-entries.ts'
import { fetchPublishedPackage } from '../../src/client/prepare/published-package.ts'
import { parseProviderAddressText } from '../../src/terraform/protocol/provider-address.ts'
import type { Version } from '../../src/terraform/protocol/version.ts'

const DIGEST = 'a'.repeat(64)
const entry = createEntry(parseProviderAddressText('registry.opentofu.org/acme/tool'), '1.0.0' as Version)

test.each([
  { keys: [], variable: 'OTHER', isPrepared: true },
  { keys: [], variable: 'OPENTOFU_ENFORCE_GPG_VALIDATION', isPrepared: false },
  { keys: [{}], variable: 'OPENTOFU_ENFORCE_GPG_VALIDATION', isPrepared: true },
  { keys: [{}], variable: 'OPENTOFU_ENFORCE_GPG_EXPIRATION', isPrepared: false },
])('a provider that OpenTofu might reject is left to it: $keys.length keys, $variable', async (given) => {
  const metadata = {
    shasum: DIGEST,
    filename: 'zip',
    download_url: 'zip',
    shasums_url: 'sums',
    signing_keys: { gpg_public_keys: given.keys },
  }
  const fetch = async (path: string) =>
    Buffer.from(path.endsWith('sums') ? `${DIGEST}  zip\n` : JSON.stringify(metadata))
  const env = { [given.variable]: 'true' }
  const request = { client: 'tofu', env, platform: 'linux_amd64', signal: new AbortController().signal } as const
  const results = [fetchPublishedPackage({ fetch } as MirrorConnection, entry, request)]
  expect(await Promise.allSettled(results)).toMatchObject([{ status: given.isPrepared ? 'fulfilled' : 'rejected' }])
})
