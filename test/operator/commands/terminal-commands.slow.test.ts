import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { PurgeResult, PurgeUnpinnedResult } from '../../../src/admin-api/changes.ts'
import { CachedPackagePage, CachedRepositoryPage } from '../../../src/admin-api/inventory.ts'
import { Job, JobWithItems } from '../../../src/admin-api/jobs.ts'
import { UnpublishPreview } from '../../../src/admin-api/publish.ts'
import { WarmStartedResponse } from '../../../src/admin-api/warm.ts'
import { repetitions } from '../../repetitions.ts'
import { isPseudoTerminalAvailable, runInPseudoTerminal } from '../pseudo-terminal.ts'
import { sampleFailedJobItem, sampleFinishedJob, samplePackage, sampleRunningJob } from '../samples.ts'
import { StubAdminServer } from '../stub-admin-server.ts'

let api: StubAdminServer
let cancelled: PromiseWithResolvers<void>

beforeEach(async () => {
  api = await StubAdminServer.start()
  cancelled = Promise.withResolvers()
})
afterEach(() => api[Symbol.asyncDispose]())

/** Stubs a job that advances by a megabyte every 100 ms, until it finishes or is canceled. */
function stubLongJob({ steps = 1000 }: { steps?: number } = {}): void {
  api.respondWith('POST warm', WarmStartedResponse, sampleRunningJob(), 202)
  api.route('GET jobs/job-1/events', async function* () {
    for (let step = 1; step <= steps; step++) {
      const progress = { done: step, total: steps, bytes: 1_000_000 * step, totalBytes: 1_000_000 * steps }
      yield { event: 'job' as const, data: sampleRunningJob({ progress }) }
      if (step === 3) yield { event: 'item' as const, data: sampleFailedJobItem() }
      if ((await Promise.race([cancelled.promise.then(() => 'cancelled'), sleep(100)])) === 'cancelled') {
        yield { event: 'job' as const, data: sampleFinishedJob({ done: 3 }, { state: 'cancelled' }) }
        return
      }
    }
    yield { event: 'job' as const, data: sampleFinishedJob({ done: steps - 1, refused: 1 }) }
  })
  api.respondWith('GET jobs/job-1', JobWithItems, {
    ...sampleFinishedJob({ refused: 1 }),
    items: [sampleFailedJobItem()],
    next: null,
  })
  api.route('DELETE jobs/job-1', () => {
    cancelled.resolve()
    return { body: Job.parse(sampleRunningJob()) }
  })
}

const methods = () => api.requests.map(({ method, path }) => `${method} ${path}`)

describe.skipIf(!isPseudoTerminalAvailable())('commands on a terminal', () => {
  test('a job shows progress bars with rate and time left, and prints failures above them', async () => {
    stubLongJob({ steps: 20 })
    await using run = runInPseudoTerminal(['warm', 'hashicorp/aws', ...api.options])
    await run.waitFor(/items \[=+-+\] \d+ of 20/)
    await run.waitFor(/bytes \[=+-+\] [\d.]+ MB of 20 MB, [\d.]+ MB\/s, \d+ s left/)
    expect(await run.exitCode).toBe(1)
    const { screen } = run
    expect(screen).toMatch(/widget 1\.0\.0 linux_amd64: refused: no listed key.*\r\n.*items \[/)
    expect(screen).toMatch(/warm failed in 3 min 20 s: 19 fetched, 1 refused; 2 MB\r\n/)
    // The bars are gone before the summary, and the terminal wraps lines again.
    expect(screen.lastIndexOf('\u001b[?7h')).toBeGreaterThan(screen.lastIndexOf('\u001b[?7l'))
    expect(screen.lastIndexOf('items [')).toBeLessThan(screen.indexOf('warm failed'))
  })

  test('Ctrl-C cancels the job and waits for it to end', async () => {
    stubLongJob()
    await using run = runInPseudoTerminal(['warm', 'hashicorp/aws', ...api.options])
    await run.waitFor(/items \[/)
    run.type('\u0003')
    expect(await run.exitCode).toBe(130)
    expect(run.screen).toMatch(/cancelling job job-1; press Ctrl-C again to stop waiting/)
    expect(run.screen).toMatch(/warm cancelled/)
    expect(methods()).toContain('DELETE jobs/job-1')
  })

  test('a second Ctrl-C stops waiting for a job that is slow to cancel', async () => {
    stubLongJob()
    // The cancellation is accepted, but the job keeps running.
    api.respondWith('DELETE jobs/job-1', Job, sampleRunningJob())
    await using run = runInPseudoTerminal(['warm', 'hashicorp/aws', ...api.options])
    await run.waitFor(/items \[/)
    run.type('\u0003')
    await run.waitFor(/cancelling job/)
    // Within half a second it counts as the same key stroke.
    await sleep(600)
    run.type('\u0003')
    expect(await run.exitCode).toBe(130)
    expect(run.screen).toMatch(/stopped watching; job job-1 is still running: terramirror jobs watch job-1/)
    expect(run.screen.lastIndexOf('\u001b[?7h')).toBeGreaterThan(run.screen.lastIndexOf('\u001b[?7l'))
  })

  test('Ctrl-C in "jobs watch" does not cancel the job', async () => {
    stubLongJob()
    await using run = runInPseudoTerminal(['jobs', 'watch', 'job-1', ...api.options])
    await run.waitFor(/items \[/)
    run.type('\u0003')
    expect(await run.exitCode).toBe(130)
    expect(methods()).not.toContain('DELETE jobs/job-1')
  })

  test('table headers and errors are styled, unless NO_COLOR is set', async () => {
    api.respondWith('GET packages', CachedPackagePage, { items: [samplePackage()], next: null })
    for (const [env, bold, red] of [
      [{}, '\u001b[1m', '\u001b[31m'],
      [{ NO_COLOR: '1' }, '', ''],
    ] as const) {
      await using list = runInPseudoTerminal(['list', ...api.options], env)
      expect(await list.exitCode).toBe(0)
      expect(list.screen.startsWith(`${bold}PROVIDER `)).toBe(true)
      await using wrong = runInPseudoTerminal(['show', 'no-address', ...api.options], env)
      expect(await wrong.exitCode).toBe(2)
      expect(wrong.screen.startsWith(`${red}terramirror:`)).toBe(true)
    }
  })

  const purge = ['purge', 'hashicorp/aws', '5.100.0', 'linux_amd64']
  const route = 'DELETE packages/registry.terraform.io/hashicorp/aws/5.100.0/linux_amd64'

  test.each<[string, number, boolean]>([
    ['y\r', 0, true],
    ['n\r', 1, false],
    ['\r', 1, false],
    ['\u0004', 1, false],
    ['\u0003', 1, false],
    ...repetitions<[string, number, boolean]>(['yes\r', 0, true]),
  ])('typing %j at the purge confirmation prompt exits with %d', async (keys, code, isRemoved) => {
    api.respondWith('GET packages', CachedPackagePage, { items: [samplePackage()], next: null })
    api.respondWith(route, PurgeResult, { removed: ['x'], pinned: [], bytes: 1 })
    await using run = runInPseudoTerminal([...purge, ...api.options])
    await run.waitFor(
      /Remove 1 item of registry\.terraform\.io\/hashicorp\/aws 5\.100\.0 linux_amd64, 123 MB\? \[y\/N\] /,
    )
    run.type(keys)
    expect(await run.exitCode).toBe(code)
    expect(methods().includes(route)).toBe(isRemoved)
  })

  test.each([
    'purge hashicorp/aws',
    'purge git::https://git.example/acme/net',
    'purge --unpinned',
    'unpublish tf.example/acme/tool 1.0.0',
  ])('%s names the mirror when it asks', async (line) => {
    api.respondWith('GET packages', CachedPackagePage, { items: [samplePackage()], next: null })
    api.respondWith('GET repositories', CachedRepositoryPage, { items: [], next: null })
    const plan = { dryRun: true, removed: ['x'], pinned: [], bytes: 1, warnings: [] }
    api.respondWith('POST purge', PurgeUnpinnedResult, plan)
    const version = { address: 'tf.example/acme/tool', version: '1.0.0', unpublishedAt: null }
    api.respondWith('GET unpublish', UnpublishPreview, {
      ...version,
      copies: [],
      pins: [],
      fetches: [],
      recording: true,
    })
    await using run = runInPseudoTerminal([...line.split(' '), ...api.options])
    await run.waitFor(/\[y\/N\]/)
    expect(run.screen).toContain(`Mirror: ${api.url}`)
  })
})
