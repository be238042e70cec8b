import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { commandOf } from '../../../client/laptop.ts'
import { describeClient, findPrograms } from '../../../clients.ts'
import { type GitStage, operate } from '../../../fixtures/git-stage.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import type { CommandRun } from '../../../fixtures/run-command.ts'
import type { Random } from '../../../server/chaos/random.ts'
import { write } from '../../../server/in-house/in-house-fixture.ts'
import type { Transfer } from './air-gap.ts'
import { createDeck } from './deck.ts'
import { type Internet, PLATFORMS, summarize } from './internet.ts'
import type { Journal } from './journal.ts'
import { listUses, ROOT_KINDS, type Root, type RootKind, type Team, type Use, writeRoot } from './teams.ts'

export interface Surroundings {
  readonly stage: GitStage
  readonly online: TestMirror
  readonly internet: Internet
  readonly random: Random
  readonly journal: Journal
}

/** The teams, and what they do at the online mirror. */
export class Company {
  readonly teams: Team[] = []
  readonly #world: Surroundings
  readonly #drawKind: () => RootKind
  #roots = 0
  #exports = 0

  constructor(world: Surroundings) {
    this.#world = world
    this.#drawKind = createDeck(ROOT_KINDS, world.random)
  }

  get uses(): Use[] {
    return this.teams.flatMap(listUses)
  }

  /** Teams alternate between the clients. The first two start on this machine's platform, and the others do not. */
  addTeam(roots: number): Team {
    const index = this.teams.length
    const name = `team${index + 1}`
    const client = describeClient(findPrograms(index % 2 === 0 ? 'terraform' : 'tofu').at(-1) ?? '')
    const platforms = [PLATFORMS[Math.max(0, index - 1)] ?? '']
    this.#world.journal.record('team is added', `${name} with ${client.name} on ${platforms}`)
    const team: Team = { name, client, platforms, roots: [], failedWarms: 0, pinned: [] }
    team.roots = Array.from({ length: roots }, () => this.#writeRoot(team))
    this.teams.push(team)
    return team
  }

  addPlatform(): void {
    const { random, journal } = this.#world
    const team = random.pick(this.teams.filter(({ platforms }) => platforms.length === 1))
    team.platforms.push(random.pick(PLATFORMS.filter((each) => !team.platforms.includes(each))))
    journal.record('platform is added', `${team.name} on ${team.platforms}`)
  }

  replaceRoot(team: Team, root: Root): void {
    this.#world.journal.record('root is retired', `${team.name}/${root.name}`)
    team.roots = team.roots.map((each) => (each === root ? this.#writeRoot(team) : each))
  }

  /** Replaces the roots that can no longer be warmed, such as one whose branch is gone. */
  async repair(team: Team): Promise<void> {
    for (const root of team.roots) if ((await this.#warm(team, [root])).code !== 0) this.replaceRoot(team, root)
  }

  /** Returns what `warm --strict --pin` promised. */
  async pin(team: Team): Promise<Use[]> {
    const { online, journal } = this.#world
    const { code, stdout, stderr } = await this.#warm(team, team.roots, '--pin', team.name)
    if (code === 0) journal.record('warm succeeds', team.name)
    else journal.record('warm fails', team.name, stdout, stderr)
    const shown = await operate(online, 'pin', 'show', team.name, '--json')
    const pinned: string[] = shown.code === 0 ? JSON.parse(shown.stdout).items : []
    const removed = team.pinned.filter((item) => !pinned.includes(item))
    if (code !== 0 && removed.length > 0) journal.violate(`a failed warm removed pins of ${team.name}`, ...removed)
    team.pinned = pinned
    team.failedWarms = code === 0 ? 0 : team.failedWarms + 1
    return code === 0 ? listUses(team) : []
  }

  /** True if the set `wanted` now has the whole list. */
  async pinWanted(list: string): Promise<boolean> {
    const { stage, online, journal } = this.#world
    const file = stage.newPath()
    await writeFile(file, list)
    const { code, stdout, stderr } = await operate(online, 'warm', '--from-file', file, '--strict', '--pin', 'wanted')
    journal.record('wanted list is warmed', list, code === 0 ? '' : stdout + stderr)
    return code === 0
  }

  /** Exports a pin set, or the whole cache. Only a set that is missing or empty may fail. */
  async export(set?: string, promised: readonly Use[] = []): Promise<Transfer | undefined> {
    const { stage, online, journal } = this.#world
    const [name, file] = [`#${++this.#exports} of ${set ?? 'the whole cache'}`, stage.newPath()]
    const { code, stderr } = await operate(online, 'export', file, '--quiet', ...(set ? ['--pins', set] : []))
    journal.record(set ? 'pins are exported' : 'cache is exported', name, stderr)
    if (code === 0) return { name, file, promised }
    if (promised.length > 0 || !/no pin set|nothing that is cached/.test(stderr))
      journal.violate(`export ${name} failed`)
    return undefined
  }

  async #warm({ client, platforms }: Team, roots: readonly Root[], ...flags: string[]): Promise<CommandRun> {
    const checkout = this.#world.stage.newPath()
    for (const { name, files } of roots) await write(join(checkout, name), files)
    const target = [`--for=${commandOf(client)}`, ...platforms.map((platform) => `--platform=${platform}`)]
    return await operate(this.#world.online, 'warm', checkout, '--strict', ...target, ...flags)
  }

  #writeRoot({ name }: Team): Root {
    const root = writeRoot(++this.#roots, this.#drawKind(), this.#world.internet)
    const contents = Object.values(root.files).map(summarize).join(', locked at ')
    this.#world.journal.record('root is added', `${name}/${root.name} ${contents}`)
    return root
  }
}
