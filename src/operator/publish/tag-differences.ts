import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { runLocalGit } from '../../command-line/local-git.ts'
import { SUBMODULE_MODE } from './git-checkout.ts'
import type { LocalModuleFileEntry } from './module-source.ts'

/** A path that git reports as changed, added or deleted since a commit. */
export interface GitDifference {
  /** Ends in a slash for a submodule whose files cannot be compared. */
  readonly path: string
  /** The ID of the object in that commit. Zeros if the commit lacks the path. */
  readonly objectId: string
}

/**
 * Compares the files on disk with a commit, also in submodules. Untracked files and modes on disk do not count.
 * @throws Error if git fails
 */
export async function listGitDifferences(cwd: string, revision: string): Promise<GitDifference[]> {
  const options = ['--raw', '--no-abbrev', '--no-renames', '--relative', '--ignore-submodules=untracked']
  // Two records for each path: `:OLD_MODE NEW_MODE OLD_OBJECT NEW_OBJECT STATUS`, and the path.
  const output = await runLocalGit({ cwd }, ['-c', 'core.fileMode=false', 'diff', '-z', ...options, revision, '--'])
  const records = output.split('\0').slice(0, -1)
  const differences: GitDifference[][] = []
  for (let at = 0; at < records.length; at += 2) {
    const [summary = '', path = ''] = records.slice(at, at + 2)
    const [oldMode, newMode, objectId = ''] = summary.slice(1).split(' ')
    const isSubmodule = oldMode === SUBMODULE_MODE || newMode === SUBMODULE_MODE
    differences.push(isSubmodule ? await listInSubmodule(cwd, { path, objectId }) : [{ path, objectId }])
  }
  return differences.flat()
}

async function listInSubmodule(cwd: string, { path, objectId }: GitDifference): Promise<GitDifference[]> {
  const whole = [{ path: `${path}/`, objectId }]
  if (!existsSync(join(cwd, path, '.git'))) return whole
  return await listGitDifferences(join(cwd, path), objectId).then(
    (inner) => inner.map((each) => ({ ...each, path: `${path}/${each.path}` })),
    // The submodule is new, or is a shallow clone without that commit.
    () => whole,
  )
}

/**
 * Whether an entry has the content of a git object, or the content that the object points to in Git LFS. Git also
 * reports such a file if it was checked out with other settings for line endings or LFS.
 */
export async function hasContentOfGitObject(entry: LocalModuleFileEntry, objectId: string): Promise<boolean> {
  if (entry.kind === 'other') return false
  const startBlob = (size: number) => createHash(objectId.length === 64 ? 'sha256' : 'sha1').update(`blob ${size}\0`)
  const isObject = (text: string) => startBlob(Buffer.byteLength(text)).update(text).digest('hex') === objectId
  if (entry.kind === 'link') return isObject(entry.target)
  const [blob, lfsObject] = [startBlob(entry.size), createHash('sha256')]
  for await (const chunk of entry.content()) {
    blob.update(chunk)
    lfsObject.update(chunk)
  }
  const pointer = `version https://git-lfs.github.com/spec/v1\noid sha256:${lfsObject.digest('hex')}\nsize ${entry.size}\n`
  return blob.digest('hex') === objectId || isObject(pointer)
}
