import { getOrCompute } from '../../../base/get-or-compute.ts'
import type { InitEnvironment } from '../../../terraform/hcl/init-environment.ts'
import type { SourceTree } from '../../../terraform/hcl/source-tree.ts'
import { createWithheldTfVarError, WITHHELD_TF_VAR_VALUE } from '../../../terraform/hcl/withheld-tf-var.ts'

/** What has been read of a request's files and environment. It grows while a job follows remote modules. */
export class WarmInputUsage {
  /** Paths, also of files that the request does not have. */
  readonly files = new Set<string>()
  /** Names, also of environment variables that the request does not have. */
  readonly environment = new Set<string>()
  /** The variables that were needed, but that a redacted file withholds, by the path of that file. */
  readonly withheldValues = new Map<string, Set<string>>()
  /** Its `AutoLoadedTfvars` know which of their values were read. Undefined until the scan begins. */
  tree: SourceTree | undefined

  addWithheldValue(path: string, name: string): void {
    getOrCompute(this.withheldValues, path, () => new Set()).add(name)
  }

  trackEnvironment(values: Readonly<Record<string, string>>): InitEnvironment {
    return new TrackedEnvironment(values, this.environment)
  }
}

class TrackedEnvironment extends Map<string, string> {
  readonly #used: Set<string>

  constructor(values: Readonly<Record<string, string>>, used: Set<string>) {
    super(Object.entries(values))
    this.#used = used
  }

  override get(name: string): string | undefined {
    this.#used.add(name)
    const value = super.get(name)
    if (value === WITHHELD_TF_VAR_VALUE) throw createWithheldTfVarError(name)
    return value
  }

  override has(name: string): boolean {
    this.#used.add(name)
    return super.has(name)
  }
}
