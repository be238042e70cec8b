import { vi } from 'vitest'
import { type GitStage, itemOf, operate } from '../../../fixtures/git-stage.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { CURRENT_PLATFORM } from '../../../fixtures/terraform-cli.ts'
import { type Attempt, initialize, reportNeeds } from './clients.ts'
import type { Journal } from './journal.ts'
import { isNamed, listMissing } from './missing-items.ts'
import type { Use } from './teams.ts'

export interface Transfer {
  readonly name: string
  readonly file: string
  /** What a successful `warm --strict --pin` covered, if this is the export of that set. */
  readonly promised: readonly Use[]
}

/** What an import reported, besides its list of items. */
interface Notices {
  readonly changes: readonly string[]
  readonly gaps: readonly string[]
}

/** Starts in the present, because clients would reject a certificate from the simulated future. */
async function startSealed(stage: GitStage): Promise<TestMirror> {
  const simulated = Date.now()
  vi.setSystemTime(vi.getRealSystemTime())
  return await stage.start({ mode: 'sealed' }).finally(() => vi.setSystemTime(simulated))
}

/** The sealed mirror, and the rules that hold after each import. */
export class AirGap {
  readonly #sealed: TestMirror
  readonly #stage: GitStage
  readonly #journal: Journal
  readonly #gapsSoFar: string[] = []
  #attempts = new Map<string, Attempt>()

  constructor(sealed: TestMirror, stage: GitStage, journal: Journal) {
    this.#sealed = sealed
    this.#stage = stage
    this.#journal = journal
  }

  get failures(): Attempt[] {
    return [...this.#attempts.values()].filter(({ error }) => error !== undefined)
  }

  /** Imports a file, and tries every root. */
  async receive(transfer: Transfer, uses: readonly Use[]): Promise<void> {
    const notices = await this.#import(transfer)
    const attempts = await initialize(this.#sealed, uses)
    for (const attempt of attempts) {
      const before = this.#attempts.get(attempt.use.name)
      if (before !== undefined && before.error === undefined) this.#checkStillWorks(before, attempt, notices)
      if (transfer.promised.some(({ name }) => name === attempt.use.name))
        await this.#checkPromise(transfer, attempt, notices)
    }
    this.#attempts = new Map(attempts.map((attempt) => [attempt.use.name, attempt]))
  }

  /** Takes the wanted list, with the failures that it must cover: those that `exec` or an import has reported. */
  async takeWanted(): Promise<{ list: string; reported: Attempt[] }> {
    const reported = this.failures.filter(({ use }) => use.platform === CURRENT_PLATFORM)
    for (const { use } of reported) await reportNeeds(this.#sealed, use)
    const list = (await operate(this.#sealed, 'wanted', '--clear')).stdout
    const isListed = (attempt: Attempt) => listMissing(attempt).every((item) => isNamed(item, list.split('\n')))
    return { list, reported: this.failures.filter((each) => reported.includes(each) || isListed(each)) }
  }

  /** After a round trip, no root lacks the same item as before. */
  checkDelivered(reported: readonly Attempt[]): void {
    for (const before of reported) {
      const after = this.#attempts.get(before.use.name)
      if (after === undefined) continue
      const same = listMissing(after).find((item) => listMissing(before).map(String).includes(String(item)))
      if (after.error === undefined) this.#journal.record('round trip repairs', after.use.name)
      else if (same) this.#journal.violate(`${after.use.name} wanted ${same.join(' ')} and still lacks it`, after.error)
    }
  }

  async #import({ name, file }: Transfer): Promise<Notices> {
    const { code, stdout, stderr } = await operate(this.#sealed, 'import', file, '--json', '--quiet')
    if (code !== 0) throw new Error(`the import of ${name} failed: ${stdout}${stderr}`)
    const result: { changes?: string[]; gaps?: { reason: string; wanted?: string }[] } = JSON.parse(stdout)
    const { changes = [], gaps = [] } = result
    this.#journal.record('import', name, ...changes, ...gaps.map(({ reason }) => `gap: ${reason}`))
    // A reason also names items that are there, such as the previous choice.
    const lines = gaps.map(({ reason, wanted }) => wanted ?? reason)
    this.#gapsSoFar.push(...lines)
    const list = (await operate(this.#sealed, 'wanted')).stdout
    for (const { wanted } of gaps) {
      if (wanted !== undefined && !list.split('\n').includes(wanted))
        this.#journal.violate(`the wanted list lacks the gap ${wanted}`, list)
    }
    return { changes, gaps: lines }
  }

  /** Only a gap of this very import excuses a failure, because the other side cannot know what the air gap has. */
  #checkStillWorks(before: Attempt, after: Attempt, { changes, gaps }: Notices): void {
    const { name, root, client } = after.use
    if (after.error !== undefined) {
      const unnamed = listMissing(after).find((item) => !isNamed(item, gaps))
      if (unnamed) this.#journal.violate(`${name} worked, and no gap names ${unnamed.join(' ')}`, after.error)
      else this.#journal.record('root fails as announced', name)
      return
    }
    for (const trait of ['root', root.kind, client.product]) this.#journal.count(`${trait} still works`)
    if (after.serial === before.serial) return
    const moves = changes.filter((line) => !line.includes('did not move'))
    if (root.follows && isNamed([itemOf('stack'), root.follows], moves)) this.#journal.count('ref moves as announced')
    else this.#journal.violate(`${name} gets another commit without notice`)
  }

  /** A newer item from another transfer may break the root, if an import announced it. The export alone must work. */
  async #checkPromise({ file }: Transfer, attempt: Attempt, { changes }: Notices): Promise<void> {
    const { use, error } = attempt
    if (error === undefined) return this.#journal.count('promise is kept')
    await using empty = await startSealed(this.#stage)
    await operate(empty, 'import', file)
    const [alone] = await initialize(empty, [use])
    const warnings = [...this.#gapsSoFar, ...changes.filter((line) => line.includes(use.platform))]
    const unnamed = listMissing(attempt).find((item) => !isNamed(item, warnings))
    const isOvertaken = use.root.follows && isNamed([itemOf('stack'), use.root.follows, 'did not move'], changes)
    if (alone?.error !== undefined)
      this.#journal.violate(`${use.name} was promised, and the export is incomplete`, alone.error)
    else if (unnamed && !isOvertaken)
      this.#journal.violate(`${use.name} was promised, and no import names ${unnamed.join(' ')}`, error)
    else this.#journal.record('promise is overtaken as announced', use.name)
  }
}
