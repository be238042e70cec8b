import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { findPausePoints, type InterleavingSchedule, runInterleaving } from './schedule.ts'
import { type InterleavingStepName, prepareExportFixtures } from './steps.ts'
import type { InterleavingSetup } from './world.ts'

const IS_COMPLETE = process.env.HEAVY !== undefined

interface Cases {
  readonly states: readonly InterleavingStepName[][]
  /** Each operation is paused while each other one runs, and is also crashed. */
  readonly operations: readonly InterleavingStepName[]
  /** These run beside each operation too. */
  readonly sequences: readonly InterleavingStepName[][]
}

const REGISTRY: Cases = {
  states: [
    [],
    ['fetch'],
    ['fetch', 'restart'],
    ['fetch', 'pin'],
    ['fetch another platform', 'pin', 'expire'],
    ['fetch', 'republish'],
    ['fetch', 'evict'],
    ['republish'],
  ],
  operations: [
    'fetch',
    'fetch another platform',
    'fetch a twin',
    'pin',
    'purge',
    'forget',
    'refresh',
    'accept',
    'evict',
    'sweep',
    'import',
    'import a directory',
  ],
  sequences: [
    ['pin', 'fetch'],
    ['republish', 'accept'],
    ['forget', 'republish', 'fetch'],
    ['import', 'evict'],
  ],
}

const IN_HOUSE: Cases = {
  states: [[], ['fetch', 'pin']],
  operations: ['fetch', 'fetch a twin', 'accept', 'purge', 'import', 'unpublish', 'unpublish and forget'],
  sequences: [],
}

/**
 * Defines a test for each operation in each state. It pauses the operation at each point in turn, and runs every other
 * operation meanwhile. `npm run test:large` runs all schedules, and other runs one in `sampleEvery`.
 */
export function defineInterleavingTests(setup: InterleavingSetup, { sampleEvery }: { sampleEvery: number }): void {
  const isPossible = (step: InterleavingStepName): boolean =>
    setup.kind === 'provider' || !/platform|directory/.test(step)
  const cases = setup.isInHouse ? IN_HOUSE : REGISTRY
  const operations = cases.operations.filter(isPossible)
  const others: InterleavingSchedule['beside'][] = ['crash', ...operations.map((step) => [step]), ...cases.sequences]
  if (setup.replicas) others.push(['sync'])
  const states = cases.states.map((steps) => steps.filter(isPossible))
  const stride = IS_COMPLETE ? 1 : sampleEvery
  const tests = states.flatMap((before) =>
    operations.map((held) => [before.join(', ') || 'the start', held, before] as const),
  )

  beforeAll(prepareExportFixtures)
  afterAll(() => void vi.restoreAllMocks())

  test.each(tests)(
    'after %s, %s keeps the cache consistent despite any concurrent operation or crash',
    { timeout: 900_000 },
    async (_, held, before) => {
      const points = await findPausePoints({ setup, before, held })
      const schedules = others.flatMap((beside) =>
        points.flatMap((point, holdAt) => (isWorthPausing(point, { setup, beside }) ? { point, holdAt, beside } : [])),
      )
      // Each state starts at another point, so that together they cover more of each pair of operations.
      const start = Math.floor((Math.min(stride, schedules.length) * states.indexOf(before)) / states.length)
      const faults: Record<string, string> = {}
      const chosen = schedules.filter((each, index) => index % stride === start || needsHold(each))
      for (const { point, holdAt, beside } of chosen) {
        for (const invariant of await runInterleaving({ setup, before, held, holdAt, beside })) {
          faults[`${invariant}: broken by ${beside}`] = `point ${holdAt}, ${point}`
        }
      }
      expect(faults).toEqual({})
    },
  )
}

function isWorthPausing(point: string, { setup, beside }: Pick<InterleavingSchedule, 'setup' | 'beside'>): boolean {
  const isWrite = /^after \w+\.(put|delete|commit|write|upload|append|replace|remove)/.test(point)
  // Only writes outlast a crash.
  if (beside === 'crash') return isWrite
  if (setup.replicas === undefined) return true
  // Replicas notice each other only through what they share. The single mirror covers the reads of a disk.
  return /^after (bucket|origin|tombstones|files)\./.test(point) || (isWrite && setup.replicas === 1)
}

/** Only its hold protects a blob that has no record yet, so no sample leaves out a sweep at that moment. */
function needsHold({ point, beside }: { point: string; beside: InterleavingSchedule['beside'] }): boolean {
  return beside[0] === 'sweep' && /^after (blobs\.put|inventory\.append)/.test(point)
}
