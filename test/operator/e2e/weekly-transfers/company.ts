import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Job } from '../../../../src/admin-api/jobs.ts'
import { getClientCommandName } from '../../../client/laptop.ts'
import { describeClient, findPrograms } from '../../../clients.ts'
import { type GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import type { CommandResult } from '../../../fixtures/run-command.ts'
import type { SeededRandom } from '../../../server/chaos/random.ts'
import { writeFileTree } from '../../../server/in-house/in-house-fixture.ts'
import type { ExportTransfer } from './air-gap.ts'
import { createShuffledDeck } from './deck.ts'
import { SIMULATED_PLATFORMS, type SimulatedOrigins, summarizeDependencies } from './simulated-origins.ts'
import type { SimulationLog } from './simulation-log.ts'
import {
  BROKEN_EXAMPLES,
  generateRootModule,
  listRootsOnPlatforms,
  MODULE_SOURCE_STYLES,
  type ModuleSourceStyle,
  type PromisedRoot,
  type RootOnPlatform,
  type SimulatedRootModule,
  type SimulatedTeam,
} from './teams.ts'

export interface SimulationEnvironment {
  readonly testbed: GitTestbed
  readonly online: TestMirror
  readonly internet: SimulatedOrigins
  readonly random: SeededRandom
  readonly journal: SimulationLog
  /** Whether each export follows the previous one of its set with `--after`. */
  readonly isIncremental: boolean
}

/** The teams, and what they do at the online mirror. */
export class SimulatedCompany {
  readonly teams: SimulatedTeam[] = []
  readonly #world: SimulationEnvironment
  readonly #drawKind: () => ModuleSourceStyle
  readonly #lastExports = new Map<string | undefined, ExportTransfer>()
  #roots = 0
  #exports = 0

  constructor(world: SimulationEnvironment) {
    this.#world = world
    this.#drawKind = createShuffledDeck(MODULE_SOURCE_STYLES, world.random)
  }

  get uses(): RootOnPlatform[] {
    return this.teams.flatMap(listRootsOnPlatforms)
  }

  /** Teams alternate between the clients. The first two start on this machine's platform, and the others do not. */
  addTeam(roots: number): SimulatedTeam {
    const index = this.teams.length
    const name = `team${index + 1}`
    const client = describeClient(findPrograms(index % 2 === 0 ? 'terraform' : 'tofu').at(-1) ?? '')
    const platforms = [SIMULATED_PLATFORMS[Math.max(0, index - 1)] ?? '']
    this.#world.journal.record('team is added', `${name} with ${client.name} on ${platforms}`)
    const team: SimulatedTeam = { name, client, platforms, roots: [], failedWarms: 0, pinned: [] }
    team.roots = Array.from({ length: roots }, () => this.#writeRoot(team))
    this.teams.push(team)
    return team
  }

  addPlatform(): void {
    const { random, journal } = this.#world
    const team = random.pick(this.teams.filter(({ platforms }) => platforms.length === 1))
    team.platforms.push(random.pick(SIMULATED_PLATFORMS.filter((each) => !team.platforms.includes(each))))
    journal.record('platform is added', `${team.name} on ${team.platforms}`)
  }

  replaceRoot(team: SimulatedTeam, root: SimulatedRootModule): void {
    this.#world.journal.record('root is retired', `${team.name}/${root.name}`)
    team.roots = team.roots.map((each) => (each === root ? this.#writeRoot(team) : each))
  }

  /** Replaces the roots that can no longer be warmed, such as one whose branch is gone. */
  async repair(team: SimulatedTeam): Promise<void> {
    for (const root of team.roots) if ((await this.#warm(team, [root])).code !== 0) this.replaceRoot(team, root)
  }

  /** Returns what `warm --pin` promised. A week is successful if nothing but a broken example is not covered. */
  async pin(team: SimulatedTeam): Promise<PromisedRoot[]> {
    const { testbed, internet, journal } = this.#world
    const { name, roots, brokenExample } = team
    testbed.origin.fault({ repository: 'acme/private' }, { status: 401 })
    // With a file at the top, every root below it is optional.
    const examples = brokenExample
      ? [{ name: '.', files: { 'main.tf': '', 'examples/old/main.tf': BROKEN_EXAMPLES[brokenExample] } }]
      : []
    const flags = ['--pin', name, '--json', '--quiet', ...(brokenExample ? ['--no-strict'] : [])]
    const result = await this.#warm(team, [...roots, ...examples], ...flags)
    const job = Job.parse(JSON.parse(result.stdout))
    const isSuccess = result.code === 0 && job.coverage?.notCoveredCount === examples.length
    if (isSuccess) journal.record(`warm succeeds${brokenExample ? ` despite ${brokenExample}` : ''}`, name)
    else journal.record('warm fails', name, result.stdout, result.stderr)
    await this.#checkPinSet(team, job, result)
    team.failedWarms = isSuccess ? 0 : team.failedWarms + 1
    const uses = isSuccess ? listRootsOnPlatforms(team) : []
    return uses.map((use) => ({ ...use, serial: use.root.follows && internet.serialOf(use.root.follows) }))
  }

  async #checkPinSet(team: SimulatedTeam, job: Job, { code }: CommandResult): Promise<void> {
    const { online, journal } = this.#world
    const shown = await runAdminCommand(online, 'pin', 'show', team.name, '--json')
    const pinned: string[] = shown.code === 0 ? JSON.parse(shown.stdout).items : []
    const removed = team.pinned.filter((item) => !pinned.includes(item))
    team.pinned = pinned
    if (code !== 0 || team.brokenExample) {
      if (removed.length > 0) journal.violate(`an incomplete warm removed pins of ${team.name}`, ...removed)
    } else if (pinned.length !== job.outcomes.done + job.outcomes.held)
      journal.violate(`a successful warm did not replace the set ${team.name}`, ...pinned)
  }

  /** True if the set `wanted` now has the whole list. */
  async pinWanted(list: string): Promise<boolean> {
    const { testbed, online, journal } = this.#world
    const file = testbed.newPath()
    await writeFile(file, list)
    const { code, stdout, stderr } = await runAdminCommand(online, 'warm', '--from-file', file, '--pin', 'wanted')
    journal.record('wanted list is warmed', list, code === 0 ? '' : stdout + stderr)
    return code === 0
  }

  /** Exports a pin set, or the whole cache. Only a set that is missing or empty may fail. */
  async export(set?: string, promised: readonly PromisedRoot[] = []): Promise<ExportTransfer | undefined> {
    const { testbed, online, journal, isIncremental } = this.#world
    const [name, file] = [`#${++this.#exports} of ${set ?? 'the whole cache'}`, testbed.newPath()]
    // The guide exports the wanted list in full.
    const previous = isIncremental && set !== 'wanted' ? this.#lastExports.get(set) : undefined
    // The air gap must also cope with the gaps that a strict export of a pin set would stop.
    const flags = [...(set ? ['--pins', set, '--no-strict'] : []), ...(previous ? ['--after', previous.file] : [])]
    const { code, stderr } = await runAdminCommand(online, 'export', file, '--quiet', ...flags)
    journal.record(set ? 'pins are exported' : 'cache is exported', name, stderr)
    const transfer = { name, file, promised, earlier: previous ? [...previous.earlier, previous.file] : [] }
    if (code === 0) return this.#lastExports.set(set, transfer).get(set)
    if (promised.length > 0 || !/no pin set|nothing that is cached/.test(stderr))
      journal.violate(`export ${name} failed`)
    return undefined
  }

  async #warm(
    { client, platforms }: SimulatedTeam,
    roots: readonly Pick<SimulatedRootModule, 'name' | 'files'>[],
    ...flags: string[]
  ): Promise<CommandResult> {
    const checkout = this.#world.testbed.newPath()
    for (const { name, files } of roots) await writeFileTree(join(checkout, name), files)
    const target = [`--for=${getClientCommandName(client)}`, ...platforms.map((platform) => `--platform=${platform}`)]
    return await runAdminCommand(this.#world.online, 'warm', checkout, ...target, ...flags)
  }

  #writeRoot({ name }: SimulatedTeam): SimulatedRootModule {
    const root = generateRootModule(++this.#roots, this.#drawKind(), this.#world.internet)
    const contents = Object.values(root.files).map(summarizeDependencies).join(', locked at ')
    this.#world.journal.record('root is added', `${name}/${root.name} ${contents}`)
    return root
  }
}
