import { posix } from 'node:path'
import { evaluateExpression } from './evaluation.ts'
import { getTerraformFileKind } from './file-names.ts'
import type { HclExpressionWithLine } from './hcl-body.ts'
import { HclFileError } from './hcl-file-error.ts'
import { joinSourceTreePath, type SourceDirectory } from './source-tree.ts'
import { assertHclInputIsNeeded } from './unread-members.ts'
import { createRedactedValueScope, UsedMemberTracker } from './used-members.ts'
import { HclNotConstantError, type HclValue } from './value.ts'

/** Begins the line of a redacted file that lists the original files. Terragrunt may exclude some of them. */
const STANDS_FOR = '# stands for: '

/** The values in `terraform.tfvars` and `*.auto.tfvars` of one directory. The files are parsed on first use. */
export class AutoLoadedTfvars {
  readonly #directory: SourceDirectory
  readonly #paths: readonly string[]
  readonly #used = new Map<string, HclValue>()
  readonly #requested = new Set<string>()
  readonly #members = new UsedMemberTracker()
  #items: ReadonlyMap<string, HclExpressionWithLine> | HclNotConstantError | undefined

  /** `names` are those of all files in the directory. */
  static of({ tree, path }: SourceDirectory, names: readonly string[]): AutoLoadedTfvars {
    // The tree keeps the result, which therefore must not keep the caller's object: that may refer to a whole unit.
    return tree.memoize(`variables ${path}`, () => new AutoLoadedTfvars({ tree, path }, names))
  }

  private constructor(directory: SourceDirectory, names: readonly string[]) {
    const isAuto = (name: string) => Number(name.includes('.auto.'))
    const inOrder = names.filter((name) => getTerraformFileKind(name) === 'variables').sort()
    this.#directory = directory
    this.#paths = inOrder.sort((a, b) => isAuto(a) - isAuto(b)).map((name) => joinSourceTreePath(directory.path, name))
  }

  /**
   * The variables that the files set.
   * @throws HclNotConstantError
   */
  names(): string[] {
    const items = this.#parse()
    if (items instanceof HclNotConstantError) throw items
    return [...items.keys()]
  }

  /** The variables that `get` was called for. */
  get requested(): string[] {
    return [...this.#requested]
  }

  /**
   * Returns undefined if no file sets the variable. `isExcluded` selects files to ignore.
   * @throws HclNotConstantError
   */
  get(name: string, isExcluded?: (file: string) => boolean): HclValue | undefined {
    assertHclInputIsNeeded()
    this.#requested.add(name)
    const excluded = isExcluded && this.#originalNames().map(isExcluded)
    if (excluded?.every(Boolean)) return undefined
    const items = this.#parse()
    if (items instanceof HclNotConstantError) throw items
    const item = items.get(name)
    if (item === undefined) return undefined
    if (excluded?.includes(true))
      throw new HclNotConstantError(`var.${name} may come from a variable file that exclude_from_copy leaves out`)
    const withheld = (): never => {
      assertHclInputIsNeeded()
      throw new HclNotConstantError(`var.${name} is set in a .tfvars file, and the mirror does not have its value`)
    }
    const scope = createRedactedValueScope(withheld)
    if (!this.#used.has(name)) this.#used.set(name, this.#members.track(evaluateExpression(item.value, scope)))
    return this.#used.get(name)
  }

  /**
   * One file that replaces all variable files, or undefined if there are none. They often hold secrets, so it has only
   * the values and object members that were read through `get`, and the names of the others.
   */
  redacted(): string | undefined {
    if (this.#paths.length === 0) return undefined
    const items = this.#parse()
    const files = this.#originalNames()
      .join('/')
      .replace(/\p{Cc}/gu, '?')
    const head = files === 'terraform.tfvars' ? '' : `${STANDS_FOR}${files}\n`
    if (items instanceof HclNotConstantError) return `${head}invalid\n`
    const names = [...items.keys()].filter((name) => /^[\p{ID_Start}_][\p{ID_Continue}-]*$/u.test(name))
    return head + names.map((name) => `${name} = ${this.#members.format(this.#used.get(name))}\n`).join('')
  }

  #originalNames(): string[] {
    return this.#directory.tree.memoize(`variable files ${this.#directory.path}`, () =>
      this.#paths.flatMap((path) => {
        const [head = ''] = this.#directory.tree.files.read(path)?.split('\n', 1) ?? []
        return head.startsWith(STANDS_FOR) ? head.slice(STANDS_FOR.length).split('/') : posix.basename(path)
      }),
    )
  }

  #parse(): ReadonlyMap<string, HclExpressionWithLine> | HclNotConstantError {
    try {
      this.#items ??= new Map(this.#paths.flatMap((path) => [...this.#parseFile(path)]))
    } catch (error) {
      if (!(error instanceof HclFileError)) throw error
      this.#items = new HclNotConstantError('a .tfvars file of its root is invalid or cannot be read')
    }
    return this.#items
  }

  #parseFile(path: string): ReadonlyMap<string, HclExpressionWithLine> {
    return this.#directory.tree.parseOnce('variable file', path, {}, ({ attributes }) => attributes)
  }
}
