import { getOrCompute } from '../../../base/get-or-compute.ts'
import { parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import {
  compareVersionPrecedence,
  findEquivalentVersions,
  type Version,
} from '../../../terraform/protocol/versions/version.ts'
import { toPinKey } from '../../cache/pins/pinned-item.ts'
import type { PinnedCall, PinnedCallsByAddress } from '../kinds/exported-item.ts'
import { parseVersionConstraintToWarm } from '../warm/requested-version.ts'
import type { SealedMirrorVersionIndex } from './available-versions.ts'

/** Clients get `to` where they got one of `from`. Both are versions, or states of `ref`. */
export interface ResolvedVersionChange {
  /** The full address of a provider or module, or the name of a repository. */
  readonly address: string
  /** A git ref, whose states are commits. Or a module version that follows a branch, whose states are digests. */
  readonly ref?: string
  /** Newest first. Only the first five count. */
  readonly from: readonly string[]
  readonly to: string
  /** If it is known, the only pin sets whose roots got one of `from`. */
  readonly sets?: readonly string[]
}

/**
 * The calls that would get the new version or commit, although their set was not exported complete with it. Undefined
 * if the roots of the address are unknown.
 * @throws MirrorError `CONSTRAINT_INVALID` for a call that no mirror has written
 */
export function findAffectedCalls(
  { address, ref, to, sets }: ResolvedVersionChange,
  calls: PinnedCallsByAddress,
  available: SealedMirrorVersionIndex,
): PinnedCall[] | undefined {
  const resolved = new Map<string, Version[]>()
  const getsChange = ({ version }: PinnedCall): boolean => {
    if (hasGitSourcePrefix(address)) return version === ref
    const versions = getOrCompute(resolved, version, () => resolveConstraint(address, version, available))
    return versions.includes((ref ?? to) as Version)
  }
  return calls
    .get(toPinKey(address))
    ?.filter(({ set }) => sets?.includes(set) ?? true)
    .filter((call) => !call.isComplete || call.resolved !== to)
    .filter(getsChange)
}

/** The versions that the calls of a provider or module would get. Undefined if its roots are unknown. */
export function listVersionsOfCalls(
  address: string,
  calls: PinnedCallsByAddress,
  available: SealedMirrorVersionIndex,
): Set<Version> | undefined {
  const constraints = calls.get(address)?.map(({ version }) => version)
  return (
    constraints && new Set([...new Set(constraints)].flatMap((each) => resolveConstraint(address, each, available)))
  )
}

/** The module calls that get a higher version than their last warm got, and so run code that it has not read. */
export function* listOutdatedModuleCalls(
  calls: PinnedCallsByAddress,
  available: SealedMirrorVersionIndex,
): Generator<ResolvedVersionChange> {
  for (const [address, all] of calls) {
    if (hasGitSourcePrefix(address) || parseFullItemAddress(address).kind !== 'module') continue
    for (const group of Map.groupBy(all, ({ version, resolved }) => `${resolved} ${version}`).values()) {
      const [{ version, resolved }] = group as [PinnedCall]
      const to = resolveConstraint(address, version, available).at(-1)
      if (resolved === undefined || to === undefined || compareVersionPrecedence(resolved as Version, to) >= 0) continue
      yield { address, from: [resolved], to, sets: group.map(({ set }) => set) }
    }
  }
}

/** The newest match, with all its builds, because clients differ in which build they take. */
function resolveConstraint(address: string, text: string, available: SealedMirrorVersionIndex): Version[] {
  const { constraint } = parseVersionConstraintToWarm(text, parseFullItemAddress(address).kind)
  const matching = available.versionsOf(address, constraint)
  const newest = matching.at(-1)
  return newest === undefined ? [] : [...findEquivalentVersions(matching, newest)]
}
