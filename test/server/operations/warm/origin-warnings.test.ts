import { expect, onTestFinished, test, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { flushEventLoop } from '../../mirror/parts-fixture.ts'
import { buildWarmJobRequest, createWarmFixture, runWarmJob } from './warm-fixture.ts'

test('an unreadable record fails only its item, and the job still ends with a report', async () => {
  const fixture = createWarmFixture()
  const { records, blobs, providersUpstream } = fixture
  const names = ['acme/intact', 'acme/unreadable']
  for (const name of names) await providersUpstream.publish(name, '1.0.0')
  await runWarmJob(fixture, { providers: names.map((source) => ({ source, version: '1.0.0' })) })
  const get = records.get.bind(records)
  vi.spyOn(records, 'get').mockImplementation(async (key) => {
    if (key.includes('unreadable')) throw new MirrorError('STORAGE_FAILED', 'permission denied', { operation: 'read' })
    return await get(key)
  })
  const lockFiles = names.map((name) => `provider "registry.example.test/${name}" {\n  version = "1.0.0"\n}\n`)
  const { job } = await runWarmJob(createWarmFixture({ records, blobs }), { lockFiles })
  expect(job).toMatchObject({ state: 'done', outcomes: { held: 1, failed: 1 }, coverage: { notCoveredCount: 1 } })
})

test('a job does not wait for the checks of versions that it has not used', async () => {
  const fixture = createWarmFixture()
  const { providersUpstream, modulesUpstream, jobs, warm, clock } = fixture
  const request = async (name: string) => {
    await providersUpstream.publish(`acme/${name}`, '1.0.0')
    modulesUpstream.publish(`acme/${name}/aws`, '1.0.0', { 'main.tf': '' })
    const version = '1.0.0'
    return { providers: [{ source: `acme/${name}`, version }], modules: [{ source: `acme/${name}/aws`, version }] }
  }
  const [other, own] = [await request('other'), await request('own')]
  // Only a module from git is checked again.
  const open = modulesUpstream.open.bind(modulesUpstream)
  const revision = { kind: 'commit', commit: 'a'.repeat(40), moving: false } as const
  vi.spyOn(modulesUpstream, 'open').mockImplementation(async (location) => ({ ...(await open(location)), revision }))
  await runWarmJob(fixture, { modules: other.modules })
  clock.advance(24 * 3_600_000)
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  const hang = () => new Promise<never>(() => undefined)
  const checks = [
    vi.spyOn(providersUpstream, 'release').mockImplementationOnce(hang),
    vi.spyOn(modulesUpstream, 'currentCommit').mockImplementationOnce(hang),
  ]
  for (const each of [{ providers: other.providers }, { modules: other.modules }])
    await jobs.start(warm.jobHandler, buildWarmJobRequest(each))
  while (checks.some(({ mock }) => mock.calls.length === 0)) await flushEventLoop()
  expect((await runWarmJob(fixture, own)).job).toMatchObject({ succeeded: true })
})
