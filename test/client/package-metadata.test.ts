import { expect, test } from 'vitest'
import { MirrorConnection } from '../../src/client/mirror-connection.ts'
import { createLockFileEntry } from '../../src/client/prepare/lock-entries.ts'
import {
  fetchPackageMetadataFromMirror,
  verifyPackageSignatureForExec,
} from '../../src/client/prepare/package-metadata.ts'
import { parseProviderAddressText } from '../../src/terraform/protocol/provider-address.ts'
import type { Version } from '../../src/terraform/protocol/versions/version.ts'
import { startMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'

const DIGEST = 'a'.repeat(64)
const entry = createLockFileEntry(parseProviderAddressText('registry.opentofu.org/acme/tool'), '1.0.0' as Version)

/** Fetches the metadata for OpenTofu, with `variable` set to true. */
function fetchMetadata({ keys, variable }: { keys: object[]; variable: string }) {
  const metadata = {
    shasum: DIGEST,
    filename: 'zip',
    download_url: 'zip',
    shasums_url: 'sums',
    signing_keys: { gpg_public_keys: keys },
    packages: { darwin_arm64: { hashes: ['h1:unsigned'] } },
  }
  const fetch = async (path: string) =>
    Buffer.from(path.endsWith('sums') ? `${DIGEST}  zip\n` : JSON.stringify(metadata))
  const env = { [variable]: 'true' }
  const request = { client: 'tofu', env, platform: 'linux_amd64', signal: new AbortController().signal } as const
  return fetchPackageMetadataFromMirror({ fetch } as MirrorConnection, entry, request)
}

test.each([
  { keys: [], variable: 'OTHER', isPrepared: true },
  { keys: [], variable: 'OPENTOFU_ENFORCE_GPG_VALIDATION', isPrepared: false },
  { keys: [{}], variable: 'OPENTOFU_ENFORCE_GPG_VALIDATION', isPrepared: true },
  { keys: [{}], variable: 'OPENTOFU_ENFORCE_GPG_EXPIRATION', isPrepared: false },
])("a provider is prepared only if OpenTofu's GPG settings allow it: $keys.length keys, $variable", async (given) => {
  const results = await Promise.allSettled([fetchMetadata(given)])
  expect(results).toMatchObject([{ status: given.isPrepared ? 'fulfilled' : 'rejected' }])
})

test.each([
  { variable: 'OTHER', declaredHashes: ['h1:unsigned'] },
  { variable: 'OPENTOFU_ENFORCE_GPG_VALIDATION', declaredHashes: [] },
])(
  'unsigned hashes are locked only if signatures are not enforced: $variable',
  async ({ variable, declaredHashes }) => {
    expect(await fetchMetadata({ keys: [{}], variable })).toMatchObject({ declaredHashes })
  },
)

test('verification fails if a listed signing key is unreadable, even if another key signed', async () => {
  await using origin = await startOrigin()
  await origin.publish({ provider: 'acme/tool', version: '1.0.0' })
  await using mirror = await startMirror({ origin })
  using connection = new MirrorConnection({ url: new URL(mirror.url), ca: [mirror.caPem] })
  const signal = new AbortController().signal
  const signed = { ...entry, address: parseProviderAddressText(`${REGISTRY_HOST}/acme/tool`) }
  const request = { client: 'terraform', env: {}, platform: 'linux_amd64', signal } as const
  const published = await fetchPackageMetadataFromMirror(connection, signed, request)
  await verifyPackageSignatureForExec(connection, published, signal)
  const withJunk = { ...published, keys: ['junk', ...published.keys] }
  await expect(verifyPackageSignatureForExec(connection, withJunk, signal)).rejects.toThrow('unreadable')
})
