import { posix } from 'node:path'
import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import { getTerraformFileKind } from '../../../terraform/hcl/file-names.ts'
import {
  type DirectoryEntryLister,
  listVarFileCandidates,
  namesTerragruntVariableFiles,
  reportIgnoredVarFile,
} from '../../../terraform/hcl/ignored-var-files.ts'
import { getSourceTreeParentPath, type SourceTree } from '../../../terraform/hcl/source-tree.ts'
import { AutoLoadedTfvars } from '../../../terraform/hcl/variable-files.ts'
import { TF_VAR_PREFIX } from '../../../terraform/hcl/withheld-tf-var.ts'
import type { WarmCoverageGap } from './parsed-warm-request.ts'
import type { WarmJobRequest } from './warm-request.ts'

/** Reports the posted files for `-var-file`, as the command does in a directory. The roots must have been scanned. */
export async function findIgnoredPostedVarFiles(
  { tree, roots, texts }: { tree: SourceTree; roots: readonly string[]; texts: ReadonlyMap<string, string> },
  { checkout }: WarmJobRequest,
): Promise<WarmCoverageGap[]> {
  const list = createLister([...texts.keys()])
  const namesVariableFiles = namesTerragruntVariableFiles(texts)
  const gaps: WarmCoverageGap[][] = []
  for await (const path of withEventLoopYields(roots)) {
    const { files } = list(path)
    if (namesVariableFiles && files.some((name) => getTerraformFileKind(name) === 'terragruntUnit')) continue
    const names = AutoLoadedTfvars.of({ tree, path }, files).requested.filter(
      (name) => checkout?.environment?.[TF_VAR_PREFIX + name] === undefined,
    )
    if (names.length === 0) continue
    for await (const file of withEventLoopYields(listVarFileCandidates(path, list)))
      gaps.push(reportIgnoredVarFile(file, texts.get(file) ?? '', names))
  }
  return gaps.flat()
}

function createLister(paths: readonly string[]): DirectoryEntryLister {
  const files = Map.groupBy(paths, getSourceTreeParentPath)
  const named = [...files.keys()].filter((path) => path !== '')
  const directories = Map.groupBy(named, getSourceTreeParentPath)
  const toNames = (some: readonly string[] = []) => some.map((path) => posix.basename(path))
  return (directory) => ({ files: toNames(files.get(directory)), directories: toNames(directories.get(directory)) })
}
