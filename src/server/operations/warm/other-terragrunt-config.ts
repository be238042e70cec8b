import { posix } from 'node:path'
import { getTerraformFileKind, TERRAGRUNT_CONFIG_VARIABLES } from '../../../terraform/hcl/file-names.ts'
import type { SourceTree } from '../../../terraform/hcl/source-tree.ts'
import type { WarmCoverageGap } from './parsed-warm-request.ts'
import type { WarmJobRequest } from './warm-request.ts'

/** Reports a variable with which Terragrunt reads a file that was not read as a unit. Any directory may have one. */
export function findOtherTerragruntConfig(tree: SourceTree, { checkout }: WarmJobRequest): WarmCoverageGap[] {
  return TERRAGRUNT_CONFIG_VARIABLES.flatMap((name) => {
    const file = checkout?.environment?.[name]
    if (!file || isReadAsUnit(file, tree)) return []
    return {
      file: '.',
      reason: `${name} makes Terragrunt read another file than terragrunt.hcl, and warm does not read that file`,
      remedy: `Warm a copy of the code in which that file is named terragrunt.hcl, with ${name} unset.`,
    }
  })
}

function isReadAsUnit(file: string, tree: SourceTree): boolean {
  if (getTerraformFileKind(posix.basename(file)) !== 'terragruntUnit') return false
  const directory = posix.dirname(file)
  return directory === '.' || tree.files.roots?.has(tree.resolve('', directory)) === true
}
