import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import { pluralize } from '../../../base/plural.ts'
import { parseRepositoryFromGitSource } from '../../../terraform/protocol/repository-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import { type ModuleVersionId, parseItemName } from '../../cache/item-name.ts'
import { followsBranch } from '../../mirror/modules/module-change.ts'
import type { ModuleRecord } from '../../mirror/modules/module-record.ts'
import type { SealedMirrorVersionIndex } from '../gaps/available-versions.ts'
import type { CachedRequirementsReaderParts } from '../gaps/cached-requirements.ts'
import type { ExportImpactFinding } from '../gaps/compare-requirements.ts'
import { EXPORT_GAP_CHECK_TIMEOUT_MESSAGE } from '../gaps/dependency-gap-checker.ts'
import type { OmittedItem } from '../kinds/exported-item.ts'
import { shortRefName } from '../kinds/repository/cached-refs.ts'
import { toJobItemFailure } from '../warm/outcomes.ts'

/** Half of what the wanted list holds for imports. */
const MAX_NAMED = 100
const REMEDY = 'Import the earlier exports, or export again without --after'
/** The usual remedy would bring back a version that was purged on purpose. */
const VERSION_REMEDY = `${REMEDY}. If you have purged that version, ban it instead`

export interface OmittedItemGapParts extends Pick<CachedRequirementsReaderParts, 'repositories'> {
  readonly readModule: (id: ModuleVersionId) => Promise<ModuleRecord | undefined>
}

/** `digests` has every item of this mirror, without a digest if an in-house origin serves it. */
interface Contents {
  readonly digests: ReadonlyMap<string, string | undefined>
  readonly available: SealedMirrorVersionIndex
}

/** What this mirror has instead of an item. `missing` is left out if the wanted list would take it for arrived. */
type Lack = Pick<ExportImpactFinding, 'missing'> & { readonly state: string }

/** Finds the items that an export omits although this mirror lacks them. Never rejects. */
export async function findOmittedItemGaps(
  omitted: readonly OmittedItem[],
  contents: Contents,
  parts: OmittedItemGapParts,
  limit: AbortSignal,
): Promise<ExportImpactFinding[]> {
  const gaps: ExportImpactFinding[] = []
  for await (const item of withEventLoopYields(omitted)) {
    const checking = item.refs ? checkRepository(item, parts, limit) : checkVersion(item, contents, parts)
    const lack = await checking.catch((error: unknown) => ({
      state: `could not check it: ${limit.aborted ? EXPORT_GAP_CHECK_TIMEOUT_MESSAGE : toJobItemFailure(error).reason}`,
    }))
    if (lack === undefined) continue
    gaps.push({
      ...lack,
      kind: 'gap',
      reason: `the export omits ${item.name}, but this mirror ${lack.state}. ${item.refs ? REMEDY : VERSION_REMEDY}`,
    })
  }
  const { length } = gaps.splice(MAX_NAMED)
  const reason = `this mirror lacks ${pluralize(length, 'more item')} that the export omits. ${REMEDY}`
  return length === 0 ? gaps : [...gaps, { kind: 'gap', reason }]
}

/** The item that the reason of a gap from `findOmittedItemGaps` names. Undefined for other reasons. */
export function findOmittedItemName(reason: string): string | undefined {
  return /^the export omits (.+?), but this mirror /.exec(reason)?.[1]
}

async function checkVersion(
  { name, digest, tarDigest, seenAt = 0 }: OmittedItem,
  { digests, available }: Contents,
  { readModule }: OmittedItemGapParts,
): Promise<Lack | undefined> {
  const [address = '', version, platform] = name.split(' ') as [string, Version, string?]
  if (digests.has(name) && (digests.get(name) ?? digest) === digest) return undefined
  if (available.isBanned(address, version)) return undefined
  if (!digests.has(name)) return { state: 'lacks it', missing: { address, version, ...(platform && { platform }) } }
  const id = parseItemName(name)
  const own = id?.kind === 'module' ? (await readModule(id))?.state : undefined
  const isAhead = own !== undefined && followsBranch(own) && Date.parse(own.fetchedAt ?? own.cachedAt) > seenAt
  return isAhead || (own && own.tarDigest === tarDigest) ? undefined : { state: 'has other files for it' }
}

/** A ref is missing if importing the bundle would create or move it. Any later bundle brings all refs. */
async function checkRepository(
  { name, refs = {}, refDates = {}, seenAt }: OmittedItem,
  { repositories }: OmittedItemGapParts,
  signal: AbortSignal,
): Promise<Lack | undefined> {
  const address = parseRepositoryFromGitSource(name)
  const own = await repositories?.readExportRefs(address, signal)
  if (own === undefined) return { state: 'lacks it', missing: { address: name, version: undefined } }
  for (const [ref, commit] of Object.entries(refs)) {
    const isAhead = ref in own.refs && (refDates[ref] ?? seenAt ?? Number.NaN) < (own.seenAt ?? 0)
    if (isAhead || own.refs[ref] === commit) continue
    const hasCommit = (await repositories?.findCachedCommit(address, commit, signal)) !== undefined
    // Such a ref only keeps its commit.
    if (hasCommit && ref.endsWith(commit)) continue
    const version = ref in own.refs || ref.endsWith(commit) ? !hasCommit && commit : shortRefName(ref)
    return {
      state: `lacks its ${shortRefName(ref)} at ${commit}`,
      ...(version && { missing: { address: name, version } }),
    }
  }
  return undefined
}
