import { createInMemorySourceFileSystem, SourceTree } from '../source-tree.ts'
import { HclNotConstantError, type HclObjectValue } from '../value.ts'
import { AutoLoadedTfvars } from '../variable-files.ts'

/** Appended to the path of a variable file to name its redacted form. */
const REDACTED = '.redacted'

/**
 * A variable file that a Terragrunt file refers to. It often holds secrets, so the mirror gets only the values that are
 * used.
 */
export class TerragruntVariableFile {
  readonly #path: string
  readonly #variables: AutoLoadedTfvars

  /** `base` is as for `SourceTree`. */
  constructor(path: string, text: string, base?: SourceTree) {
    const name = path.endsWith('.json') ? 'terraform.tfvars.json' : 'terraform.tfvars'
    this.#path = path
    this.#variables = AutoLoadedTfvars.of(
      { tree: new SourceTree(createInMemorySourceFileSystem(new Map([[name, text]])), base), path: '' },
      [name],
    )
  }

  /** @throws HclNotConstantError if the file is invalid */
  values(): HclObjectValue {
    return new Map(this.#variables.names().map((name) => [name, () => this.#variables.get(name) ?? null]))
  }

  /** The file to send in its place. */
  redacted(): { path: string; text: string } {
    return { path: this.#path + REDACTED, text: this.#variables.redacted() ?? '' }
  }
}

/**
 * The values of the variable file at `path`, from the file itself or from its redacted form.
 * @throws HclNotConstantError
 */
export function readVariableFile(tree: SourceTree, path: string): HclObjectValue {
  const tracked = tree.files.variables?.(path)
  if (tracked !== undefined) return tracked
  const text = tree.files.read(path + REDACTED)
  if (text === undefined) throw new HclNotConstantError('it reads a variable file that is not available')
  return new TerragruntVariableFile(path + REDACTED, text, tree).values()
}
