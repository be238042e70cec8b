import { ExpectedCacheModel } from './cache-model.ts'
import { ChaosRun } from './chaos.ts'
import { ChaosMirrorProcess } from './chaos-mirror.ts'
import { CLIENT_CHAOS_STEPS } from './client-steps.ts'
import { assertMirrorConverges } from './convergence.ts'
import { assertNoLeaksWhenIdle, type IdleResourceSample } from './leaks.ts'
import { MIRROR_CHAOS_STEPS } from './mirror-steps.ts'
import { ORIGIN_CHAOS_STEPS } from './origin-steps.ts'
import { createSeededRandom } from './random.ts'
import { ChaosResponseChecker } from './response-checker.ts'
import type { ChaosStep } from './step.ts'
import { ChaosOriginModel } from './world.ts'

export interface ChaosRunOptions {
  readonly seed: number
  readonly steps: number
  /** The number of steps between checks for convergence and leaks. Default 400. */
  readonly settleEvery?: number
  /** Kinds of steps to skip, for example all restarts, to see whether a long-running process leaks. */
  readonly except?: (kind: string) => boolean
  /** Ends the run after the step under way. */
  readonly signal?: AbortSignal
}

/** What a run has done and found. */
export interface ChaosRunReport {
  readonly seed: number
  readonly steps: number
  readonly seconds: number
  /** How long the machine was too busy to check the mirror's time limits. */
  readonly busySeconds: number
  /** The first violation with all that is needed to look into it; undefined if there was none. */
  readonly violation: string | undefined
  /** Steps by kind. */
  readonly kinds: Readonly<Record<string, number>>
  /** Response counts by route, status and cache outcome. */
  readonly responseCounts: Readonly<Record<string, number>>
  readonly lives: number
  readonly idleSamples: readonly IdleResourceSample[]
}

const STEPS: Readonly<Record<string, ChaosStep>> = {
  ...CLIENT_CHAOS_STEPS,
  ...ORIGIN_CHAOS_STEPS,
  ...MIRROR_CHAOS_STEPS,
}
/** Calm phases alternate with stormy phases, which have disruptive faults. */
const STEPS_PER_PHASE = 100
const FIRST_PUBLICATIONS = 8
const STEP_MS = 300_000

/** Runs random steps against a mirror and its origin, and stops at the first violation. */
export async function runChaosTest(options: ChaosRunOptions): Promise<ChaosRunReport> {
  const { seed, steps, settleEvery = 400, except = () => false, signal } = options
  const started = performance.now()
  await using world = await ChaosOriginModel.create(seed)
  await using mirror = await ChaosMirrorProcess.create(world)
  const cacheModel = new ExpectedCacheModel()
  const checker = new ChaosResponseChecker({ world, cacheModel, mirror })
  const chaos = new ChaosRun({ random: createSeededRandom(seed), world, mirror, cacheModel, checker })
  const kinds: Record<string, number> = {}
  const idleSamples: IdleResourceSample[] = []
  try {
    for (let count = 0; count < FIRST_PUBLICATIONS; count += 1) await ORIGIN_CHAOS_STEPS.publish?.run(chaos)
    await mirror.start({ aheadMs: 0 })
    while (chaos.step < steps && !isOver(chaos) && signal?.aborted !== true) {
      chaos.step += 1
      await calmDown(chaos)
      const kind = chooseKind(chaos, except)
      kinds[kind] = (kinds[kind] ?? 0) + 1
      await withStepTimeout(STEPS[kind]?.run(chaos), kind)
      if (chaos.step % settleEvery === 0 || chaos.step === steps)
        idleSamples.push(await checkWhenIdle(chaos, idleSamples))
    }
    await withStepTimeout(chaos.drain(), 'the last answers')
  } catch (error) {
    chaos.fail(error instanceof Error ? (error.stack ?? error.message) : String(error))
  }
  if (mirror.crash !== undefined) chaos.fail(`the mirror ended by itself: ${mirror.crash}`)
  const span = { from: started, to: performance.now() }
  const seconds = Math.round((span.to - span.from) / 1_000)
  const busySeconds = Math.round(world.machine.busyMs(span) / 1_000)
  const violation = chaos.violation === undefined ? undefined : describe(chaos, seed)
  const { step, responseCounts } = chaos
  return { seed, steps: step, seconds, busySeconds, violation, kinds, responseCounts, lives: mirror.life, idleSamples }
}

/** @throws Error if the step times out */
async function withStepTimeout(step: Promise<void> | undefined, kind: string): Promise<void> {
  const late = Promise.withResolvers<never>()
  const timer = setTimeout(() => late.reject(new Error(`${kind}: still not over after ${STEP_MS} ms`)), STEP_MS)
  try {
    await Promise.race([step, late.promise])
  } finally {
    clearTimeout(timer)
  }
}

/** Clears all faults at the start of a calm phase. */
async function calmDown(chaos: ChaosRun): Promise<void> {
  if (isStormy(chaos) || chaos.step % STEPS_PER_PHASE !== 1) return
  chaos.log('calm')
  await chaos.world.faults.clearAll()
  await chaos.world.faults.startOrigin()
  await chaos.mirror.setDisk({ kind: 'none' })
}

function isStormy({ step }: ChaosRun): boolean {
  return Math.floor((step - 1) / STEPS_PER_PHASE) % 2 === 1
}

function chooseKind(chaos: ChaosRun, except: (kind: string) => boolean): string {
  const possible = Object.entries(STEPS).filter(([kind, { storm }]) => !except(kind) && (!storm || isStormy(chaos)))
  return chaos.random.weighted(Object.fromEntries(possible.map(([kind, { weight }]) => [kind, weight])))
}

async function checkWhenIdle(chaos: ChaosRun, earlier: readonly IdleResourceSample[]): Promise<IdleResourceSample> {
  await assertMirrorConverges(chaos)
  const found = await assertNoLeaksWhenIdle(chaos, earlier)
  chaos.world.forgetRequests()
  return found
}

function isOver(chaos: ChaosRun): boolean {
  const [twin] = chaos.world.duplicateDownloads
  if (twin !== undefined) chaos.fail(`two requests for one thing at a time: ${twin}`)
  return chaos.violation !== undefined || chaos.mirror.crash !== undefined
}

function describe({ violation, subject, step, trail, mirror, world }: ChaosRun, seed: number): string {
  const about =
    subject === undefined ? [] : mirror.logTail.filter((line) => subject.every((word) => line.includes(word)))
  return [
    `seed ${seed}, found at step ${step}: ${violation}`,
    `the clock: ${world.timeline}`,
    `what the mirror logged about it:\n  ${about.slice(-12).join('\n  ')}`,
    `the last steps:\n  ${trail.slice(-30).join('\n  ')}`,
    `the mirror's log:\n  ${mirror.logTail.slice(-25).join('\n  ')}`,
    `again: npm run soak -- --seed ${seed} --steps ${step + 50} --runs 1`,
  ].join('\n\n')
}
