import type { ExportDependencyGap } from '../../../admin-api/transfer.ts'
import { hasGitSourcePrefix, parseRepositoryFromGitSource } from '../../../terraform/protocol/repository-address.ts'
import { parseItemName } from '../../cache/item-name.ts'
import type { PinSetStore } from '../../cache/pins/pin-set-store.ts'
import { followsBranch } from '../../mirror/modules/module-change.ts'
import type { AllowedUpstreamSources } from '../../mirror/upstreams.ts'
import { SealedMirrorVersionIndex } from '../gaps/available-versions.ts'
import type { ExportImpactFinding } from '../gaps/compare-requirements.ts'
import { ExportDependencyGapChecker, startExportGapCheckTimeout } from '../gaps/dependency-gap-checker.ts'
import { buildExportImpactReport, type ExportImpactReportParts } from '../gaps/export-impact-report.ts'
import type { ClientChoices, GapBaseline } from '../kinds/gap-baseline.ts'
import { shortRefName } from '../kinds/repository/cached-refs.ts'
import { getAddressFromItemName } from '../names/name-query.ts'
import { assessImportedRefImpact, assessImportedVersionImpact } from './import-changes.ts'

export interface GapBaselineParts extends ExportImpactReportParts {
  /** All items that clients can get without an origin. */
  readonly listAvailable: (signal: AbortSignal) => Promise<{ readonly name: string; readonly digest?: string }[]>
  readonly sources: Pick<AllowedUpstreamSources, 'canFetch'>
  readonly pins: Pick<PinSetStore, 'refsOf'>
}

export interface OpenBaselineGaps {
  readonly gaps: ExportDependencyGap[]
  /** The baselines that are needed to find these gaps again. */
  readonly baselines: GapBaseline[]
}

interface Comparison {
  readonly checker: ExportDependencyGapChecker
  readonly available: SealedMirrorVersionIndex
  readonly signal: AbortSignal
}

/**
 * Compares what clients get now with each baseline. Adds the gaps to the wanted list, unless their reasons are `known`,
 * because an operator may have dismissed those.
 * @throws MirrorError `STORAGE_*`; the reason of `signal`
 */
export async function findBaselineGaps(
  baselines: readonly GapBaseline[],
  { known, signal }: { readonly known: readonly string[]; readonly signal: AbortSignal },
  parts: GapBaselineParts,
): Promise<OpenBaselineGaps> {
  const limit = startExportGapCheckTimeout(signal)
  const names = (await parts.listAvailable(signal)).map(({ name }) => name)
  const available = new SealedMirrorVersionIndex(names, parts.clientView())
  const earlier = new Map(baselines.map(({ address, choices }) => [address, new Map(choices)]))
  const checker = new ExportDependencyGapChecker(parts, available, limit, { earlier })
  const found = new Map<string, ExportImpactFinding>()
  const open: GapBaseline[] = []
  for (const baseline of new Map(baselines.map((each) => [JSON.stringify(each), each])).values()) {
    const { address } = baseline
    const before = new Map(await dropPurgedCommits(baseline, parts, limit))
    const findings = await assessChoices(address, { before, beforeGaps: before }, { checker, available, signal }, parts)
    const { size } = found
    for (const finding of findings.filter((each) => canFailJobs(each, parts))) {
      // Many earlier commits of one branch usually lead to the same gap.
      const key = JSON.stringify([address, finding.ref, finding.missing ?? finding.reason])
      if (!found.has(key)) found.set(key, finding)
    }
    if (found.size > size) open.push(baseline)
  }
  signal.throwIfAborted()
  const { added = [], repeated = [] } = Object.groupBy(found.values(), ({ reason }) =>
    known.includes(reason) ? 'repeated' : 'added',
  )
  const { gaps } = buildExportImpactReport(added, 'import', parts)
  return { gaps: [...repeated.map(({ reason }) => ({ reason })), ...gaps], baselines: open }
}

/** What the cache's current state of `address` changes for clients. */
export async function assessChoices(
  address: string,
  states: Record<'before' | 'beforeGaps', ReadonlyMap<string, string>>,
  { checker, available, signal }: Comparison,
  parts: GapBaselineParts,
): Promise<ExportImpactFinding[]> {
  const hasRefs = hasGitSourcePrefix(address) || address.includes(' ')
  if (!hasRefs)
    return await assessImportedVersionImpact(address, { ...states, after: available.versionsOf(address) }, checker)
  const after = await readCurrentRefs(address, parts, signal)
  const isPinned = (name: string) => parts.pins.refsOf(address).some(({ ref }) => shortRefName(ref) === name)
  return await assessImportedRefImpact(getAddressFromItemName(address), { ...states, after }, checker, isPinned)
}

/** The refs of a repository, or the one state of a module version that follows a branch. */
export async function readCurrentRefs(
  address: string,
  { repositories, modules, view }: ExportImpactReportParts,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> {
  if (hasGitSourcePrefix(address))
    return (await repositories?.readRefs(parseRepositoryFromGitSource(address), signal)) ?? new Map()
  const id = parseItemName(address)
  const record = id?.kind === 'module' ? await modules.find(view, id) : undefined
  const isBranch = record !== undefined && followsBranch(record.state)
  return new Map(isBranch ? [[record.version, record.state.digest]] : [])
}

/** A repository that was purged and imported again may lack a commit for good. */
async function dropPurgedCommits(
  { address, choices }: GapBaseline,
  { repositories }: GapBaselineParts,
  limit: AbortSignal,
): Promise<ClientChoices> {
  if (!hasGitSourcePrefix(address)) return choices
  const kept: ClientChoices = []
  for (const [ref, commit] of choices) {
    const lookUp = async () => repositories?.findCachedCommit(parseRepositoryFromGitSource(address), commit, limit)
    // The comparison reports a failure or a timeout.
    if (limit.aborted || (await lookUp().catch(() => true))) kept.push([ref, commit])
  }
  return kept
}

function canFailJobs({ kind, missing }: ExportImpactFinding, { sources }: GapBaselineParts): boolean {
  if (missing === undefined) return kind !== 'notice'
  const { address } = missing
  const host = hasGitSourcePrefix(address) ? parseRepositoryFromGitSource(address).host : address.replace(/\/.*/, '')
  return !sources.canFetch(host)
}
