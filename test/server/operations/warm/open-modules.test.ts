import { expect, it, vi } from 'vitest'
import { createWarmFixture, runWarmJob } from './warm-fixture.ts'

const HOST = 'registry.example.test'

function formatCalls(names: readonly string[]): string {
  return names.map((name) => `module "${name}" {\n  source = "${HOST}/acme/${name}/aws"\n}\n`).join('')
}

/** Calls `shared` before and after a module of this size, and counts how often an archive is opened. */
async function countOpenedArchives(megabytes: number): Promise<number> {
  const fixture = createWarmFixture()
  const padding = Array.from({ length: megabytes }, (_, index) => [`unused/${index}.tf`, ' '.repeat(1_000_000)])
  fixture.modulesUpstream.publish('acme/shared/aws', '1.0.0', {
    'main.tf': '# shared',
    'top/main.tf': formatCalls(['other']),
  })
  fixture.modulesUpstream.publish('acme/other/aws', '1.0.0', {
    ...Object.fromEntries(padding),
    'main.tf': formatCalls(['shared']),
  })
  const configuration = { 'main.tf': `module "top" {\n  source = "${HOST}/acme/shared/aws//top"\n}\n` }
  await runWarmJob(fixture, { configuration })
  const open = vi.spyOn(fixture.blobs, 'open')
  await runWarmJob(fixture, { configuration })
  return open.mock.calls.length
}

it('warm keeps a module open for further calls, unless other modules need the memory', async () => {
  expect([await countOpenedArchives(1), await countOpenedArchives(17)]).toEqual([2, 3])
})

it('warm follows the calls of its first modules before it opens all the others', async () => {
  const fixture = createWarmFixture()
  const names = Array.from({ length: 80 }, (_, index) => `m${index}`)
  for (const name of [...names, 'nested'])
    fixture.modulesUpstream.publish(`acme/${name}/aws`, '1.0.0', {
      'main.tf': formatCalls(name === 'm0' ? ['nested'] : []),
    })
  await runWarmJob(fixture, { configuration: { 'main.tf': formatCalls(names) } })
  const fetched = fixture.modulesUpstream.requests.filter((each) => each.startsWith('files'))
  expect(fetched).toHaveLength(81)
  expect(fetched.findIndex((each) => each.includes('nested'))).toBeLessThan(40)
})
