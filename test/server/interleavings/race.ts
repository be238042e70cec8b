import { vi } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import { isFinalJobState } from '../../../src/server/operations/jobs/job.ts'
import { readSharedItem } from './invariants.ts'
import { ORIGIN_HOST } from './origin.ts'
import type { InMemoryReplica } from './replica.ts'
import { getTestItemVersion, INTERLEAVING_STEPS, ITEM_NAME_BY_KIND, silentAudit } from './steps.ts'
import { InterleavingEnvironment, type InterleavingSetup } from './world.ts'

const never = new AbortController().signal
const HOUR_MS = 3_600_000

export const RACE_STEPS = {
  ...INTERLEAVING_STEPS,
  /** Needs fake timers for `Date` and `performance`. */
  async 'wait an hour'(_, { clock }) {
    clock.advance(HOUR_MS)
    vi.advanceTimersByTime(HOUR_MS)
  },
  'catch up': (replica) => replica.catchUp(),
  'the first replica pins': (_, world) => INTERLEAVING_STEPS.pin(world.first, world),
  unpin: ({ operations }) => operations.pins.delete('set', silentAudit),
  async 'lose the archives in the bucket'(_, { bucket }) {
    for await (const { name } of bucket.list('blobs/')) await bucket.delete(name)
  },
  'clean up the bucket': async ({ mirror }) => await mirror.fleet?.maintain(never),
  'purge unused items': ({ operations }) =>
    operations.cleanup.run({ prefix: ORIGIN_HOST, unusedFor: '30m', dryRun: false }, never, silentAudit),
  async verify({ operations }, { scheduler }) {
    const { id } = await operations.verify.start({ prefix: '', repair: true }, silentAudit)
    while (!isFinalJobState((await operations.jobs.get(id)).state)) await scheduler.settle()
  },
} satisfies Record<string, (replica: InMemoryReplica, world: InterleavingEnvironment) => Promise<unknown>>

type RaceStepName = keyof typeof RACE_STEPS

/** One schedule, with the point given by its name. */
export interface Race {
  /** The first replica runs these first. */
  readonly before?: readonly RaceStepName[]
  /** Runs at the first replica, and pauses at `point`. Its background work can pause too. */
  readonly held: RaceStepName
  readonly point: string
  readonly occurrence?: number
  /** What the last replica does meanwhile. */
  readonly meanwhile: readonly RaceStepName[]
}

type Copy = 'original' | 'republished' | 'none'

/** What has become of the test item. */
export interface RaceOutcome {
  /** The code of the held operation's error. */
  readonly error: string | undefined
  /** At the first replica. */
  readonly cached: Copy
  /** How many items the first replica has in all. */
  readonly items: number
  /** What a new replica could get from the bucket. */
  readonly shared: Copy
  /** Archives in the bucket, with or without a record. */
  readonly archives: number
}

export async function runRace(setup: InterleavingSetup, race: Race): Promise<RaceOutcome> {
  const original = await findOriginalDigest(setup)
  await using world = await InterleavingEnvironment.open(setup)
  const perform = async (replica: InMemoryReplica, step: RaceStepName): Promise<void> => {
    try {
      await RACE_STEPS[step](replica, world)
    } finally {
      await world.scheduler.settle()
    }
  }
  for (const step of race.before ?? []) await perform(world.first, step)
  const runHeld = async (): Promise<string | undefined> => {
    const error = await perform(world.first, race.held).then(() => undefined, getErrorCode)
    await world.first.mirror.fleetStore?.retryPolicy.idle()
    return error
  }
  const error = await world.scheduler.interrupt(runHeld, race, async () => {
    for (const step of race.meanwhile) await perform(world.last, step)
  })
  await world.converge()

  const { inventory } = world.first.mirror
  const toCopy = (digest: string | undefined): Copy => {
    if (digest === undefined) return 'none'
    return digest === original ? 'original' : 'republished'
  }
  return {
    error,
    cached: toCopy(inventory.get(ITEM_NAME_BY_KIND[setup.kind])?.digest),
    items: inventory.all().length,
    shared: toCopy(await findDigestInBucket(world)),
    archives: (await Array.fromAsync(world.bucket.list('blobs/'))).length,
  }
}

function getErrorCode(error: unknown): string {
  if (!isMirrorError(error)) throw error
  return error.code
}

async function findDigestInBucket(world: InterleavingEnvironment): Promise<string | undefined> {
  const { fleetStore } = world.first.mirror
  if (fleetStore === undefined) return undefined
  const { digest } = await readSharedItem(fleetStore, getTestItemVersion(world))
  return digest !== undefined && (await fleetStore.blobs.has(digest)) ? digest : undefined
}

const originalDigests = new Map<InterleavingSetup['kind'], string>()

async function findOriginalDigest({ kind }: InterleavingSetup): Promise<string> {
  const known = originalDigests.get(kind)
  if (known !== undefined) return known
  await using world = await InterleavingEnvironment.open({ kind })
  const digest = await INTERLEAVING_STEPS.fetch(world.first, world)
  originalDigests.set(kind, digest)
  return digest
}
