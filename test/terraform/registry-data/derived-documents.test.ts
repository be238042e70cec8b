import { expect, test } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { deriveDocuments } from '../../../src/server/mirror/providers/release-derivation.ts'
import { parseDownloadDocument } from '../../../src/terraform/protocol/download-document.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import type { PlatformClaim } from '../../../src/terraform/protocol/release-claim.ts'
import { authenticateRelease } from '../../../src/terraform/verify/authenticate-release.ts'
import { describeVectors } from '../protocol/vectors.ts'
import { readProviderData, readProviders, type Target, type VersionEntry } from './data-set.ts'
import { Tally } from './tally.ts'
import { downloadDocument, sha256Sums } from './v1-documents.ts'

const RULES = { signatures: 'whenListed', expiredKeys: 'accept', everSigned: false } as const
const error = new MirrorError('UPSTREAM_TIMEOUT', 'not fetched yet', { host: 'registry.opentofu.org' })

const platformOf = ({ os, arch }: Target) => parsePlatform(`${os}_${arch}`)
const documentOf = (entry: VersionEntry, target: Target) => JSON.parse(downloadDocument(entry, target, []))

/** The download metadata of the other platforms, as the mirror derives it from that of `sample`. */
async function derive(entry: VersionEntry, sample: Target, others: readonly Target[]) {
  const source = { documentUrl: 'https://registry.opentofu.org/download', platform: platformOf(sample) }
  const platforms: PlatformClaim[] = [
    { ...parseDownloadDocument(documentOf(entry, sample), source), checksums: 0 },
    ...others.map((each) => ({ kind: 'failed', platform: platformOf(each), error, isDeferred: true }) as const),
  ]
  const sums = Buffer.from(sha256Sums(entry.targets))
  const checksums = [{ sumsUrl: entry.shasums_url, signatureUrl: undefined, sums, signature: undefined }]
  const { packages } = deriveDocuments(await authenticateRelease({ platforms, checksums }, RULES, new Date()))
  return packages.slice(1).map(({ published }) => published.document)
}

describeVectors('derived download metadata', () => {
  test('download metadata derived from another platform equals that of the public registry', async () => {
    const waypoint = readProviderData('providers-2026-format/hashicorp-waypoint.json')
    const tally = new Tally()
    for (const entry of [waypoint, ...readProviders().map(({ data }) => data)].flatMap(({ versions }) => versions)) {
      const sample = entry.targets.find(({ os, arch }) => os === 'linux' && arch === 'amd64') ?? entry.targets[0]
      const others = entry.targets.filter((each) => each !== sample)
      if (sample === undefined || others.length === 0) continue
      const derived = await derive(entry, sample, others)
      if (derived.length > 0) expect(derived).toEqual(others.map((each) => documentOf(entry, each)))
      tally.add(derived.length > 0 ? 'derived' : 'fetched')
    }
    expect(tally.toObject()).toEqual({ derived: 5849, fetched: 3 })
  })
})
