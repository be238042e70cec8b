import { vi } from 'vitest'
import type { AirGappedSite, ExportTransfer } from './air-gap.ts'
import { runTerraformGet } from './clients.ts'
import { SimulatedCompany, type SimulationEnvironment } from './company.ts'
import { createShuffledDeck } from './deck.ts'
import { SIMULATED_MODULES, SIMULATED_PROVIDERS, SIMULATED_REPOSITORIES } from './simulated-origins.ts'
import type { SimulatedTeam } from './teams.ts'

const DAY_MS = 86_400_000

export const ORIGIN_CHANGE_EVENTS = {
  'provider of the roots appears': ({ internet }) => internet.releaseProvider('cloud'),
  'provider appears': ({ internet, random }) => internet.releaseProvider(random.pick(SIMULATED_PROVIDERS)),
  'module appears': ({ internet, random }) => internet.releaseModule(random.pick(SIMULATED_MODULES)),
  'version is withdrawn': ({ internet }) => internet.withdraw(),
  'default branch moves': ({ internet, random }) => internet.push(random.pick(SIMULATED_REPOSITORIES), 'main'),
  'tag moves': ({ internet, random }) => internet.releaseRepository(random.pick(SIMULATED_REPOSITORIES)),
  'branch moves': ({ internet }) => internet.push('stack', internet.feature),
  'branch is rebased': ({ internet }) => internet.rebaseFeature(),
} satisfies Record<string, (world: SimulationEnvironment) => Promise<string> | string | undefined>

const WEEKS = ['plain', 'outage', 'lost', 'late', 'repeated', 'whole cache'] as const

/** Decides what happens in each week. `Date` must be fake. */
export class WeeklyTransferSimulation {
  readonly #world: SimulationEnvironment
  readonly #airGap: AirGappedSite
  readonly #company: SimulatedCompany
  readonly #drawEvent: () => keyof typeof ORIGIN_CHANGE_EVENTS
  readonly #drawWeek: () => (typeof WEEKS)[number]
  readonly #imported: ExportTransfer[] = []
  readonly #delayed: ExportTransfer[] = []
  #halfWeeks = 0

  constructor(world: SimulationEnvironment, airGap: AirGappedSite) {
    this.#world = world
    this.#airGap = airGap
    this.#company = new SimulatedCompany(world)
    this.#drawEvent = createShuffledDeck(
      Object.keys(ORIGIN_CHANGE_EVENTS) as (keyof typeof ORIGIN_CHANGE_EVENTS)[],
      world.random,
    )
    this.#drawWeek = createShuffledDeck(WEEKS, world.random)
  }

  async run(weeks: number): Promise<void> {
    const { journal, internet, random } = this.#world
    const company = this.#company
    journal.record('origin starts', ...(await internet.populate()))
    for (const roots of [3, 3]) {
      const team = company.addTeam(roots)
      await this.#import(await company.export(team.name, await company.pin(team)))
    }
    for (journal.week = 1; journal.week <= weeks; journal.week++) {
      await this.#passDays(5)
      if (journal.week % 13 === 1) this.#breakExamples()
      if ([4, 30].includes(journal.week)) company.addPlatform()
      const team = [2, 20].includes(journal.week) ? company.addTeam(2) : random.pick(company.teams)
      if (journal.week % 7 === 0) company.replaceRoot(team, random.pick(team.roots))
      await this.#transfer(team)
      if (journal.week % 3 === 0 && this.#airGap.failures.length > 0) await this.#bringWanted()
    }
  }

  /** For a quarter, each team has one kind of broken example, or none. */
  #breakExamples(): void {
    const { journal } = this.#world
    const kinds = ['a denied repository', 'a missing version', undefined] as const
    for (const [index, team] of this.#company.teams.entries()) {
      team.brokenExample = kinds[(index + Math.floor(journal.week / 13)) % kinds.length]
      if (team.brokenExample) journal.record('example breaks', `${team.name} has ${team.brokenExample}`)
    }
  }

  async #transfer(team: SimulatedTeam): Promise<void> {
    const { testbed, online, internet, random, journal } = this.#world
    const week = this.#drawWeek()
    if (team.failedWarms > 0) await this.#company.repair(team)
    if (week === 'outage') {
      journal.record('provider appears', await internet.releaseProvider('cloud'))
      const kind = ['archive', random.pick(['git', 'module-download', 'versions'] as const)] as const
      testbed.origin.fault({ kind }, { status: 500 })
      journal.record('origin fails', String(kind))
    }
    const promised = await this.#company.pin(team)
    testbed.origin.reset()

    // Online clients bring the changes into the cache before the export.
    await this.#passDays(2)
    await Promise.all(team.roots.map((root) => runTerraformGet(online, root, team.client)))
    const transfer = await (week === 'whole cache' ? this.#company.export() : this.#company.export(team.name, promised))
    if (transfer === undefined) return
    if (week === 'late') this.#delayed.push(transfer)
    if (week === 'late' || week === 'lost') return journal.record(`transfer is ${week}`, transfer.name)

    await this.#import(transfer)
    this.#airGap.checkCommits(transfer)
    for (const late of this.#delayed.splice(0)) await this.#importOld('late file arrives', late)
    if (week === 'repeated') await this.#importOld('import is repeated', random.pickLate(this.#imported))
  }

  async #bringWanted(): Promise<void> {
    const { list, reported } = await this.#airGap.takeWanted()
    const isComplete = list === '' || (await this.#company.pinWanted(list))
    if (list !== '') await this.#import(await this.#company.export('wanted'))
    if (isComplete) this.#airGap.checkDelivered(reported)
  }

  async #importOld(event: string, transfer: ExportTransfer): Promise<void> {
    this.#world.journal.record(event, transfer.name)
    await this.#import(transfer)
  }

  async #import(transfer: ExportTransfer | undefined): Promise<void> {
    if (transfer === undefined) return
    this.#imported.push(transfer)
    await this.#airGap.receive(transfer, this.#company.uses)
  }

  async #passDays(days: number): Promise<void> {
    const { journal, internet } = this.#world
    // Rare enough that roots follow a branch for a while. The odd period alternates between before and after a warm.
    if (++this.#halfWeeks % 17 === 10) journal.record('branch is deleted', await internet.deleteFeature())
    for (const event of [this.#drawEvent(), this.#drawEvent()]) {
      const details = await ORIGIN_CHANGE_EVENTS[event](this.#world)
      if (details !== undefined) journal.record(event, details)
    }
    vi.setSystemTime(Date.now() + days * DAY_MS)
  }
}
