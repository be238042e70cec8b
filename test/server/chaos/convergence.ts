import { type ChaosRun, formatPublishHistory } from './chaos.ts'
import { shiftMirrorClock } from './mirror-steps.ts'
import type {
  OriginProviderModel,
  OriginVersionModel,
  PublishedReleaseEdition,
  ReleaseArchiveSet,
} from './origin-model.ts'
import type { ChaosRequest } from './request.ts'

const MINUTE_MS = 60_000
const MAX_TRIES = 7
/** Versions of each provider that are looked at: the last ones, and some others. */
const LATEST = 3
const OTHERS = 3

/**
 * Clears all faults, and advances the clock until cached metadata has expired. Fails unless every response then matches
 * the origin, except for frozen and cached items.
 */
export async function assertMirrorConverges(chaos: ChaosRun): Promise<void> {
  chaos.log('all troubles end; from here on the answers must become exact')
  await chaos.drain()
  await chaos.mirror.setDisk({ kind: 'none' })
  await chaos.world.faults.clearAll()
  await chaos.world.faults.startOrigin()
  await shiftMirrorClock(chaos, 11 * MINUTE_MS)
  for (const provider of chaos.world.providers) {
    await settleIndex(chaos, provider)
    for (const version of chooseVersions(chaos, provider)) await settleVersion(chaos, version)
  }
}

async function settleIndex(chaos: ChaosRun, provider: OriginProviderModel): Promise<void> {
  const request: ChaosRequest = { route: 'index', provider, foreign: false, version: undefined, platform: undefined }
  const all = [...provider.versions.values()]
  const listed = all.filter((version) => version.current !== undefined)
  const must = all.filter((version) => listed.includes(version) || recordedNow(chaos, version) > 0)
  const may = all.filter((version) => must.includes(version) || chaos.cacheModel.wasRequested(version))
  const known = provider.known.at(-1)?.to === Number.POSITIVE_INFINITY
  await pollUntil(chaos, request, (status, body, outcome) => {
    if (known && outcome === 'stale') return false
    if (status === 404) return !known && must.length === 0
    if (status !== 200) return false
    const versions = Object.keys(body.versions as Record<string, unknown>)
    const rest = versions.filter((each) => !must.some(({ version }) => version === each))
    return (
      must.every(({ version }) => versions.includes(version)) &&
      rest.every((each) => may.some(({ version }) => version === each))
    )
  })
}

async function settleVersion(chaos: ChaosRun, version: OriginVersionModel): Promise<void> {
  const request: ChaosRequest = {
    route: 'document',
    provider: version.provider,
    foreign: false,
    version,
    platform: undefined,
  }
  const { current } = version
  await pollUntil(chaos, request, (status, body, outcome) => {
    if (status === 502)
      return current === undefined || current.verdict !== 'accepted' || mayBeFrozenToOtherContent(chaos, version)
    if (status !== 200) return false
    const platforms = Object.keys(body.archives as Record<string, unknown>)
    // The response checker covers digests and cached items. This checks only for missing platforms.
    if (platforms.length === 0) return current === undefined
    if (current?.verdict !== 'accepted' || mayBeFrozenToOtherContent(chaos, version)) return true
    return outcome !== 'stale' && served(current).every((platform) => platforms.includes(platform))
  })
  if (current?.verdict !== 'accepted' || mayBeFrozenToOtherContent(chaos, version)) return
  const [platform] = served(current)
  if (platform === undefined) return
  await pollUntil(chaos, { ...request, route: 'archive', platform }, (status) => status === 200)
}

/** Repeats a request until the response is right. The response checker sees every attempt. */
async function pollUntil(
  chaos: ChaosRun,
  request: ChaosRequest,
  isRight: (status: number, body: Record<string, unknown>, outcome: string) => boolean,
): Promise<void> {
  const seen: string[] = []
  for (let tries = 0; tries < MAX_TRIES && chaos.violation === undefined; tries += 1) {
    const response = await chaos.requestAndCheck(request)
    if (response === undefined) return
    const isJson = response.headers['content-type'] === 'application/json'
    const outcome = String(response.headers['terramirror-cache'])
    if (isRight(response.status, isJson ? JSON.parse(response.body.toString()) : {}, outcome)) return
    seen.push(`${response.status} ${outcome} ${isJson ? response.body.toString().slice(0, 600) : ''}`)
    // Frozen releases are checked in the background, so give the check that this request started some time.
    await new Promise((resolve) => setTimeout(resolve, 100 * 2 ** tries))
    if (tries > 0) await shiftMirrorClock(chaos, 6 * MINUTE_MS)
  }
  const { provider, version, platform = '' } = request
  const name = `${request.route} of ${provider.name} ${version?.version ?? ''} ${platform}`
  chaos.fail(
    `with all troubles over, ${name} does not become right; the last answer: ${seen.at(-1)}\n    ${version ? formatPublishHistory(version) : ''}`,
  )
}

function mayBeFrozenToOtherContent({ cacheModel }: ChaosRun, version: OriginVersionModel): boolean {
  const contents = new Set<ReleaseArchiveSet>(version.editions.map(({ content }) => content))
  const pinned = cacheModel.getFrozenContent(version)
  if (pinned !== undefined && !shrank(version)) return pinned !== version.current?.content
  return (contents.size > 1 || shrank(version)) && cacheModel.wasRequested(version)
}

/** A release that lost a file is a changed release. */
function shrank({ editions, current }: OriginVersionModel): boolean {
  return editions.some(({ platforms }) => platforms.some((platform) => current?.platforms.includes(platform) !== true))
}

function served({ platforms, refusedPlatforms }: PublishedReleaseEdition): string[] {
  return platforms.filter((platform) => !refusedPlatforms.includes(platform))
}

function recordedNow({ cacheModel }: ChaosRun, version: OriginVersionModel): number {
  return cacheModel.recorded(version, performance.now()).size
}

function chooseVersions({ random }: ChaosRun, { versions }: OriginProviderModel): OriginVersionModel[] {
  const all = [...versions.values()]
  const chosen = new Set(all.slice(-LATEST))
  for (let count = 0; count < OTHERS && all.length > LATEST; count += 1) chosen.add(random.pick(all))
  return [...chosen]
}
