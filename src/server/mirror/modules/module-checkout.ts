import type { ModuleFileTree } from '../../upstream/module-upstream.ts'
import { followsBranch, isSameCommit } from './module-change.ts'
import type { CachedModuleSnapshot } from './module-record.ts'

const KEEPS_FILES = 'nothing was changed: this version already has files from Git LFS, and keeps them'
const FORGET_FILES = 'purge this version with --forget, because it was first served with other files'

type ModuleFiles = ModuleFileTree['files']

export interface ModuleCheckoutOptions {
  readonly address: string
  /** True if `archives.keepLfsPointers` lists the module. */
  readonly keepsPointers: boolean
  readonly stored: CachedModuleSnapshot | undefined
  readonly isRefresh: boolean
  readonly computeTarDigest: (files: ModuleFiles) => Promise<string>
}

/**
 * The files to pack. A commit has them in three forms: as committed, checked out with Git LFS pointers, and complete.
 * A stored version keeps its form. Only a refresh completes it, and nothing takes files from it.
 * @throws the errors of `ModuleFileTree.checkOut` and `ModuleCheckout.fetchLfsFiles`
 */
export async function checkOutModule(tree: ModuleFileTree, options: ModuleCheckoutOptions): Promise<ModuleFiles> {
  const { address, keepsPointers, stored, isRefresh, computeTarDigest } = options
  if (tree.checkOut === undefined) return tree.files
  const isStoredCommit = stored !== undefined && isSameCommit(stored, tree)
  const isFrozen = stored !== undefined && (isStoredCommit || !followsBranch(stored))
  const isStored = async (files: ModuleFiles) => isFrozen && (await computeTarDigest(files)) === stored.tarDigest

  const isStoredAsCommitted = await isStored(tree.files)
  if (isStoredAsCommitted && !isRefresh) return tree.files

  const { files, fetchLfsFiles } = await tree.checkOut()
  if (fetchLfsFiles === undefined) return files
  const isStoredWithPointers = isStoredAsCommitted || (await isStored(files))
  if (isStoredWithPointers && !isRefresh) return files

  // A refresh to another commit replaces all files, so the stored form does not matter.
  const staysFrozen = isRefresh ? isStoredCommit : isFrozen
  const wouldLoseFiles = staysFrozen && !isStoredWithPointers
  if (!wouldLoseFiles) return keepsPointers ? files : await fetchLfsFiles(suggestKeepingLfsPointers(address))
  return await fetchLfsFiles(describeLastResortWhenFrozen(options))
}

function describeLastResortWhenFrozen({ address, keepsPointers, isRefresh }: ModuleCheckoutOptions): string {
  // A purge would delete what may be the last copy of those files.
  if (isRefresh) return KEEPS_FILES
  const firstStep = keepsPointers
    ? 'if the module needs no file in Git LFS,'
    : `${suggestKeepingLfsPointers(address)}, and`
  return `${firstStep} ${FORGET_FILES}`
}

/** A remedy that starts in lower case, with the line to add to the configuration. */
export function suggestKeepingLfsPointers(address: string): string {
  return `if the module needs no file in Git LFS, set archives.keepLfsPointers: ["${address}"]`
}
