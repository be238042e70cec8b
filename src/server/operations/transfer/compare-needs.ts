import { coreOf } from '../../../terraform/protocol/versions/version.ts'
import { lowestMatching, satisfies } from '../../../terraform/protocol/versions/version-constraint.ts'
import { parseWantedVersion, type WantedVersion, wantedByAll } from '../warm/wanted-version.ts'
import type { AvailableVersions } from './available-versions.ts'
import type { CallNeeds, Missing } from './cached-needs.ts'

/** What a change means for roots that worked before it. */
export interface Finding {
  readonly reason: string
  /** `notice`: nothing is missing. `unchecked`: the effect is unknown. */
  readonly kind: 'gap' | 'notice' | 'unchecked'
  /** What would close the gap. */
  readonly missing?: Missing
}

/**
 * Returns the `platforms` on which a module call can be installed. Assumes that clients can reach unmirrored sources.
 */
export function findWorkingPlatforms(
  { providers, missing, failures }: CallNeeds,
  platforms: readonly string[],
  available: AvailableVersions,
): string[] {
  if (missing.length > 0 || [...failures.values()].some(({ outcome }) => outcome !== 'refused')) return []
  const ofProviders = Array.from(providers, ([address, { constraint }]) =>
    available.platformsOf(address, available.versionsOf(address, constraint)),
  )
  return platforms.filter((platform) => ofProviders.every((cached) => cached.has(platform)))
}

/** What a call lacks on the platforms where it worked before. Each reason continues a sentence about the call. */
export function* compareNeeds(
  { before, after }: { readonly before: CallNeeds; readonly after: CallNeeds },
  platforms: readonly string[],
  available: AvailableVersions,
): Generator<Finding> {
  yield* compareCalls(before, after)
  for (const [address, wanted] of after.providers) {
    const earlier = before.providers.get(address)
    if (earlier?.text === wanted.text) continue
    yield* checkProvider({ address, wanted }, platforms, available)
    const rejected = available
      .versionsOf(address, earlier?.constraint)
      .findLast((each) => !satisfies(each, wanted.constraint))
    if (rejected === undefined) continue
    yield {
      kind: 'notice',
      reason: `needs ${address} ${wanted.text}, so roots that lock or require ${rejected} must upgrade`,
    }
    // Many roots stay within one major version, so a higher one does not help them.
    const sameMajor = wantedByAll([wanted, parseWantedVersion(`~> ${coreOf(rejected)[0]}.0`, 'provider')])
    const hasMatch = available.versionsOf(address, wanted.constraint).length > 0
    const used = platforms.filter((platform) => available.platformsOf(address, [rejected]).has(platform))
    if (hasMatch && lowestMatching(sameMajor.constraint))
      yield* checkProvider({ address, wanted: sameMajor }, used, available)
  }
}

function checkProvider(
  { address, wanted }: { address: string; wanted: WantedVersion },
  platforms: readonly string[],
  available: AvailableVersions,
): Finding[] {
  const chosen = available.versionsOf(address, wanted.constraint).slice(-1)
  const cached = available.platformsOf(address, chosen)
  return platforms.flatMap((platform) =>
    cached.has(platform) ? [] : toGapFinding({ address, version: chosen[0] ?? wanted.text, platform }),
  )
}

function compareCalls(before: CallNeeds, { missing, failures, problems }: CallNeeds): Finding[] {
  const failed = [...failures].flatMap(([item, { reason }]) =>
    before.failures.has(item) ? [] : `${item} fails: ${reason}`,
  )
  const unknown =
    problems.length > before.problems.length ? problems.filter((each) => !before.problems.includes(each)) : []
  const others = [...failed, ...unknown.map((reason) => `is not covered: ${reason}`)]
  return [...missing.map(toGapFinding), ...others.map((reason): Finding => ({ kind: 'gap', reason }))]
}

function toGapFinding(missing: Missing): Finding {
  const { address, version, platform } = missing
  return {
    kind: 'gap',
    reason: `needs ${address} ${version}${platform ? ` for ${platform}` : ''}, which is missing`,
    missing,
  }
}
