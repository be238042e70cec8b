import { vi } from 'vitest'
import { type GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { CURRENT_PLATFORM } from '../../../fixtures/terraform-cli.ts'
import { type InitAttempt, initRootModules, runInitUnderExec } from './clients.ts'
import { parseMissingItems, someLineHasAllWords } from './missing-items.ts'
import type { SimulationLog } from './simulation-log.ts'
import type { PromisedRoot, RootOnPlatform } from './teams.ts'

export interface ExportTransfer {
  readonly name: string
  readonly file: string
  /** The files that it follows with `--after`, oldest first. */
  readonly earlier: readonly string[]
  /** Empty unless this is the export of a pin set. */
  readonly promised: readonly PromisedRoot[]
}

/** What an import reported, besides its list of items. */
interface Notices {
  readonly changes: readonly string[]
  readonly gaps: readonly string[]
}

/** Starts in the present, because clients would reject a certificate from the simulated future. */
async function startSealed(testbed: GitTestbed): Promise<TestMirror> {
  const simulated = Date.now()
  vi.setSystemTime(vi.getRealSystemTime())
  return await testbed.start({ mode: 'sealed' }).finally(() => vi.setSystemTime(simulated))
}

/** The sealed mirror, and the rules that hold after each import. */
export class AirGappedSite {
  readonly #sealed: TestMirror
  readonly #testbed: GitTestbed
  readonly #journal: SimulationLog
  readonly #gapsSoFar: string[] = []
  readonly #importedFiles = new Set<string>()
  #lacksOmittedStack = false
  #attempts = new Map<string, InitAttempt>()

  constructor(sealed: TestMirror, testbed: GitTestbed, journal: SimulationLog) {
    this.#sealed = sealed
    this.#testbed = testbed
    this.#journal = journal
  }

  get failures(): InitAttempt[] {
    return [...this.#attempts.values()].filter(({ error }) => error !== undefined)
  }

  /** Imports a file, and tries every root. */
  async receive(transfer: ExportTransfer, uses: readonly RootOnPlatform[]): Promise<void> {
    const notices = await this.#import(transfer)
    const attempts = await initRootModules(this.#sealed, uses)
    for (const attempt of attempts) {
      const before = this.#attempts.get(attempt.use.name)
      if (before !== undefined && before.error === undefined) this.#checkStillWorks(before, attempt, notices)
      if (transfer.promised.some(({ name }) => name === attempt.use.name))
        await this.#checkPromise(transfer, attempt, notices)
    }
    this.#attempts = new Map(attempts.map((attempt) => [attempt.use.name, attempt]))
  }

  /** After the newest transfer, each of its roots installs the commit that `warm` read, unless that was lost. */
  checkCommits({ promised }: ExportTransfer): void {
    if (this.#lacksOmittedStack) return
    for (const { name, serial } of promised.filter((each) => each.serial !== undefined)) {
      const installed = this.#attempts.get(name)?.serial
      if (installed === serial) this.#journal.count('warmed commit is installed')
      else this.#journal.violate(`${name} installs commit ${installed}, but warm read ${serial}`)
    }
  }

  /** Takes the wanted list, with the failures that it must cover: those that `exec` or an import has reported. */
  async takeWanted(): Promise<{ list: string; reported: InitAttempt[] }> {
    const reported = this.failures.filter(({ use }) => use.platform === CURRENT_PLATFORM)
    for (const { use } of reported) await runInitUnderExec(this.#sealed, use)
    const list = (await runAdminCommand(this.#sealed, 'wanted', '--clear')).stdout
    const isListed = (attempt: InitAttempt) =>
      parseMissingItems(attempt).every((item) => someLineHasAllWords(item, list.split('\n')))
    return { list, reported: this.failures.filter((each) => reported.includes(each) || isListed(each)) }
  }

  /** After a round trip, no root lacks the same item as before. */
  checkDelivered(reported: readonly InitAttempt[]): void {
    for (const before of reported) {
      const after = this.#attempts.get(before.use.name)
      if (after === undefined) continue
      const same = parseMissingItems(after).find((item) => parseMissingItems(before).map(String).includes(String(item)))
      if (after.error === undefined) this.#journal.record('round trip repairs', after.use.name)
      else if (same) this.#journal.violate(`${after.use.name} wanted ${same.join(' ')} and still lacks it`, after.error)
    }
  }

  async #import({ name, file, earlier }: ExportTransfer): Promise<Notices> {
    const { code, stdout, stderr } = await runAdminCommand(this.#sealed, 'import', file, '--json', '--quiet')
    const result: { changes?: string[]; gaps?: { reason: string; wanted?: string }[] } = JSON.parse(stdout || '{}')
    const { changes = [], gaps = [] } = result
    const isRejected = stderr.includes('could not be imported')
    if (isRejected || code !== Math.min(gaps.length, 1))
      throw new Error(`the import of ${name} exited with ${code}: ${stdout}${stderr}`)
    this.#journal.record('import', name, ...changes, ...gaps.map(({ reason }) => `gap: ${reason}`))
    const omitted = gaps.map(({ reason }) => reason).filter((reason) => reason.startsWith('the export omits'))
    if (omitted.length > 0 && earlier.every((each) => this.#importedFiles.has(each)))
      this.#journal.violate(`no file before ${name} is lost, but its import has gaps`, ...omitted)
    else if (omitted.length > 0) this.#journal.count('lost week is reported')
    this.#importedFiles.add(file)
    this.#lacksOmittedStack = someLineHasAllWords([getGitItemName('stack')], omitted)
    // A reason also names items that are there, such as the previous choice.
    const lines = gaps.map(({ reason, wanted }) => wanted ?? reason)
    this.#gapsSoFar.push(...lines)
    const list = (await runAdminCommand(this.#sealed, 'wanted')).stdout
    for (const { wanted } of gaps) {
      if (wanted !== undefined && !list.split('\n').includes(wanted))
        this.#journal.violate(`the wanted list lacks the gap ${wanted}`, list)
    }
    return { changes, gaps: lines }
  }

  /** Only a gap of this very import excuses a failure, because the other side cannot know what the air gap has. */
  #checkStillWorks(before: InitAttempt, after: InitAttempt, { changes, gaps }: Notices): void {
    const { name, root, client } = after.use
    if (after.error !== undefined) {
      const unnamed = parseMissingItems(after).find((item) => !someLineHasAllWords(item, gaps))
      if (unnamed) this.#journal.violate(`${name} worked, and no gap names ${unnamed.join(' ')}`, after.error)
      else this.#journal.record('root fails as announced', name)
      return
    }
    for (const trait of ['root', root.kind, client.product]) this.#journal.count(`${trait} still works`)
    if (after.serial === before.serial) return
    const moves = changes.filter((line) => !line.includes('did not move'))
    if (root.follows && someLineHasAllWords([getGitItemName('stack'), root.follows], moves))
      this.#journal.count('ref moves as announced')
    else this.#journal.violate(`${name} gets another commit without notice`)
  }

  /** A newer item from another transfer may break the root, if an import announced it. Its chain alone must work. */
  async #checkPromise({ file, earlier }: ExportTransfer, attempt: InitAttempt, { changes }: Notices): Promise<void> {
    const { use, error } = attempt
    if (error === undefined) return this.#journal.count('promise is kept')
    await using empty = await startSealed(this.#testbed)
    await runAdminCommand(empty, 'import', ...earlier, file)
    const [alone] = await initRootModules(empty, [use])
    const warnings = [...this.#gapsSoFar, ...changes.filter((line) => line.includes(use.platform))]
    const unnamed = parseMissingItems(attempt).find((item) => !someLineHasAllWords(item, warnings))
    const isOvertaken =
      use.root.follows && someLineHasAllWords([getGitItemName('stack'), use.root.follows, 'did not move'], changes)
    if (alone?.error !== undefined)
      this.#journal.violate(`${use.name} was promised, and the export is incomplete`, alone.error)
    else if (unnamed && !isOvertaken)
      this.#journal.violate(`${use.name} was promised, and no import names ${unnamed.join(' ')}`, error)
    else this.#journal.record('promise is overtaken as announced', use.name)
  }
}
