import { expect, test, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { createWarmFixture, runWarmJob } from './warm-fixture.ts'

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
