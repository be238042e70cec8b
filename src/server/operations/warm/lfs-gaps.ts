import { listNeededPointers } from '../../../terraform/hcl/needed-pointers.ts'
import type { RequirementLocation } from '../../../terraform/hcl/requirement-scan.ts'
import type { ScanBudget } from '../../../terraform/hcl/scan-budget.ts'
import type { CachedModuleHclFiles } from '../../mirror/modules/module-calls-reader.ts'
import type { WarmCoverageGap } from './parsed-warm-request.ts'

const REPLACE_POINTERS = 'If a release before 2.0 cached this version, replace it with "terramirror refresh --accept".'
export const LFS_REMEDY =
  'For clients that cannot reach the host, commit those files without LFS, or if the module does not need them, set GIT_LFS_SKIP_SMUDGE=1 there and pass it to warm DIR with --env.'

interface CalledModule {
  readonly name: string
  readonly files: CachedModuleHclFiles
  /** Those that the call uses. */
  readonly directories: readonly string[]
}

/** Names one Git LFS pointer of a registry module, preferably one that the call needs. */
export async function findLfsPointerGap(
  { name, files, directories }: CalledModule,
  { file, line, isExtra }: RequirementLocation,
  budget: ScanBudget,
): Promise<WarmCoverageGap | undefined> {
  const [first] = files.pointers ?? []
  if (first === undefined) return undefined
  const findNeeded = async () => (await listNeededPointers(files, directories))[0]
  const needed = await files.tree.memoize(`pointer ${directories.join('\0')}`, () => budget.runShared(findNeeded))
  const reason = `${name} has files in Git LFS, such as ${(needed ?? first).path}, for which the mirror has only pointers`
  const remedy = needed ? `${REPLACE_POINTERS} ${LFS_REMEDY}` : LFS_REMEDY
  return { file, ...(line > 0 && { line }), reason, remedy, isExtra: isExtra || !needed }
}
