import { expect, test } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { deriveOtherPlatformMetadata } from '../../../src/server/mirror/providers/release-derivation.ts'
import { parseDownloadMetadata } from '../../../src/terraform/protocol/download-metadata.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import type { OriginPlatformMetadataResult } from '../../../src/terraform/protocol/unverified-release.ts'
import { authenticateRelease } from '../../../src/terraform/verify/authenticate-release.ts'
import { describeWithTestVectors } from '../protocol/vectors.ts'
import {
  type DataSetPlatformArchive,
  type DataSetProviderVersion,
  readDataSetProviderFile,
  readDataSetProviders,
} from './data-set.ts'
import { NamedCounters } from './named-counters.ts'
import { renderProviderDownloadJson, renderSha256Sums } from './render-responses.ts'

const RULES = { signatures: 'whenListed', expiredKeys: 'accept', everSigned: false } as const
const error = new MirrorError('UPSTREAM_TIMEOUT', 'not fetched yet', { host: 'registry.opentofu.org' })

const platformOf = ({ os, arch }: DataSetPlatformArchive) => parsePlatform(`${os}_${arch}`)
const documentOf = (entry: DataSetProviderVersion, target: DataSetPlatformArchive) =>
  JSON.parse(renderProviderDownloadJson(entry, target, []))

/** The download metadata of the other platforms, as the mirror derives it from that of `sample`. */
async function derive(
  entry: DataSetProviderVersion,
  sample: DataSetPlatformArchive,
  others: readonly DataSetPlatformArchive[],
) {
  const source = { documentUrl: 'https://registry.opentofu.org/download', platform: platformOf(sample) }
  const platforms: OriginPlatformMetadataResult[] = [
    { ...parseDownloadMetadata(documentOf(entry, sample), source), checksums: 0 },
    ...others.map((each) => ({ kind: 'failed', platform: platformOf(each), error, isDeferred: true }) as const),
  ]
  const sums = Buffer.from(renderSha256Sums(entry.targets))
  const checksums = [{ sumsUrl: entry.shasums_url, signatureUrl: undefined, sums, signature: undefined }]
  const { packages } = deriveOtherPlatformMetadata(
    await authenticateRelease({ platforms, checksums }, RULES, new Date()),
  )
  return packages.slice(1).map(({ published }) => published.document)
}

describeWithTestVectors('derived download metadata', () => {
  test('download metadata derived from another platform equals that of the public registry', async () => {
    const waypoint = readDataSetProviderFile('providers-2026-format/hashicorp-waypoint.json')
    const tally = new NamedCounters()
    for (const entry of [waypoint, ...readDataSetProviders().map(({ data }) => data)].flatMap(
      ({ versions }) => versions,
    )) {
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
