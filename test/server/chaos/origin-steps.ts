import type { OriginRequestKind } from '../../fixtures/origin/origin-request.ts'
import type { ChaosRun } from './chaos.ts'
import {
  CHAOS_PLATFORMS,
  createNextVersion,
  pickArchiveSize,
  pickPlatformSubset,
  pickProviderToPublish,
  pickPublishedProvider,
  pickRequestForProvider,
  pickSigningMode,
} from './choices.ts'
import { UNSIGNED_ALLOWED_HOST } from './edition.ts'
import { shiftMirrorClock } from './mirror-steps.ts'
import { type OriginFaultRecipe, type OriginRequestScope, pickFaultRecipe } from './origin-faults.ts'
import { OriginProviderModel, OriginVersionModel } from './origin-model.ts'
import type { ChaosRequest } from './request.ts'
import type { ChaosStep } from './step.ts'

const MAX_FAULTS = 4
/** Longer than a version list stays fresh. */
const OLD_MS = 360_000

/** What happens at the origin. */
export const ORIGIN_CHAOS_STEPS: Readonly<Record<string, ChaosStep>> = {
  publish: { weight: 60, run: publish },
  'publish other bytes': { weight: 22, run: publishOtherBytes },
  'sign again': { weight: 8, run: signAgain },
  grow: { weight: 15, run: grow },
  shrink: { weight: 4, run: shrink },
  withdraw: { weight: 12, run: withdraw },
  'withdraw a provider': { weight: 3, run: withdrawProvider },
  'publish again': { weight: 8, run: publishAgain },
  'harmless fault': { weight: 50, run: (chaos) => addFault(chaos, (recipe) => recipe.effect === undefined) },
  fault: { weight: 110, storm: true, run: (chaos) => addFault(chaos, (recipe) => recipe.effect !== undefined) },
  'end of a fault': { weight: 90, run: (chaos) => clearFault(chaos) },
  'outage when lists are old': { weight: 12, run: outage },
  'outage after an absence': { weight: 10, run: outageAfterAbsence },
  'origin stops': { weight: 8, storm: true, run: stopOrigin },
  'origin starts': { weight: 25, storm: true, run: startOrigin },
}

async function publish(chaos: ChaosRun): Promise<void> {
  const provider = pickProviderToPublish(chaos)
  const version = createNextVersion(chaos, provider)
  const signing = pickSigningMode(chaos, provider)
  const platforms = pickPlatformSubset(chaos)
  chaos.log(`publish ${version.name} for ${platforms} (${signing})`)
  const content = await chaos.world.createContent(version, CHAOS_PLATFORMS, pickArchiveSize(chaos, provider))
  await chaos.world.publish(version, { content, platforms, signing })
}

/** Another generation: the same version, other bytes. */
async function publishOtherBytes(chaos: ChaosRun): Promise<void> {
  const version = chooseVersion(chaos)
  if (version === undefined) return
  const signing = pickSigningMode(chaos, version.provider)
  const platforms = chaos.random.chance(0.7) ? (version.current?.platforms ?? []) : pickPlatformSubset(chaos)
  chaos.log(`publish other bytes as ${version.name} for ${platforms} (${signing})`)
  const content = await chaos.world.createContent(version, CHAOS_PLATFORMS, pickArchiveSize(chaos, version.provider))
  await chaos.world.publish(version, { content, platforms, signing })
}

async function signAgain(chaos: ChaosRun): Promise<void> {
  const version = chooseVersion(chaos)
  const { current } = version ?? {}
  if (version === undefined || current === undefined) return
  const signing = pickSigningMode(chaos, version.provider)
  chaos.log(`sign ${version.name} again (${signing})`)
  await chaos.world.publish(version, { ...current, signing })
}

async function grow(chaos: ChaosRun): Promise<void> {
  const version = chooseVersion(chaos)
  const { current } = version ?? {}
  const more = CHAOS_PLATFORMS.filter((platform) => current?.platforms.includes(platform) === false)
  if (version === undefined || current === undefined || more.length === 0) return
  const platforms = [...current.platforms, chaos.random.pick(more)]
  chaos.log(`grow ${version.name} to ${platforms}`)
  await chaos.world.publish(version, { content: current.content, platforms, signing: signingOf(current.signed) })
}

async function shrink(chaos: ChaosRun): Promise<void> {
  const version = chooseVersion(chaos)
  const { current } = version ?? {}
  if (version === undefined || current === undefined || current.platforms.length < 2) return
  const platforms = current.platforms.slice(1)
  chaos.log(`shrink ${version.name} to ${platforms}`)
  await chaos.world.publish(version, { content: current.content, platforms, signing: signingOf(current.signed) })
}

async function withdraw(chaos: ChaosRun): Promise<void> {
  const version = chooseVersion(chaos)
  if (version === undefined) return
  chaos.log(`withdraw ${version.name}`)
  await chaos.world.withdraw(version)
}

async function withdrawProvider(chaos: ChaosRun): Promise<void> {
  const provider = pickPublishedProvider(chaos)
  chaos.log(`withdraw ${provider.name}`)
  await chaos.world.withdrawProvider(provider)
}

/** Republishes a withdrawn version unchanged. */
async function publishAgain(chaos: ChaosRun): Promise<void> {
  const withdrawn = chaos.world.providers.flatMap(({ versions }) =>
    [...versions.values()].filter((version) => version.current === undefined && version.editions.length > 0),
  )
  if (withdrawn.length === 0) return
  const version = chaos.random.pick(withdrawn)
  const last = version.editions.at(-1)
  if (last === undefined) return
  chaos.log(`publish ${version.name} again`)
  await chaos.world.publish(version, { ...last, signing: signingOf(last.signed) })
}

async function addFault(chaos: ChaosRun, which: (recipe: OriginFaultRecipe) => boolean): Promise<void> {
  const { world, random } = chaos
  if (world.faults.count >= MAX_FAULTS) await world.faults.clearOldest()
  const recipe = pickFaultRecipe(random, which)
  const scope = chooseScope(chaos, recipe)
  chaos.log(`fault: ${recipe.name} for ${JSON.stringify(scope)}`)
  await world.addFault(recipe, scope)
}

async function clearFault(chaos: ChaosRun): Promise<void> {
  chaos.log('the oldest fault ends')
  await chaos.world.faults.clearOldest()
}

async function stopOrigin(chaos: ChaosRun): Promise<void> {
  chaos.log('the origin stops')
  await chaos.world.faults.stopOrigin()
}

/** A provider's expired metadata must still be served while the origin is down. */
async function outage(chaos: ChaosRun): Promise<void> {
  const { random, world } = chaos
  const provider = pickPublishedProvider(chaos)
  const index: ChaosRequest = { route: 'index', provider, foreign: false, version: undefined, platform: undefined }
  await shiftMirrorClock(chaos, OLD_MS)
  await chaos.requestAndCheck(index)
  const document = pickRequestForProvider(chaos, 'document', provider)
  await chaos.requestAndCheck(document)
  await shiftMirrorClock(chaos, OLD_MS)
  await stopOrigin(chaos)
  await chaos.requestAndCheck(index)
  await chaos.requestAndCheck(random.chance(0.5) ? document : pickRequestForProvider(chaos, 'archive', provider))
  chaos.log('the origin starts')
  await world.faults.startOrigin()
}

/** An expired "not found" must not be served while the origin is down. */
async function outageAfterAbsence(chaos: ChaosRun): Promise<void> {
  const { random, step } = chaos
  // No other step requests these, so only the responses of this step can be cached.
  const provider = random.chance(0.5)
    ? pickPublishedProvider(chaos)
    : new OriginProviderModel(`${UNSIGNED_ALLOWED_HOST}/ghost/never${step}`)
  const version = new OriginVersionModel(provider, `8.8.${step}`, `8.8.${step}`)
  const request: ChaosRequest = { route: 'document', provider, foreign: false, version, platform: undefined }
  const before = await chaos.requestAndCheck(request)
  await shiftMirrorClock(chaos, OLD_MS)
  await stopOrigin(chaos)
  const after = await chaos.requestAndCheck(request)
  if (before?.status === 200 && after?.status === 200)
    chaos.fail('an absence of long ago is told in an outage', request)
  chaos.log('the origin starts')
  await chaos.world.faults.startOrigin()
}

async function startOrigin(chaos: ChaosRun): Promise<void> {
  chaos.log('the origin starts')
  await chaos.world.faults.startOrigin()
}

function chooseScope(
  chaos: ChaosRun,
  recipe: OriginFaultRecipe,
): OriginRequestScope & { kinds: readonly OriginRequestKind[] } {
  const { random, world } = chaos
  const everything = recipe.kinds.length > 4 && random.chance(0.15)
  const kind = random.pick(recipe.kinds)
  const kinds = everything ? recipe.kinds : [kind]
  const provider = pickPublishedProvider(chaos)
  const { host } = provider
  if (kind === 'discovery' || random.chance(0.3))
    return { kinds, host: random.chance(0.5) ? host : random.pick(world.hosts) }
  const version = [...provider.versions.values()].at(-1)
  if (everything || kind === 'versions' || version === undefined || random.chance(0.5)) {
    return { kinds, host, provider: provider.name }
  }
  const one = { kinds, host, provider: provider.name, version: version.spelling }
  const named = kind === 'download' || kind === 'archive'
  return named && random.chance(0.5) ? { ...one, platform: random.pick(CHAOS_PLATFORMS) } : one
}

/** One that is published now. */
function chooseVersion({ random, world }: ChaosRun): OriginVersionModel | undefined {
  const published = world.providers.flatMap(({ versions }) =>
    [...versions.values()].filter((version) => version.current !== undefined),
  )
  return published.length === 0 ? undefined : random.pickLate(published)
}

function signingOf(signed: boolean): 'good' | 'unsigned' {
  return signed ? 'good' : 'unsigned'
}
