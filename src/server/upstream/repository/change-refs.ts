import { randomUUID } from 'node:crypto'
import { cp, mkdir, mkdtempDisposable, readdir, readFile, rm, statfs, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import {
  deleteSpare,
  fsyncDirectory,
  replaceFile,
  replaceOpenFile,
  restoreSpare,
} from '../../../base/files/replace-file.ts'
import { fallbackIfFileMissing, withStorageErrors } from '../../../base/files/storage-error.ts'
import type { GitCommandRunner } from '../git/git-session.ts'
import { flushRepository } from './flush.ts'
import { borrowObjects, formatRefUpdates, readDefaultBranch } from './local-git.ts'

/** By the full names of refs. */
export interface RefChanges {
  readonly removed: readonly string[]
  readonly written: ReadonlyMap<string, string>
  /** The default branch. Undefined leaves it as it is. */
  readonly head?: string | undefined
}

/** The types that `statfs` reports on Linux for SMB 1, and for later versions. */
const SMB_TYPES = [0xff534d42, 0xfe534d42]

/**
 * Changes the refs of a copy durably. Returns false if no ref had to change, and the default branch is the same.
 *
 * Git works in a draft, because it cannot replace its files safely: on an SMB share it loses all refs if a client is
 * cloning, and it does not always flush a file before it renames it.
 * @throws GitFailed; plain system errors
 */
export async function changeRefs(
  git: GitCommandRunner,
  copy: string,
  { removed, written, head }: RefChanges,
): Promise<boolean> {
  const isSwitched = head !== undefined && head !== (await readDefaultBranch(git, copy))
  if (removed.length + written.size === 0 && !isSwitched) return false
  // New objects must reach the disk before the refs that point to them.
  await flushRepository(copy)
  const looseRefs = await listLooseRefs(copy)
  await using draft = await mkdtempDisposable(join(git.directory, 'refs-'))
  const cwd = draft.path
  await fillDraft(cwd, copy, looseRefs)
  // Deletions go first, so that `a` makes room for `a/b`. The objects stay.
  const deletions = removed.map((ref) => `delete ${ref}\0\0`).join('')
  for (const input of [deletions, formatRefUpdates(written)])
    if (input !== '') await git.run(['update-ref', '-z', '--stdin'], { cwd, input })
  await git.run(['pack-refs', '--all'], { cwd })
  // Git keeps a large list open until its client has everything. Elsewhere, the list must not be missing for a moment.
  const isSmb = SMB_TYPES.includes((await statfs(copy)).type)
  // This also dates the change, for `export --since`.
  await adopt('packed-refs', { draft: cwd, copy }, isSmb ? replaceOpenFile : replaceFile)
  for (const ref of looseRefs) await rm(join(copy, ref), { force: true })
  if (isSwitched) {
    await git.run(['symbolic-ref', '--', 'HEAD', head], { cwd })
    await adopt('HEAD', { draft: cwd, copy }, replaceFile)
  }
  await flushRepository(copy)
  return true
}

/**
 * Brings back the files that a failed or killed `changeRefs` left without their names.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function restoreRefs(copy: string): Promise<void> {
  for (const name of ['packed-refs', 'HEAD'])
    await withStorageErrors('read', copy, () => restoreSpare(join(copy, name)))
}

/** Refs in files of their own, which override `packed-refs`. A clone or an older release may have left some. */
async function listLooseRefs(copy: string): Promise<string[]> {
  const entries = await readdir(join(copy, 'refs'), { recursive: true, withFileTypes: true })
  return entries.filter((entry) => entry.isFile()).map((file) => relative(copy, join(file.parentPath, file.name)))
}

/** Makes `draft` a repository that has the refs of the copy, and borrows its objects. */
async function fillDraft(draft: string, copy: string, looseRefs: readonly string[]): Promise<void> {
  for (const name of ['refs', 'objects/info']) await mkdir(join(draft, name), { recursive: true })
  await borrowObjects(draft, copy)
  for (const name of ['HEAD', 'config', 'packed-refs', ...looseRefs])
    await fallbackIfFileMissing(cp(join(copy, name), join(draft, name), { dereference: true }), undefined)
}

async function adopt(
  name: string,
  { draft, copy }: { draft: string; copy: string },
  replace: typeof replaceFile,
): Promise<void> {
  // The next update deletes what a crash leaves under such a name.
  const partial = join(copy, 'objects/pack', `tmp_${randomUUID()}`)
  await writeFile(partial, await readFile(join(draft, name)), { flush: true })
  await replace(partial, join(copy, name))
  await fsyncDirectory(copy)
  await deleteSpare(join(copy, name))
}
