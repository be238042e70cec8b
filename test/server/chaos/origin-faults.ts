import type { FaultBehavior } from '../../fixtures/origin/fault.ts'
import type { OriginRequestKind, RecordedRequest } from '../../fixtures/origin/origin-request.ts'
import type { SeededRandom } from './random.ts'
import type { FuzzyTimePeriod } from './timeline.ts'

/** Selects requests to the origin. A missing field matches anything. */
export interface OriginRequestScope {
  readonly kinds?: readonly OriginRequestKind[]
  readonly host?: string
  /** In full, `HOST/NAMESPACE/TYPE`. */
  readonly provider?: string
  /** As the origin writes it. */
  readonly version?: string
  readonly platform?: string
}

/** The possible effects of an origin fault on items that are not cached. */
export interface OriginFaultEffect {
  /** The statuses that the mirror may return. */
  readonly statuses: readonly number[]
  /** The fault cannot be distinguished from a real "not found". */
  readonly looksLikeNotFound?: true
  /** The list may come in with entries missing. */
  readonly garbles?: true
  /** While it lasts, no request in its scope gets a correct response. */
  readonly blocks?: true
  /** It pauses all requests to the host. */
  readonly isRateLimit?: true
  /** How long the mirror may cache its effect, by the mirror's clock. Default `NEGATIVE_CACHE_TTL_MS`. */
  readonly memoryMs?: number
  /** How long affected requests may continue after the fault has ended. */
  readonly slackMs?: number
}

/** A current or past fault at the origin. */
export interface OriginIncident extends OriginRequestScope, OriginFaultEffect {
  readonly name: string
  readonly period: FuzzyTimePeriod
}

/** A way for an origin to misbehave. Without `effect`, the mirror must hide the fault from clients. */
export interface OriginFaultRecipe {
  readonly name: string
  readonly weight: number
  readonly kinds: readonly OriginRequestKind[]
  readonly behaviour: FaultBehavior
  readonly times?: number
  readonly when?: (request: RecordedRequest) => boolean
  readonly effect?: (kind: OriginRequestKind) => OriginFaultEffect
}

const METADATA_KINDS: readonly OriginRequestKind[] = ['versions', 'download', 'sums', 'signature']
const ALL: readonly OriginRequestKind[] = ['discovery', ...METADATA_KINDS, 'archive']

const outage = (): OriginFaultEffect => ({ statuses: [502, 504], blocks: true })
const slowOutage = (): OriginFaultEffect => ({ statuses: [502, 504], blocks: true, slackMs: 9_000 })
const rejection = (): OriginFaultEffect => ({ statuses: [502] })

/** A 404 for checksums, a signature or a linked archive is an error, and does not mean that the item is missing. */
function notFound(kind: OriginRequestKind): OriginFaultEffect {
  return kind === 'sums' || kind === 'signature' || kind === 'archive'
    ? rejection()
    : { statuses: [502, 504], looksLikeNotFound: true }
}

/** The mirror sends no request during the pause, and remembers its failures for a while. */
function rateLimit(pauseMs: number): () => OriginFaultEffect {
  return () => ({ statuses: [503], isRateLimit: true, blocks: true, memoryMs: pauseMs + 30_000 })
}

function garbled(kind: OriginRequestKind): OriginFaultEffect {
  return kind === 'versions' ? { statuses: [502], garbles: true, memoryMs: 330_000 } : rejection()
}

const isOriginal = ({ url }: RecordedRequest): boolean => !url.startsWith('/at/')
const once = { times: 1 }

/** Weights are relative to each other. */
export const ORIGIN_FAULT_RECIPES: readonly OriginFaultRecipe[] = [
  ...[500, 502, 503, 401, 403, 410].map((status) => {
    return { name: `status ${status}`, weight: 3, kinds: ALL, behaviour: { status }, effect: outage }
  }),
  { name: 'status 404', weight: 12, kinds: ALL, behaviour: { status: 404 }, effect: notFound },
  { name: 'broken connections', weight: 6, kinds: ALL, behaviour: { drop: true }, effect: outage },
  { name: 'torn bodies', weight: 4, kinds: ALL, behaviour: { torn: 0.5 }, effect: outage },
  { name: 'torn chunked bodies', weight: 3, kinds: ALL, behaviour: { tornChunked: 0.5 }, effect: outage },
  { name: 'short bodies', weight: 4, kinds: ALL, behaviour: { shortChunked: 0.6 }, effect: rejection },
  { name: 'empty bodies', weight: 4, kinds: ALL, behaviour: { body: '' }, effect: rejection },
  {
    name: 'web pages',
    weight: 6,
    kinds: ALL,
    behaviour: { body: '<html>Welcome</html>', contentType: 'text/html' },
    effect: outage,
  },
  { name: 'redirects in a circle', weight: 3, kinds: ALL, behaviour: { redirect: ({ url }) => url }, effect: outage },
  {
    name: 'wrong bytes',
    weight: 10,
    kinds: [...METADATA_KINDS, 'archive'],
    behaviour: { wrongBytes: true },
    effect: garbled,
  },
  { name: 'stalls', weight: 2, kinds: ALL, behaviour: { stall: 0.5 }, effect: slowOutage },
  { name: 'silence', weight: 1, kinds: ALL, behaviour: { hang: true }, times: 2, effect: slowOutage },
  { name: 'status 429', weight: 3, kinds: ALL, behaviour: { status: 429 }, effect: rateLimit(5_000) },
  ...[1, 30, 120].map((seconds) => ({
    name: `status 429 for ${seconds} s`,
    weight: 1,
    kinds: ALL,
    behaviour: { status: 429, headers: { 'retry-after': String(seconds) } },
    effect: rateLimit(seconds * 1_000),
  })),
  {
    name: 'an exhausted limit',
    weight: 1,
    kinds: ALL,
    behaviour: { status: 403, headers: { 'x-ratelimit-remaining': '0' } },
    effect: rateLimit(5_000),
  },

  { name: 'compression', weight: 6, kinds: ALL, behaviour: { gzip: true } },
  { name: 'late answers', weight: 6, kinds: ALL, behaviour: { delayMs: 150 } },
  { name: 'slow archives', weight: 4, kinds: ['archive'], behaviour: { trickle: 400_000 } },
  { name: 'no ranges', weight: 2, kinds: ['archive'], behaviour: { ignoreRange: true } },
  {
    name: 'redirects to a copy',
    weight: 6,
    kinds: ALL,
    behaviour: { redirect: ({ host, url }) => `/at/${host}${url}` },
    when: isOriginal,
  },
  { name: 'one status 500', weight: 4, kinds: ALL, behaviour: { status: 500 }, ...once },
  { name: 'one broken connection', weight: 4, kinds: ALL, behaviour: { drop: true }, ...once },
  { name: 'one torn body', weight: 6, kinds: ALL, behaviour: { torn: 0.4 }, ...once },
  {
    name: 'one torn archive, from its start again',
    weight: 3,
    kinds: ['archive'],
    behaviour: { torn: 0.4, ignoreRange: true },
    ...once,
  },
  { name: 'one stall', weight: 1, kinds: ALL, behaviour: { stall: 0.4 }, ...once },
]

/** Picks a matching recipe at random, by weight. */
export function pickFaultRecipe(
  random: SeededRandom,
  which: (recipe: OriginFaultRecipe) => boolean,
): OriginFaultRecipe {
  const possible = ORIGIN_FAULT_RECIPES.filter(which)
  const weights = Object.fromEntries(possible.map(({ weight }, index) => [String(index), weight]))
  return possible[Number(random.weighted(weights))] ?? random.pick(possible)
}

/** A rate limit affects all requests to its host, even those outside its scope. */
export function canFaultAffectRequests(
  fault: OriginRequestScope & OriginFaultEffect,
  scope: OriginRequestScope,
): boolean {
  return fault.isRateLimit === true ? sameHost(fault, scope) : doRequestScopesOverlap(fault, scope)
}

export function doRequestScopesOverlap(fault: OriginRequestScope, scope: OriginRequestScope): boolean {
  const { kinds } = fault
  return (
    sameHost(fault, scope) &&
    (kinds === undefined || scope.kinds === undefined || kinds.some((kind) => scope.kinds?.includes(kind))) &&
    (['provider', 'version', 'platform'] as const).every(
      (field) => fault[field] === undefined || scope[field] === undefined || fault[field] === scope[field],
    )
  )
}

function sameHost({ host }: OriginRequestScope, scope: OriginRequestScope): boolean {
  return host === undefined || scope.host === undefined || host === scope.host
}
