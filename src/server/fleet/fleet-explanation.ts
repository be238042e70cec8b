import type { ExplainFinding, ExplainResult } from '../../admin-api/explain.ts'
import { formatAge } from '../../base/age-text.ts'
import { isMirrorError } from '../../base/errors.ts'
import { formatItemAddress, type ItemAddress } from '../../terraform/protocol/item-address.ts'
import { sortVersions } from '../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import { getCatalogItemPlatform, getVersionOfCatalogItem } from '../operations/catalog/catalog-entry.ts'
import type { ExportableBucketContents } from '../operations/export/item-selection.ts'
import { createExplainFindingLabel } from '../operations/kinds/explain-findings.ts'
import type {
  OperationsByItemKind,
  ProviderOrModuleOperations,
  VersionCacheExplanation,
} from '../operations/kinds/kind.ts'
import type { FleetInventory } from './fleet-inventory.ts'

/** How long an explanation waits for the first listing of the bucket. */
const INDEX_WAIT_MS = 3_000
const COPIED_ON_REQUEST = 'This replica copies it when a client requests it.'

/** Explains an item from this replica's records, which it reads through `kinds`. */
export type ExplainAtReplica = (kinds: OperationsByItemKind) => Promise<ExplainResult>

/**
 * Counts what the bucket has as cached. If the bucket cannot be read, the result says so.
 * @throws what `explain` throws
 */
export async function explainInFleet(
  { inventory, kinds }: { inventory: Pick<FleetInventory, 'recentContents' | 'lag'>; kinds: OperationsByItemKind },
  explain: ExplainAtReplica,
): Promise<ExplainResult> {
  let bucket: ExportableBucketContents
  try {
    bucket = await inventory.recentContents(AbortSignal.timeout(INDEX_WAIT_MS))
  } catch (error) {
    const cause = isMirrorError(error) ? `cannot be read (${error.code})` : 'is still being listed'
    return addCaveat(await explain(kinds), `The bucket ${cause}, so this covers only this replica.`)
  }
  const result = addBucketRepository(await explain(addBucketToKinds(kinds, bucket.items)), bucket)
  const { isBucketFailing, indexAgeMs = 0 } = inventory.lag()
  if (!isBucketFailing) return result
  return addCaveat(result, `The bucket cannot be read, and was last listed ${formatAge(indexAgeMs)}.`)
}

function addCaveat({ summary, findings, ...subject }: ExplainResult, text: string): ExplainResult {
  return {
    ...subject,
    summary: `${summary} ${text}`,
    findings: [...findings, { about: 'bucket', verdict: 'stale', text }],
  }
}

function addBucketToKinds({ provider, module }: OperationsByItemKind, items: readonly CachedItem[]) {
  const extend = (own: ProviderOrModuleOperations, item: ItemAddress): ProviderOrModuleOperations => {
    const prefix = `${formatItemAddress(item)} `
    const stored = items.filter(({ name }) => name.startsWith(prefix))
    return {
      ...own,
      cachedVersions: async () =>
        sortVersions(new Set([...(await own.cachedVersions()), ...stored.map(getVersionOfCatalogItem)])),
      explainVersion: async (version) =>
        addBucketArchives(
          await own.explainVersion(version),
          stored.filter((each) => getVersionOfCatalogItem(each) === version),
        ),
    }
  }
  return {
    provider: { ...provider, at: (address) => extend(provider.at(address), { kind: 'provider', address }) },
    module: { ...module, at: (address) => extend(module.at(address), { kind: 'module', address }) },
  } satisfies OperationsByItemKind
}

/** `stored` has the archives of this version in the bucket. */
function addBucketArchives(own: VersionCacheExplanation, stored: readonly CachedItem[]): VersionCacheExplanation {
  const isOnDisk = (about: string) =>
    own.findings.some((each) => each.about === about && ['ok', 'damaged'].includes(each.verdict))
  const added = stored.map(explainBucketArchive).filter(({ about }) => !isOnDisk(about))
  const isInBucket = ({ about, verdict, code }: ExplainFinding) =>
    verdict === 'missing' && code === undefined && added.some((each) => [each.about, 'release'].includes(about))
  const cached = own.cached + added.length
  return {
    ...own,
    cached,
    known: Math.max(own.known, cached),
    findings: [...own.findings.filter((finding) => !isInBucket(finding)), ...added],
  }
}

function explainBucketArchive(item: CachedItem): ExplainFinding {
  const platform = getCatalogItemPlatform(item)
  const label = platform === '' ? { about: 'archive' } : createExplainFindingLabel('archive', platform)
  return { ...label, ...describeBucketCopy(item.size, item.cachedAt) }
}

function describeBucketCopy(bytes: number, storedAt: number): Omit<ExplainFinding, 'about'> {
  const text = `Cached in the bucket, ${bytes} bytes. ${COPIED_ON_REQUEST}`
  return { verdict: 'ok', text, at: new Date(storedAt).toISOString() }
}

/** The index does not know the refs of a bundle, so the summary promises none. */
function addBucketRepository(own: ExplainResult, { copies }: ExportableBucketContents): ExplainResult {
  const { address, version: ref, findings } = own
  const copy = copies.find(({ name }) => name === address)
  const missing = findings.find(({ about, verdict }) => ['repository', 'ref'].includes(about) && verdict === 'missing')
  if (copy === undefined || missing === undefined) return own
  const summary =
    ref === null
      ? `${address} is cached in the bucket.`
      : `${address} ${ref} is not known at this replica, but its repository is cached in the bucket.`
  const replacement =
    missing.about === 'ref'
      ? { ...missing, text: 'The clone at this replica has no such tag, branch or commit. Other replicas may have it.' }
      : { about: 'repository', ...describeBucketCopy(copy.bytes, copy.changedAt) }
  return { ...own, summary, findings: findings.map((each) => (each === missing ? replacement : each)) }
}
