import { expect, onTestFinished, test, vi } from 'vitest'
import { GitTestbed } from '../../../fixtures/git-testbed.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { createSeededRandom } from '../../../server/chaos/random.ts'
import { AirGappedSite } from './air-gap.ts'
import { SimulatedOrigins } from './simulated-origins.ts'
import { ORIGIN_CHANGE_EVENTS, WeeklyTransferSimulation } from './simulation.ts'
import { SimulationLog } from './simulation-log.ts'
import { BROKEN_EXAMPLES, MODULE_SOURCE_STYLES } from './teams.ts'

const { HEAVY, SEED = '1' } = process.env
const WEEKS = HEAVY ? 52 : 6
const KINDS = HEAVY ? ['full', 'incremental'] : ['full']

/** Every run must include these events. If a change to the simulation loses one in the short run, try other seeds. */
const EXPECTED = [
  ...Object.keys(ORIGIN_CHANGE_EVENTS),
  ...[...MODULE_SOURCE_STYLES, 'Terraform', 'OpenTofu'].map((trait) => `${trait} still works`),
  'branch is deleted',
  'platform is added',
  'warm fails',
  ...Object.keys(BROKEN_EXAMPLES).map((fault) => `warm succeeds despite ${fault}`),
  'warmed commit is installed',
  'cache is exported',
  'transfer is lost',
  'late file arrives',
  'import is repeated',
  'ref moves as announced',
  'root fails as announced',
  'round trip repairs',
]

test.runIf(hasPrograms('git', 'terraform', 'tofu')).each(KINDS)(
  `in ${WEEKS} weeks of %s air-gap transfers, no import breaks a root module without a warning (SEED=${SEED})`,
  async (kind) => {
    const [random, journal] = [createSeededRandom(Number(SEED)), new SimulationLog()]
    vi.useFakeTimers({ toFake: ['Date'], shouldAdvanceTime: true })
    onTestFinished(() => {
      vi.useRealTimers()
      // Vitest shows this only after a failure.
      console.log([`SEED=${SEED}`, ...journal.lines].join('\n'), journal.counts)
    })
    await using testbed = await GitTestbed.open()
    await using online = await testbed.start()
    await using sealed = await testbed.start({ mode: 'sealed' })
    const isIncremental = kind === 'incremental'
    const world = { testbed, online, random, journal, isIncremental, internet: new SimulatedOrigins(testbed, random) }

    await new WeeklyTransferSimulation(world, new AirGappedSite(sealed, testbed, journal)).run(WEEKS)

    expect(journal.violations).toEqual([])
    expect(EXPECTED.filter((event) => !journal.counts[event])).toEqual([])
    expect('lost week is reported' in journal.counts).toBe(isIncremental)
    expect(journal.counts['promise is kept']).toBeGreaterThan(WEEKS)
    expect(journal.counts['root still works']).toBeGreaterThan(5 * WEEKS)
  },
  WEEKS * 60_000,
)
