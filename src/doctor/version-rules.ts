import { forEachConcurrently } from '../base/concurrency/for-each-concurrently.ts'
import { getErrorMessage, isNotFoundAtOriginError } from '../base/errors.ts'
import { listFirst } from '../base/list-first.ts'
import { VERSION_RULE_FORMS } from '../config/policy-warnings.ts'
import type { Config } from '../config/schema.ts'
import type { OriginUpstreamPool } from '../server/startup/origin-upstreams.ts'
import { findClientByDefaultRegistry } from '../terraform/protocol/default-registry.ts'
import type { Hostname } from '../terraform/protocol/hostname.ts'
import { detectItemKind, type ItemAddress, parseFullItemAddress } from '../terraform/protocol/item-address.ts'
import { matchConfiguredOrigin } from '../terraform/protocol/origin-key.ts'
import { findMirroredProgramByAddress } from '../terraform/protocol/programs.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { openDoctorDirectory } from './in-house.ts'
import { openDoctorUpstreams } from './origins.ts'

const CONCURRENCY = 4
const MAX_NAMED = 3

type Presence = 'found' | 'missing' | { readonly unknownBecause: string }

interface Lookup {
  readonly config: Config
  readonly upstreams: OriginUpstreamPool
  readonly signal: AbortSignal
}

/** Warns of each rule in `versions` whose provider or module no origin has, because such a ban stops nothing. */
export async function diagnoseVersionRules(context: DoctorContext, signal: AbortSignal): Promise<DoctorFinding[]> {
  const { config, isOffline } = context
  const report = createDoctorFindingFactory('version rules')
  const patterns = listPatternsWithName(config)
  if (patterns.length === 0) return []
  const contactsOrigins = !isOffline && config.mode !== 'sealed' && config.parent === undefined
  if (!contactsOrigins) return [report.skipped('no origin is contacted, so their items are not looked up')]

  await using upstreams = await openDoctorUpstreams(context)
  const results = new Map<string, Presence>()
  await forEachConcurrently(patterns, { concurrency: CONCURRENCY }, async (pattern) => {
    results.set(pattern, await findAtOrigins(pattern, { config, upstreams, signal }))
  })
  const warnings = patterns
    .filter((pattern) => results.get(pattern) === 'missing')
    .map((pattern) =>
      report.warning(
        `${pattern} in "versions" may match nothing: no origin has a ${detectItemKind(pattern)} with exactly that name`,
        `Correct the pattern, unless its item is withdrawn, is not published yet, or has capitals in its name: ${VERSION_RULE_FORMS}.`,
      ),
    )
  const unknown = patterns.flatMap((pattern) => {
    const presence = results.get(pattern)
    return typeof presence === 'object' ? `${pattern} (${presence.unknownBecause})` : []
  })
  if (unknown.length > 0) return [...warnings, report.skipped(`could not look up ${listFirst(unknown, MAX_NAMED)}`)]
  return warnings.length > 0 ? warnings : [report.ok('every provider and module that they name exists')]
}

/** A registry cannot list its items, so only a pattern's host may be a wildcard. */
function listPatternsWithName({ policy, policies }: Config): string[] {
  const rules = [policy, ...Object.values(policies)].flatMap((each) => each?.versions ?? [])
  const patterns = new Set(rules.map(({ pattern }) => pattern))
  return [...patterns].filter((pattern) => !pattern.includes('/*') && !findMirroredProgramByAddress(pattern))
}

/** Queries a public registry only if no other origin can have the item, so that it does not learn a private name. */
async function findAtOrigins(pattern: string, lookup: Lookup): Promise<Presence> {
  const [host = '', ...names] = pattern.split('/')
  const keys = Object.keys(lookup.config.origins)
  const isPublic = (key: string) => Number(findClientByDefaultRegistry(key as Hostname) !== undefined)
  const hosts = host === '*' ? keys.toSorted((a, b) => isPublic(a) - isPublic(b)) : [host]
  for (const each of hosts) {
    if (each.startsWith('*.')) return { unknownBecause: `any host in ${each} may have it` }
    if (matchConfiguredOrigin(keys, each) === undefined) return { unknownBecause: `${each} is not in "origins"` }
    const presence = await findAtOrigin(parseFullItemAddress([each, ...names].join('/')), lookup)
    if (presence !== 'missing') return presence
  }
  return 'missing'
}

async function findAtOrigin(item: ItemAddress, lookup: Lookup): Promise<Presence> {
  const { config, upstreams, signal } = lookup
  const { hostname } = item.address
  try {
    signal.throwIfAborted()
    if (config.origins[hostname]?.filesystem !== undefined) return await findInHouse(item, config)
    const request = { signal, hops: [] }
    const { versions } = await (item.kind === 'provider'
      ? upstreams.providersFor(hostname).versions(item.address, request)
      : upstreams.modulesFor(hostname).versions(item.address, request))
    return versions.length > 0 ? 'found' : 'missing'
  } catch (error) {
    if (isNotFoundAtOriginError(error)) return 'missing'
    return { unknownBecause: signal.aborted ? 'the time for this check ran out' : getErrorMessage(error) }
  }
}

async function findInHouse(item: ItemAddress, config: Config): Promise<Presence> {
  // The origin's own check reports the problems of its files.
  const { store } = await openDoctorDirectory(item.address.hostname, config, () => undefined)
  const releases = await (item.kind === 'provider' ? store.providers(item.address) : store.modules(item.address))
  if (releases.length > 0) return 'found'
  return config.shared === undefined ? 'missing' : { unknownBecause: 'it may be published in the bucket' }
}
