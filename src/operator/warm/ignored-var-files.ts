import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { UncoveredDependency } from '../../admin-api/jobs.ts'
import { tryOrUndefined } from '../../base/errors.ts'
import type { ConfinedLocalDirectory } from '../../command-line/local-directory.ts'
import { MAX_HCL_FILE_LENGTH } from '../../terraform/hcl/hcl-file-error.ts'
import { listVarFileCandidates, reportIgnoredVarFile } from '../../terraform/hcl/ignored-var-files.ts'

/** Finds the files for `-var-file` that set a variable used in a root's sources or versions. They are not sent. */
export function findVarFilesIgnoredByWarm(
  local: ConfinedLocalDirectory,
  root: string,
  names: readonly string[],
): UncoveredDependency[] {
  if (names.length === 0) return []
  const files = listVarFileCandidates(root, (directory) => {
    // The search for roots reports a directory that cannot be read.
    const entries = tryOrUndefined(() => local.list(directory)) ?? []
    const named = (wanted: string) => entries.filter(({ kind }) => kind === wanted).map(({ name }) => name)
    return { files: named('file'), directories: named('directory') }
  })
  return files.flatMap((file) => reportIgnoredVarFile(file, readUnlessLarge(join(local.top, file)) ?? '', names))
}

function readUnlessLarge(path: string): string | undefined {
  return tryOrUndefined(() => (statSync(path).size > MAX_HCL_FILE_LENGTH ? undefined : readFileSync(path, 'utf8')))
}
