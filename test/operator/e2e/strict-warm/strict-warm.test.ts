import { describe, expect, test } from 'vitest'
import { hasPrograms } from '../../../prerequisites.ts'
import { install } from './install.ts'
import { endOutage, listChangedReleases, type OnlineSite, openOnlineSite, playEvents, transfer } from './online-site.ts'
import { type Release, STACK } from './releases.ts'
import { EVENTS, FORMS, generateScenario, type Scenario } from './scenario.ts'
import { type WarmReport, warm } from './warm.ts'

const { HEAVY, SEED } = process.env
/**
 * These few rounds have each event, each form and each phrase that the last test requires, but not each cause of a
 * warning: `warm-warnings.test.ts` covers a stale branch and a republished module. A new generator needs another range.
 */
const SHORT_RUN = ['2717-2724']
const LONG_RUN = ['1-210', '2717-2730']
const DEFAULT_RUN = HEAVY ? LONG_RUN : SHORT_RUN
const SEEDS = SEED === undefined ? DEFAULT_RUN.flatMap(listSeeds) : listSeeds(SEED)
const IS_LONG_RUN = SEEDS.length >= 100

/** A phrase of each kind of warning. */
const WARNINGS = { changed: 'refresh --accept', stale: 'may be outdated', trim: 'evict' }

describe.runIf(hasPrograms('git', 'terraform', 'tofu'))('a strict warm hides nothing that the mirror knows', () => {
  const compared: Scenario[] = []
  const warnings: string[] = []

  // In a full cache, each download can wait a minute for space.
  test.for(SEEDS)('SEED=%i', { timeout: 600_000 }, async (seed) => {
    const scenario = generateScenario(seed)
    const { events } = scenario
    // Vitest shows this only after a failure.
    console.log(JSON.stringify(scenario))
    await using opened = new AsyncDisposableStack()
    const site = await openOnlineSite(scenario, opened)

    const first = await warm(site.mirror, scenario)
    expectNoFalseAlarm(first, { ...scenario, events: [] })
    // In other rounds, the clients would fill the cache for the second warm.
    if (events.length === 0 && isClean(first)) await expectSameInstallation(site)

    await playEvents(site)
    const changed = await listChangedReleases(site)
    const second = await warm(site.mirror, scenario)
    // The job itself finds a moved tag. Other changes can be found in the background, after it has ended.
    changed.push(...(await listChangedReleases(site)).filter(({ address }) => address === STACK))
    // Only afterward can a client show what the outage hid.
    if (events.includes('outage')) endOutage(site)

    expectNoFalseAlarm(second, scenario)
    warnings.push(...second.warnings)
    if (isClean(second)) {
      await expectSameInstallation(site)
      compared.push(scenario)
    }
    if (second.succeeded && changed.length > 0) await expectWarningsOfChanges(site, second, changed)
  })

  test.runIf(SEED === undefined || IS_LONG_RUN)('enough rounds are compared, and each kind of warning occurs', () => {
    const traits = compared.flatMap(({ form, client, events, isPinned }) => [
      form,
      client,
      ...events,
      isPinned ? 'pinned' : 'unpinned',
    ])
    const expectedTraits = ['terraform', 'tofu', 'pinned', 'unpinned', ...(IS_LONG_RUN ? [...FORMS, ...EVENTS] : [])]
    // A job waits for a trim, and warns only if the trim takes too long.
    const phrases = [WARNINGS.changed, WARNINGS.stale]

    expect(compared.length).toBeGreaterThan(SEEDS.length / 4)
    expect(expectedTraits.filter((trait) => !traits.includes(trait))).toEqual([])
    for (const phrase of phrases) expect(warnings.join('\n')).toContain(phrase)
  })
})

/** `rounds` is one round, such as `7`, or a range, such as `100-399`. */
function listSeeds(rounds: string): number[] {
  const [first = 1, last = first] = rounds.split('-').map(Number)
  return Array.from({ length: last - first + 1 }, (_, index) => first + index)
}

function isClean({ succeeded, warnings }: WarmReport): boolean {
  return succeeded && warnings.length === 0
}

/** A failure or a warning needs a cause, so an uneventful warm has neither. */
function expectNoFalseAlarm({ succeeded, warnings }: WarmReport, scenario: Scenario): void {
  const { events, minutesBetweenWarms } = scenario
  const allowed: string[] = []
  if (events.includes('moved tag') || events.includes('republished version')) allowed.push(WARNINGS.changed)
  if (events.includes('outage')) allowed.push(WARNINGS.stale)
  if (events.includes('small cache')) allowed.push(WARNINGS.trim)
  const needless = warnings.filter((warning) => !allowed.some((phrase) => warning.includes(phrase)))
  expect(needless, 'warnings without a cause').toEqual([])
  // A parent keeps its version lists for five minutes, but serves a commit that needs the new release at once.
  const isParentBehind = events.includes('parent') && events.includes('release') && minutesBetweenWarms < 5
  const mayFail = isParentBehind || events.includes('outage') || events.includes('small cache')
  if (!mayFail) expect(succeeded, 'the warm succeeds').toBe(true)
}

async function expectSameInstallation(site: OnlineSite): Promise<void> {
  const { roots, client } = site.scenario
  await using sealed = await site.testbed.start({ mode: 'sealed' })
  await transfer(site, sealed)
  for (const root of roots) {
    const [offline, online] = await Promise.all([install(sealed, client, root), install(site.mirror, client, root)])
    expect(offline.error, `init of "${root.path}" from the sealed mirror`).toBeUndefined()
    expect(offline.items).not.toEqual([])
    expect(offline, `what "${root.path}" installs`).toEqual(online)
  }
}

/** The real client decides which of the changed releases the job uses. */
async function expectWarningsOfChanges(site: OnlineSite, { warnings }: WarmReport, changed: Release[]): Promise<void> {
  const { mirror, scenario } = site
  const installations = await Promise.all(scenario.roots.map((root) => install(mirror, scenario.client, root)))
  // A small cache can lose the first copy of a changed release.
  if (!scenario.events.includes('small cache')) expect(installations.flatMap(({ error }) => error ?? [])).toEqual([])
  const used = installations.flatMap(({ items }) => items)
  const isUsed = ({ address, version }: Release) =>
    used.some((item) => item.address === address && item.version === version)
  const lacksWarning = ({ address, version }: Release) =>
    !warnings.some((warning) => [address, version, WARNINGS.changed].every((part) => warning.includes(part)))
  expect(changed.filter(isUsed).filter(lacksWarning), 'changed releases without a warning').toEqual([])
}
