import { hash } from 'node:crypto'
import { globSync } from 'node:fs'
import { afterAll, beforeAll, describe, test, vi } from 'vitest'
import { findClients } from '../../../clients.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { RUNS_REPETITIONS } from '../../../repetitions.ts'
import { BLOCK_PAGE, FAULTS, type FaultCase, listCases, nameRequest, REQUESTS } from './cases.ts'
import { FaultTestbed, type InitResult, NEW_VERSION, OLD_VERSION } from './testbed.ts'

const IS_LARGE = process.env.HEAVY !== undefined

/** The last version of each product. */
const CASES = listCases([...new Map(findClients().map((client) => [client.product, client])).values()])

// The cases mostly wait.
vi.setConfig({ maxConcurrency: IS_LARGE ? 8 : 6 })

let repository: TestGitRepository
const atOrigin = new Map<string, Promise<InitResult>>()

function describeCase({ client, item, fault, request, setup, cache }: FaultCase): string {
  return `${client.name}, ${item}, ${fault} for ${request}, ${setup}, cache ${cache}`
}

/** One case for each fault. */
function sampleCases(): FaultCase[] {
  const rank = (each: FaultCase) => hash('sha256', `${process.env.TEST_SEED ?? 1} ${describeCase(each)}`)
  const shuffled = CASES.toSorted((a, b) => rank(a).localeCompare(rank(b)))
  return Object.keys(FAULTS).flatMap((name) => shuffled.find(({ fault }) => fault === name) ?? [])
}

/** What the client does about a fault without a mirror. */
function initAtOrigin(each: FaultCase): Promise<InitResult> {
  const key = [each.client.name, each.item, each.request, each.fault].join()
  const run = async () => {
    await using testbed = await FaultTestbed.open(each, repository)
    await testbed.publish(NEW_VERSION)
    testbed.injectFault()
    return await testbed.init()
  }
  const result = atOrigin.get(key) ?? run()
  atOrigin.set(key, result)
  return result
}

describe.runIf(hasPrograms('git', 'terraform', 'tofu')).concurrent('a passing fault at the origin', () => {
  beforeAll(async () => {
    repository = await TestGitRepository.create()
    for (const version of [OLD_VERSION, NEW_VERSION])
      await repository.commit({ 'main.tf': '', version }, { tag: `v${version}` })
  })
  afterAll(() => repository[Symbol.asyncDispose]())

  test.for((IS_LARGE ? CASES : sampleCases()).map((each) => [describeCase(each), each] as const))(
    'does no more harm through a mirror, and leaves no trace: %s',
    // Clients and mirrors have their real timeouts, which a machine that stalls for seconds can exceed.
    { retry: 1 },
    async ([, each], { expect }) => {
      await using testbed = await FaultTestbed.open(each, repository)
      await testbed.addMirrors()
      const fault = testbed.injectFault()
      const [direct, during] = await Promise.all([initAtOrigin(each), testbed.init()])
      // A mirror may query the origin after it has responded.
      await expect.poll(() => fault.hitCount).toBeGreaterThan(0)

      // An origin that is only slow is worth the wait, because the cache expired long ago.
      const mayDiffer = testbed.wasStale && each.fault !== '2-second delays'
      if (direct.version !== undefined && !mayDiffer) expect.soft(during.version, during.output).toBe(direct.version)
      if (each.cache === 'expired') expect.soft(during.version, during.output).toBe(NEW_VERSION)

      fault.clear()
      testbed.clock.advance(55_000)
      const after = await testbed.init()
      expect.soft(after.version, `after the fault: ${after.output}`).toBe(NEW_VERSION)
      const pageBlob = `blobs/**/*${hash('sha256', BLOCK_PAGE).slice(2)}`
      expect(testbed.dataDirs.flatMap((cwd) => globSync(pageBlob, { cwd }))).toEqual([])
    },
  )

  const coldCases = CASES.filter(({ cache, setup }) => cache === 'cold' && setup === 'host block')
  // CI checks each item with only one client.
  const inits = RUNS_REPETITIONS ? coldCases : [...new Map(coldCases.map((each) => [each.item, each])).values()]
  test.for([...new Map(inits.map((each) => [`${each.client.name}, ${each.item}`, each]))])(
    'is injected into every request that an init causes: %s',
    async ([, each], { expect }) => {
      await using testbed = await FaultTestbed.open(each, repository)
      await testbed.publish(NEW_VERSION)
      expect(await testbed.init()).toMatchObject({ version: NEW_VERSION })
      await testbed.addMirrors()
      expect(await testbed.init()).toMatchObject({ version: NEW_VERSION })
      const names = testbed.origin.requests.flatMap((request) => nameRequest(request) ?? [])
      expect(new Set(names)).toEqual(new Set(REQUESTS[each.item]))
    },
  )
})
