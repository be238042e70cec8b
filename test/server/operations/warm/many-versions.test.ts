import { expect, onTestFinished, test, vi } from 'vitest'
import { createWarmFixture, runWarmDryRun, runWarmJob } from './warm-fixture.ts'

const VERSIONS = Array.from({ length: 20 }, (_, minor) => `1.${minor}.0`)

async function withVersions() {
  const parts = createWarmFixture()
  for (const version of VERSIONS) {
    await parts.providersUpstream.publish('acme/widget', version)
    parts.modulesUpstream.publish('acme/net/aws', version, { 'main.tf': '' })
  }
  return parts
}

test.each([
  ['providers', '=', 'acme/widget', 1],
  ['providers', '~>', 'acme/widget', 2],
  ['modules', '=', 'acme/net/aws', 1],
  ['modules', '~>', 'acme/net/aws', 2],
] as const)(
  'warming many %s of one address with %s constraints reuses the version list',
  async (kind, operator, source, lists) => {
    const parts = await withVersions()
    await runWarmDryRun(parts, { [kind]: [{ source, version: 'latest' }] })
    const list = vi.spyOn(parts[kind], 'listVersions')
    const { plan } = await runWarmDryRun(parts, {
      [kind]: VERSIONS.map((each) => ({ source, version: `${operator} ${each}` })),
    })
    expect(plan.items.map(({ item }) => item.split(' ')[1]).sort()).toEqual(VERSIONS.toSorted())
    expect(list).toHaveBeenCalledTimes(lists)
  },
)

/** A clock that only work advances. It starts ahead of the real one, and never goes back. */
let busyMs = 1e9

test.each([
  ['a job', runWarmJob],
  ['a dry run', runWarmDryRun],
])('%s yields to the event loop even if all its data is in memory', async (_, run) => {
  const parts = await withVersions()
  const request = { providers: VERSIONS.map((version) => ({ source: 'acme/widget', version })), platforms: ['*'] }
  await runWarmJob(parts, request)
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => busyMs)
  onTestFinished(() => clock.mockRestore())
  const describeRelease = parts.providers.describeRelease.bind(parts.providers)
  const callsInTick: number[] = []
  let count = 0
  vi.spyOn(parts.providers, 'describeRelease').mockImplementation((...args) => {
    busyMs += 50
    callsInTick.push(++count)
    setImmediate(() => (count = 0))
    return describeRelease(...args)
  })
  await run(parts, request)
  expect(callsInTick).toHaveLength(VERSIONS.length)
  expect(Math.max(...callsInTick)).toBeLessThan(10)
})
