import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { SerializedError } from 'vitest'
import type { Reporter, TestModule } from 'vitest/node'

const ROOT = join(import.meta.dirname, '..')

interface PassedFile {
  readonly project: string
  readonly file: string
}

/** Records which files have passed with the current sources and seeds, so that the next run can leave them out. */
export class PassedFilesReporter implements Reporter {
  readonly #path: string
  #passed: readonly PassedFile[]

  constructor(directory: string) {
    this.#path = join(ROOT, directory, `${hashInputs()}.json`)
    this.#passed = existsSync(this.#path) ? JSON.parse(readFileSync(this.#path, 'utf8')) : []
  }

  get isResuming(): boolean {
    return this.#passed.length > 0
  }

  listPassed(project: string): string[] {
    return this.#passed.filter((each) => each.project === project).map(({ file }) => file)
  }

  onInit(): void {
    if (!this.isResuming) return
    console.log(`Test files left out because they have passed with these sources: ${this.#passed.length}.`)
    console.log(`To run them again, delete ${this.#path}.`)
  }

  onTestModuleEnd(module: TestModule): void {
    // A filter, a missing prerequisite and Ctrl-C all skip tests, and the file still counts as passed.
    const isComplete = [...module.children.allTests('skipped')].length === 0
    if (module.state() !== 'passed' || !isComplete) return
    this.#save([...this.#passed, { project: module.project.name, file: module.relativeModuleId }])
  }

  /** An unhandled error fails the run, but not the file that caused it. */
  onTestRunEnd(_modules: readonly TestModule[], errors: readonly SerializedError[]): void {
    const culprits = errors.map((error) => error.VITEST_TEST_PATH)
    this.#save(this.#passed.filter(({ file }) => !culprits.includes(join(ROOT, file))))
  }

  #save(passed: readonly PassedFile[]): void {
    this.#passed = passed
    mkdirSync(dirname(this.#path), { recursive: true })
    writeFileSync(this.#path, JSON.stringify(passed))
  }
}

/** Covers the commit, uncommitted changes, untracked files and the seeds. */
function hashInputs(): string {
  const git = (args: string[], input = '') => execFileSync('git', args, { cwd: ROOT, input, maxBuffer: 2 ** 30 })
  const untracked = git(['ls-files', '--others', '--exclude-standard']).toString()
  return createHash('sha256')
    .update(git(['rev-parse', 'HEAD^{tree}']))
    .update(git(['diff', '--binary', '--no-ext-diff', 'HEAD']))
    .update(untracked)
    .update(git(['hash-object', '--stdin-paths'], untracked))
    .update(`${process.env.SEED} ${process.env.TEST_SEED}`)
    .digest('hex')
    .slice(0, 16)
}
