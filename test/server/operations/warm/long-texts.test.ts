import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { RootCallTracker } from '../../../../src/server/operations/warm/root-calls.ts'
import type { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { createWarmFixture, runWarmJob } from './warm-fixture.ts'

const LONG = 'x'.repeat(300_000)
const GAP = { file: 'main.tf', reason: 'unreadable', remedy: 'Fix it.' }

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

const withGaps = (...notCovered: (typeof GAP)[]) => ({ configuration: { 'main.tf': '' }, checkout: { notCovered } })
const withCall = (body: string) => ({ configuration: { 'main.tf': `module "m" {\n${body}\n}\n` } })
const repeat = <Entry>(length: number, create: (n: number) => Entry) => Array.from({ length }, (_, n) => create(n))

const LONG_TEXTS: Record<string, Partial<WarmJobRequest>> = {
  ...Object.fromEntries(
    ['file', 'reason', 'remedy', 'item', 'allowMissing'].map((key) => [key, withGaps({ ...GAP, [key]: LONG })]),
  ),
  'git ref': withCall(`source = "git::https://git.example.test/a/b.git?ref=${LONG}"`),
  'module source': withCall(`source = "s3::https://s3.example.test/${LONG}.zip"`),
  'module version': withCall(`source = "acme/net/aws"\nversion = "1.0.0-${LONG}"`),
}

test.each(Object.entries(LONG_TEXTS))('a job keeps only the start of a long %s', async (_, request) => {
  const { job, items } = await runWarmJob(createWarmFixture(), request)
  expect(job.coverage?.notCoveredCount).toBe(1)
  expect(JSON.stringify([job, items]).length).toBeLessThan(15_000)
})

test('two failed items still count as two if their names differ only after the limit', async () => {
  const gaps = repeat(2, (n) => ({ ...GAP, line: n + 1, item: `${LONG}${n}` }))
  const { job } = await runWarmJob(createWarmFixture(), withGaps(...gaps))
  expect(job.outcomes.failed).toBe(2)
})

test('a report of many long problems stays small, and counts all of them', async () => {
  const gaps = repeat(500, (n) => ({ ...GAP, line: n + 1, remedy: LONG.slice(0, 2_000) }))
  const { job } = await runWarmJob(createWarmFixture(), withGaps(...gaps))
  expect(job.coverage?.notCoveredCount).toBe(500)
  expect(JSON.stringify(job).length).toBeLessThan(250_000)
})

test('an ended job does not keep the text in memory from which it has a part', async () => {
  const fixture = createWarmFixture()
  const measureAfterJobs = async (count: number) => {
    for (let n = 0; n < count; n++) await runWarmJob(fixture, withGaps({ ...GAP, reason: `${n}`.padEnd(5_000_000) }))
    collectGarbage()
    return process.memoryUsage().heapUsed
  }
  const before = await measureAfterJobs(1)
  expect((await measureAfterJobs(8)) - before).toBeLessThan(15_000_000)
})

test('the roots of an address are unknown once the recorded calls have become too large', () => {
  const tracker = new RootCallTracker('all')
  const addresses = ['example.test/acme/small/aws', 'example.test/acme/large/aws'] as const
  tracker.add({ address: addresses[0], version: '1.0.0' }, { isOfRoot: true })
  for (let n = 0; n < 10; n++) tracker.add({ address: addresses[1], version: `${n}${LONG}` }, { isOfRoot: true })
  const items = addresses.map((address) => ({ item: `${address} 1.0.0`, outcome: 'done', bytes: 0 }) as const)
  expect(tracker.byItem(items).map(([item]) => item)).toEqual([`${addresses[0]} 1.0.0`])
})
