import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { type LocalGitContext, readCheckout, runLocalGit } from '../../command-line/local-git.ts'
import { listGitRecords, SUBMODULE_MODE } from './git-checkout.ts'
import type { LocalModuleFileEntry } from './module-source.ts'

/** A path that git reports as changed, added or deleted since a commit. */
export interface GitDifference {
  /** Ends in a slash for a submodule whose files cannot be compared. */
  readonly path: string
  /** The ID of the object in that commit. Zeros if the commit lacks the path. */
  readonly objectId: string
}

/** A job's container may lack the Git LFS that its checkout requires. `hasContentOfGitObject` needs no filter. */
const WITHOUT_LFS = ['process=', 'clean=', 'required=false'].flatMap((setting) => ['-c', `filter.lfs.${setting}`])

/**
 * Compares the files on disk with a commit, also in submodules. Untracked files and modes on disk do not count.
 * @throws Error if git fails
 */
export async function listGitDifferences(git: LocalGitContext, revision: string): Promise<GitDifference[]> {
  const index = await listGitRecords(git, ['ls-files', '--stage'])
  // To look for changed files in a submodule, git would use its configuration, whoever owns it.
  const options = ['--raw', '--no-abbrev', '--no-renames', '--relative', '--ignore-submodules=dirty']
  const diff = ['-c', 'core.fileMode=false', 'diff', '-z', ...options, revision, '--']
  // Two records for each path: `:OLD_MODE NEW_MODE OLD_OBJECT NEW_OBJECT STATUS`, and the path.
  const output = await runLocalGit(git, diff).catch(() => runLocalGit(git, [...WITHOUT_LFS, ...diff]))
  const records = output.split('\0').slice(0, -1)
  const differences: GitDifference[][] = []
  for (let at = 0; at < records.length; at += 2) {
    const [summary = '', path = ''] = records.slice(at, at + 2)
    const [oldMode, newMode, objectId = ''] = summary.slice(1).split(' ')
    const isSubmodule = oldMode === SUBMODULE_MODE || newMode === SUBMODULE_MODE
    differences.push(isSubmodule ? await listInSubmodule(git.cwd, { path, objectId }) : [{ path, objectId }])
  }
  // The other submodules are at the right commit. A line is `MODE OBJECT STAGE\tPATH`.
  for (const line of index.filter((each) => each.startsWith(SUBMODULE_MODE))) {
    const path = line.slice(line.indexOf('\t') + 1)
    if (!records.includes(path) && existsSync(join(git.cwd, path, '.git')))
      differences.push(await listInSubmodule(git.cwd, { path, objectId: 'HEAD' }))
  }
  return differences.flat()
}

async function listInSubmodule(parent: string, { path, objectId }: GitDifference): Promise<GitDifference[]> {
  const whole = [{ path: `${path}/`, objectId }]
  const cwd = join(parent, path)
  if (!existsSync(join(cwd, '.git'))) return whole
  return await readCheckout({ cwd, workTree: cwd }, (git) => listGitDifferences(git, objectId)).then(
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
