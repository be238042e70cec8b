import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import { detectItemKind } from '../../../terraform/protocol/item-address.ts'
import {
  compareVersionPrecedence,
  getVersionNumbers,
  type Version,
} from '../../../terraform/protocol/versions/version.ts'
import { DEFAULT_GIT_REF } from '../../../terraform/protocol/warm-source.ts'
import type { SealedMirrorVersionIndex } from '../gaps/available-versions.ts'
import type { ExportImpactFinding } from '../gaps/compare-requirements.ts'
import { abbreviateCommit, type ExportDependencyGapChecker } from '../gaps/dependency-gap-checker.ts'

/** What clients get for one address. The maps have each ref with its commit, or each version. */
interface States<After> {
  readonly before: ReadonlyMap<string, string>
  /** While a gap is open, roots last worked with this state. Otherwise it equals `before`. */
  readonly beforeGaps: ReadonlyMap<string, string>
  readonly after: After
}

/** A constraint that allows a new version chose the next lower one before, if it chose any. `after` is sorted. */
export async function assessImportedVersionImpact(
  address: string,
  { before, beforeGaps, after }: States<readonly Version[]>,
  checker: ExportDependencyGapChecker,
): Promise<ExportImpactFinding[]> {
  const findings: ExportImpactFinding[] = []
  for await (const [index, to] of withEventLoopYields(after.entries())) {
    if (before.size === 0 || before.has(to)) continue
    const lower = after.slice(0, index)
    const from = [...new Set([before, beforeGaps].flatMap((known) => lower.findLast((each) => known.has(each)) ?? []))]
    if (from.length === 0) continue
    // No lock file holds a module back, and it can break a root in other ways, such as by its `required_version`.
    if (detectItemKind(address) === 'module')
      findings.push({ kind: 'notice', reason: `${address} ${to} can replace ${from[0]}` })
    findings.push(...(await checker.check({ address, from, to })))
  }
  return findings
}

export async function assessImportedRefImpact(
  address: string,
  { before, beforeGaps, after }: States<ReadonlyMap<string, string>>,
  checker: ExportDependencyGapChecker,
  isPinned: (ref: string) => boolean,
): Promise<ExportImpactFinding[]> {
  // Without any refs, it was purged.
  const changed = [...before].filter(([ref, commit]) => after.size > 0 && after.get(ref) !== commit)
  const findings: ExportImpactFinding[] = []
  const checked = new Set<string>()
  for (const [ref, commit] of changed) {
    const to = after.get(ref)
    if (to === undefined) {
      // No transfer can bring it back, and an export keeps the branches that the pin sets of its own mirror use.
      findings.push({
        kind: isPinned(ref) ? 'gap' : 'notice',
        reason: `${address} no longer has ${ref}, because its name conflicts with a newer ref`,
      })
      continue
    }
    const isChecked = checked.has(`${commit} ${to}`)
    checked.add(`${commit} ${to}`)
    if (isChecked && ref === DEFAULT_GIT_REF) continue
    findings.push({
      kind: 'notice',
      reason: `${address} ${ref} moved from ${abbreviateCommit(commit)} to ${abbreviateCommit(to)}`,
    })
    const from = [...new Set([commit, beforeGaps.get(ref) ?? commit])]
    for (const finding of await checker.check({ address, ref, from, to })) findings.push({ ...finding, ref })
  }
  return findings
}

/**
 * Reports a newer version that shadows a new package. That is not a gap: it breaks no root, and the package was usually
 * requested for a lock file.
 */
export function explainNewerVersionLacksPlatform(
  name: string,
  before: SealedMirrorVersionIndex,
  after: SealedMirrorVersionIndex,
): string[] {
  const [address = '', version, platform] = name.split(' ') as [string, Version, string?]
  if (platform === undefined || before.platformsOf(address, [version]).has(platform)) return []
  const versions = before.versionsOf(address)
  const major = `${getVersionNumbers(version)[0]}.`
  const likely = [versions.findLast((each) => each.startsWith(major)), versions.at(-1)]
  const newest = likely.find((each) => each !== undefined && compareVersionPrecedence(each, version) > 0)
  if (newest === undefined || after.platformsOf(address, [newest]).has(platform)) return []
  return [`${address} ${newest} lacks ${platform}, so roots may need a lock file to get ${version}`]
}

/** Whether a constraint that allows one of `versions` can choose a version that is not among them. Both are sorted. */
export function isOutranked(versions: readonly Version[], available: readonly Version[]): boolean {
  const own = new Set(versions)
  const lowest = available.findIndex((version) => own.has(version))
  return lowest >= 0 && available.slice(lowest).some((version) => !own.has(version))
}
