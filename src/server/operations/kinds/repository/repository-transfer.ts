import { MirrorError } from '../../../../base/errors.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../../terraform/protocol/repository-address.ts'
import type { RepositoryParts } from '../../../mirror/repositories/repository-parts.ts'
import type { NamedRepositoryCopy } from '../../../mirror/repositories/repository-space.ts'
import type {
  GitBundleRefs,
  IncomingGitBundle,
  PinnedRefsForExport,
  ResolvedGitRef,
  TemporaryGitBundle,
} from '../../../upstream/git-repository-store.ts'
import type { AuditEffects } from '../../audit/audited-change.ts'
import type { JobItemResult } from '../../jobs/job.ts'
import { readIfRepositoryCached } from './cached-refs.ts'
import { withRefAudit } from './ref-audit.ts'
import { verifyRepository } from './repository-verification.ts'

const MAX_NAMED = 5
const GO_BACK =
  '. No action is needed, unless you want to go back to that export. In that case, purge the repository and import it again, as in docs/air-gapped.md#accept-a-changed-release'

/** A repository to export. */
export interface RepositoryToExport extends NamedRepositoryCopy {
  /** True if this replica's copy is missing or may lack something. */
  readonly isNewerInBucket?: boolean
  readonly pinned?: (Pick<PinnedRefsForExport, 'all'> & { readonly own: readonly RefOfPinSet[] }) | undefined
}

type RefOfPinSet = ResolvedGitRef & { readonly set: string }

/**
 * Returns a copy's pinned refs, except those whose commits are gone and that the export does not need. Verifies the
 * copy only if a commit is missing.
 * @throws the same errors as `exportRepository`
 */
export async function findPinnedRefsToExport(
  parts: RepositoryParts,
  copy: RepositoryToExport,
  signal: AbortSignal,
): Promise<RepositoryToExport['pinned']> {
  const { gitStore, updates } = parts
  const { name, address, pinned } = copy
  if (pinned === undefined) return undefined
  const { own, all } = pinned
  const commits = [...new Set(all.map(({ commit }) => commit))]
  const findPresent = () => gitStore.findCommits(address, commits, signal)
  // Git fails if the copy is missing or badly damaged.
  let present = await findPresent().catch(() => new Set<string>())
  // An update looks for the commits at the origin and in the bucket.
  const update = () => Promise.allSettled([updates.fetch(address, { by: 'operator' })])
  for (const recover of [() => restoreCopy(parts, copy, signal), update]) {
    if (commits.every((commit) => present.has(commit))) break
    await recover()
    present = await findPresent()
  }
  const isPresent = ({ commit }: ResolvedGitRef) => present.has(commit)
  const latest = new Map(own.map((each) => [each.ref, each]))
  const gone = [...latest.values()].find((each) => !isPresent(each))
  if (gone === undefined) return { own: own.filter(isPresent), all: all.filter(isPresent) }
  const { set } = gone
  const message = `${name} no longer has commit ${gone.commit}, which the pin set ${set} records, and could not fetch it; run warm with --pin ${set} again`
  throw new MirrorError('NOT_CACHED', message, { item: name })
}

/**
 * What the bundle of a repository would have. Undefined if it is not cached, or has no commits.
 * @throws MirrorError `STORAGE_*`, `BUCKET_*`
 */
export async function readExportRefs(
  parts: RepositoryParts,
  address: RepositoryAddress,
  signal: AbortSignal,
  copy?: RepositoryToExport,
): Promise<GitBundleRefs | undefined> {
  return await readIfRepositoryCached(parts, address, async () => {
    if (copy?.isNewerInBucket) await parts.updates.restore(address)
    return await parts.gitStore.readExportRefs(address, signal, copy?.pinned)
  })
}

/** Fetches a copy again if it was damaged or evicted. */
async function restoreCopy(parts: RepositoryParts, copy: RepositoryToExport, signal: AbortSignal): Promise<void> {
  const { gitStore, updates } = parts
  const { name, address } = copy
  if (copy.isNewerInBucket) await updates.restore(address)
  if (!(await gitStore.has(address))) await updates.join(address).done
  if (await gitStore.isIntact(address, { signal })) return
  const { outcome, reason } = await verifyRepository(parts, copy, { repair: true, signal })
  if (outcome !== 'done')
    throw new MirrorError('STORAGE_FAILED', `${name} cannot be exported: ${reason}`, { operation: 'export' })
}

/**
 * Bundles a repository for an export, and refetches it first if it was damaged or evicted. Returns undefined if it has
 * no commits. The caller disposes of the bundle.
 * @throws MirrorError `STORAGE_*`, `NOT_CACHED` if a commit of the pin set is gone, the error from refetching, or the
 *   signal's reason
 */
export async function exportRepository(
  parts: RepositoryParts,
  copy: RepositoryToExport,
  signal: AbortSignal,
): Promise<TemporaryGitBundle | undefined> {
  return await parts.space.use(copy.address, async () => {
    await restoreCopy(parts, copy, signal)
    // A repair can lose pinned commits.
    return await parts.gitStore.export(copy.address, signal, await findPinnedRefsToExport(parts, copy, signal))
  })
}

/**
 * Imports a bundle by the same rules as a fetch from the origin.
 * @throws MirrorError `RELEASE_CHANGED` if it moves a release tag (the rest is still imported), or the same errors as
 *   `RepositoryUpdater.import`
 */
export async function importRepository(
  parts: RepositoryParts,
  address: RepositoryAddress,
  bundle: IncomingGitBundle,
  audit?: AuditEffects,
): Promise<JobItemResult> {
  const {
    isChanged,
    moved,
    ahead = [],
  } = await withRefAudit(parts, address, audit, () => parts.updates.import(address, bundle))
  const [first, ...others] = moved.filter(({ offered }) => offered !== undefined)
  if (first === undefined) {
    // A caller that compares the two states knows better whether anything must be done.
    const advice = bundle.onOutranked ? '' : GO_BACK
    const reason = `${ahead.slice(0, MAX_NAMED).join(', ')}${ahead.length > MAX_NAMED ? ' and others' : ''} did not move, because the mirror has a newer state than this export${advice}`
    return { outcome: isChanged ? 'done' : 'held', ...(ahead.length > 0 && { reason }) }
  }
  const { tag, cached = 'another commit', offered = '' } = first
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`
  const message =
    `the release tag ${tag} was first seen at ${cached}, but this export has it at ${offered}${more}. ` +
    'Its branches and other tags were imported. To accept the change, purge the repository with --forget and import it again, as in docs/air-gapped.md#accept-a-changed-release'
  const fields = { address: formatRepositoryAddress(address), version: tag, filename: tag, held: cached, offered }
  throw new MirrorError('RELEASE_CHANGED', message, fields)
}
