import { isMirrorError } from '../../../src/base/errors.ts'
import {
  checkBucketInvariants,
  checkDiskInvariants,
  checkMemoryMatchesDisk,
  checkNoOrphanBlobs,
  checkUploadedToBucket,
  type InvariantCheck,
} from './invariants.ts'
import type { InMemoryDisk, InMemoryReplica } from './replica.ts'
import { INTERLEAVING_STEPS, type InterleavingStepName, ITEM_NAME_BY_KIND } from './steps.ts'
import { InterleavingEnvironment, type InterleavingSetup } from './world.ts'

export interface InterleavingSchedule {
  readonly setup: InterleavingSetup
  /** Every replica runs these first. */
  readonly before: readonly InterleavingStepName[]
  /** Runs at the first replica, until it reaches the point with the index `holdAt`. */
  readonly held: InterleavingStepName
  readonly holdAt: number
  /** What the last replica does meanwhile, as far as it can. `crash` kills the first replica instead. */
  readonly beside: readonly InterleavingStepName[] | 'crash'
}

/** The points that an operation passes when nothing runs beside it. */
export async function findPausePoints({
  setup,
  before,
  held,
}: Omit<InterleavingSchedule, 'holdAt' | 'beside'>): Promise<string[]> {
  await using world = await InterleavingEnvironment.open(setup)
  const run = new Run(world)
  await run.prepare(before)
  world.scheduler.holdAt(Infinity)
  await run.perform([held], world.first)
  await world.scheduler.settle()
  return [...world.scheduler.points]
}

/** Returns the invariants that a schedule breaks. */
export async function runInterleaving({
  setup,
  before,
  held,
  holdAt,
  beside,
}: InterleavingSchedule): Promise<Set<string>> {
  await using world = await InterleavingEnvironment.open(setup)
  const { scheduler } = world
  const run = new Run(world)
  await run.prepare(before)

  const resume = scheduler.holdAt(holdAt)
  const running = [run.perform([held], world.first)]
  await scheduler.settle()
  if (beside === 'crash') world.first.process.hasCrashed = true
  else running.push(run.perform(beside, world.last))
  await scheduler.settle()
  await run.checkDisks()
  resume()
  await Promise.all(running)

  if (beside === 'crash') await run.recover()
  await run.checkEnd(beside === 'crash' ? [] : [held, ...beside])
  return run.broken
}

/** Performs steps, and checks the invariants that depend on what has happened so far. */
class Run {
  readonly broken = new Set<string>()
  readonly #world: InterleavingEnvironment
  readonly #item: string
  readonly #started: InterleavingStepName[] = []
  /** The disks whose mirror has confirmed the pin, and whether they have had the item since. */
  readonly #pinned = new Map<InMemoryDisk, boolean>()
  readonly #digests = new Set<unknown>()
  readonly #check: InvariantCheck = (holds, invariant) => void (holds || this.broken.add(invariant))

  constructor(world: InterleavingEnvironment) {
    this.#world = world
    this.#item = ITEM_NAME_BY_KIND[world.setup.kind]
  }

  async prepare(steps: readonly InterleavingStepName[]): Promise<void> {
    for (const step of steps) {
      for (const replica of [...this.#world.replicas]) await this.perform([step], replica)
      await this.#world.scheduler.settle()
    }
    await this.checkDisks()
  }

  async perform(steps: readonly InterleavingStepName[], replica: InMemoryReplica): Promise<void> {
    for (const step of steps) {
      this.#started.push(step)
      const wasPinned = this.#pinned.has(replica.disk)
      try {
        const result = await INTERLEAVING_STEPS[step](replica, this.#world)
        if (step === 'fetch') this.#digests.add(result)
        if (step === 'pin' && !wasPinned) this.#pinned.set(replica.disk, replica.mirror.inventory.has(this.#item))
        if (wasPinned && /^(fetch$|import)/.test(step)) this.#pinned.set(replica.disk, true)
      } catch (error) {
        const code = isMirrorError(error) ? error.code : String(error)
        this.#check(replica.process.hasCrashed || this.#mayFail(step, code), `${step} does not fail with ${code}`)
      }
    }
  }

  /** Checks the invariants that must always hold, because the process may be killed at any time. */
  async checkDisks(): Promise<void> {
    for (const replica of this.#world.replicas) {
      const digest = (await checkDiskInvariants(replica, this.#world, this.#check)).get(this.#item)
      if (digest !== undefined) this.#digests.add(digest)
      const isOverruled =
        this.#has(/^unpublish/) ||
        (this.#has(this.#world.setup.replicas ? /^(accept|forget)/ : /^accept/) && this.#has(/^republish/))
      this.#check(digest || !this.#pinned.get(replica.disk) || isOverruled, 'a pinned item stays')
    }
    this.#check(this.#digests.size < 2 || this.#has(/accept|forget/), 'a frozen digest does not change')
  }

  async recover(): Promise<void> {
    const world = this.#world
    // The replica that crashed may never come back.
    await world.converge()
    if (world.last !== world.first) await checkBucketInvariants(world.last, world, this.#check)
    await world.restart(world.first)
    await world.converge()
    await checkMemoryMatchesDisk(world.first, world, this.#check)
    await this.perform(['sweep'], world.first)
  }

  async checkEnd(raced: readonly InterleavingStepName[]): Promise<void> {
    const world = this.#world
    await world.converge()
    await this.checkDisks()
    // After a crash, an upload resumes when the version is next used. An unpublished version must not be uploaded.
    if (raced.length > 0 && world.origin.tombstones.size === 0)
      await checkUploadedToBucket(world.first, world, this.#check)
    const isPurged = raced.some((step) => /^(purge|forget)/.test(step)) && !this.#has(/^pin/)
    const isFetched = raced.some((step) => /^(fetch$|import|accept)/.test(step))
    const isUnpublished = world.origin.tombstones.size > 0 || (world.origin.isDeleted && !this.#has(/^import/))
    for (const replica of world.replicas) {
      for (const invariant of [checkMemoryMatchesDisk, checkNoOrphanBlobs, checkBucketInvariants])
        await invariant(replica, world, this.#check)
      const isCached = replica.mirror.inventory.has(this.#item)
      this.#check(!isCached || !isPurged || isFetched, 'a purged item is gone')
    }
    for (const replica of world.replicas) {
      await this.perform(['fetch'], replica)
      this.#check(!isUnpublished || !replica.mirror.inventory.has(this.#item), 'an unpublished version is not served')
    }
    await this.checkDisks()
  }

  /** True for the errors that are a correct result. */
  #mayFail(step: InterleavingStepName, code: string): boolean {
    if (code === 'ITEM_NOT_FOUND') return /^(purge|forget|refresh|accept|unpublish)/.test(step)
    if (/^(CHECKSUM_MISMATCH|RELEASE_CHANGED|ACCEPT_REQUIRED)$/.test(code)) return this.#has(/^republish/)
    // An operator is told to repeat an import or a refresh whose version was forgotten or replaced meanwhile.
    const isOvertaken = /^(import|accept)/.test(step) && this.#has(/forget|publish/)
    if (code === 'CHECKSUM_MISSING') return isOvertaken
    // In a fleet, a purge also ends the requests that have waited for over a second, as they may on a busy machine.
    if (code === 'ITEM_PURGED') return isOvertaken || this.#world.setup.replicas !== undefined
    return /^VERSION_(NOT_FOUND|EXISTS)$/.test(code) && this.#has(/^unpublish/)
  }

  #has(pattern: RegExp): boolean {
    return this.#started.some((step) => pattern.test(step))
  }
}
