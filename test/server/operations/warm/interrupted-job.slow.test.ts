import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import type { ReadonlyJobItem } from '../../../../src/server/operations/jobs/job.ts'
import { MIRROR_PROCESS_ENV, prepareMirrorDirectory } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { openDiskWarmFixture } from './disk-warm-fixture.ts'
import { buildWarmJobRequest } from './warm-fixture.ts'

/** Kills, cancels and resumes warm jobs, with real directories and a real origin. */

const CHILD = fileURLToPath(new URL('warm-child.ts', import.meta.url))
const PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64']
const VERSIONS = Array.from({ length: 50 }, (_, n) => `1.0.${n}`)

let origin: TestOrigin
let directory: string

beforeAll(async () => {
  origin = await startOrigin()
  for (const version of VERSIONS) await origin.publish({ provider: 'acme/widget', version, platforms: PLATFORMS })
}, 120_000)
afterAll(() => origin[Symbol.asyncDispose]())
beforeEach(async () => {
  origin.reset()
  directory = await prepareMirrorDirectory({ origin })
})
afterEach(() => rm(directory, { recursive: true, force: true }))

const everything = buildWarmJobRequest({
  providers: VERSIONS.map((version) => ({ source: 'registry.example.test/acme/widget', version })),
  platforms: PLATFORMS,
})

/** Runs the child process, and kills it once `killAt` items have an outcome. By default, it runs to its end. */
async function runChild(args: readonly string[], killAt = Number.POSITIVE_INFINITY): Promise<string[]> {
  const child = spawn(process.execPath, [CHILD, directory, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: MIRROR_PROCESS_ENV,
  })
  const exited = once(child, 'exit')
  const lines: string[] = []
  for await (const line of createInterface({ input: child.stdout })) {
    lines.push(line)
    const [, decided] = /^decided (\d+)$/.exec(line) ?? []
    if (Number(decided) >= killAt) child.kill('SIGKILL')
  }
  await exited
  return lines
}

/** The items in the journal of the only job. */
async function readJournalItems(): Promise<ReadonlyJobItem[]> {
  const journals = join(directory, 'data', 'state', 'journals')
  const [name = ''] = (await readdir(journals)).filter((each) => each.startsWith('jobs-'))
  const lines = (await readFile(join(journals, name), 'utf8')).split('\n').filter((line) => line.includes('"item"'))
  return lines.map((line) => JSON.parse(line).item)
}

/** How often an item's archive was requested from the origin. */
function fetches({ item }: ReadonlyJobItem): number {
  return origin.count(`archive ${item.replace('registry.example.test/', '')}`)
}

test('a job of 200 items survives two SIGKILLs without refetching any finished item', async () => {
  const decided: { item: ReadonlyJobItem; fetched: number }[][] = []
  await runChild([JSON.stringify(everything)], 20)
  decided.push((await readJournalItems()).map((item) => ({ item, fetched: fetches(item) })))
  await runChild([], 70)
  decided.push((await readJournalItems()).map((item) => ({ item, fetched: fetches(item) })))
  const last = await runChild([])
  expect(last.at(-1)).toBe('ended done')

  const items = await readJournalItems()
  expect(items).toHaveLength(200)
  expect(new Set(items.map(({ item }) => item)).size).toBe(200)
  expect(items.filter(({ outcome }) => outcome !== 'done' && outcome !== 'held')).toEqual([])
  // Both kills happened in the middle of the job.
  expect(decided.map((each) => each.length > 0 && each.length < 200)).toEqual([true, true])
  for (const before of decided) {
    for (const { item, fetched } of before) {
      expect(items).toContainEqual(item)
      expect([item.item, fetches(item)]).toEqual([item.item, fetched])
    }
  }
  // Only the downloads that were in progress may have started twice.
  expect(origin.count('archive')).toBeLessThanOrEqual(200 + 2 * 4)
}, 240_000)

describe('a canceled warm job', () => {
  /** Lists all temporary files. */
  const temporary = async (): Promise<string[]> => [
    ...(await readdir(join(directory, 'data', 'tmp'))),
    ...(await readdir(join(directory, 'data', 'state', 'tmp'))),
  ]

  test.each([
    ['archives that trickle', { kind: 'archive' }, { trickle: 100 }],
    ['archives that hang', { kind: 'archive' }, { hang: true }],
    ['checksums that hang', { kind: 'sums' }, { hang: true }],
    ['download metadata that hangs', { kind: 'download' }, { hang: true }],
    ['a version list that hangs', { kind: 'versions' }, { hang: true }],
    ['service discovery that hangs', { kind: 'discovery' }, { hang: true }],
  ] as const)(
    'canceling a job leaves no open request or temporary file, and starts nothing new: %s',
    async (_, matcher, behavior) => {
      await using host = await openDiskWarmFixture(directory, silentLog())
      using fault = origin.fault(matcher, behavior)
      const { id } = await host.jobs.start(host.warm.jobHandler, everything)
      await origin.until(() => fault.hitCount > 0)
      const job = await host.jobs.cancel(id)
      expect(job.state).toBe('cancelled')
      // This is shorter than the timeout of the hanging request.
      await origin.until(() => origin.inFlight === 0, 6_000)
      expect(await temporary()).toEqual([])
      const requestCount = origin.requests.length
      await setTimeout(200)
      expect(origin.requests.length).toBe(requestCount)
    },
  )

  test('a job stays canceled after a restart, and a new job fetches its items', async () => {
    const few = { ...everything, providers: everything.providers.slice(0, 2) }
    {
      await using host = await openDiskWarmFixture(directory, silentLog())
      using fault = origin.fault({ kind: 'archive' }, { hang: true })
      const { id } = await host.jobs.start(host.warm.jobHandler, few)
      await origin.until(() => fault.hitCount > 0)
      await host.jobs.cancel(id)
    }
    await using host = await openDiskWarmFixture(directory, silentLog())
    expect(host.jobs.list({ limit: 5 }).items).toMatchObject([{ state: 'cancelled' }])
    const { id } = await host.jobs.start(host.warm.jobHandler, few)
    for await (const _ of host.jobs.events(id, AbortSignal.timeout(20_000)));
    expect(host.jobs.get(id)).toMatchObject({ state: 'done', outcomes: { done: 8 } })
  })
})
