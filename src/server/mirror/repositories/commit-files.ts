import { posix } from 'node:path'
import { text } from 'node:stream/consumers'
import { awaitUnlessAborted } from '../../../base/concurrency/await-unless-aborted.ts'
import { MirrorError } from '../../../base/errors.ts'
import { getTerraformFileKind } from '../../../terraform/hcl/file-names.ts'
import { MAX_MODULE_HCL_FILE_BYTES, MAX_MODULE_HCL_TOTAL_BYTES } from '../../../terraform/hcl/module-configuration.ts'
import { getSourceTreeParentPath, joinSourceTreePath, SourceTree } from '../../../terraform/hcl/source-tree.ts'
import { followDirectoryLinks } from '../../../terraform/protocol/directory-links.ts'
import { hasLfsRule, MAX_LFS_POINTER_BYTES, parseLfsPointer } from '../../../terraform/protocol/git-lfs.ts'
import {
  formatRepositoryAddress,
  isFullCommitId,
  type RepositoryAddress,
} from '../../../terraform/protocol/repository-address.ts'
import type { CommitTree, GitRefLookupResult, GitSubmodule } from '../../upstream/git-repository-store.ts'
import type { RepositoryParts } from './repository-parts.ts'

/** The configuration files of one commit. */
export interface CommitConfigFiles {
  readonly tree: SourceTree
  /** The module sources of its git submodules, which clients fetch even if no directory of them is called. */
  readonly submodules: readonly string[]
  /** The path of one file that is stored in Git LFS, if there is any. */
  readonly lfsFile: string | undefined
  /** Reads many directories with one git process, instead of one for each. */
  preload(directories: readonly string[]): Promise<void>
}

/**
 * Resolves a ref, or else the default branch, in a cached repository. A commit that is on no branch is fetched first.
 * `repository` is the name under which the copy is stored.
 * @throws MirrorError `VERSION_NOT_FOUND` if there is no such ref; any error from `RepositoryUpdater.fetch`; the reason
 *   of the signal
 */
export async function resolveRefToCommit(
  parts: RepositoryParts,
  address: RepositoryAddress,
  { ref }: { readonly ref?: string | undefined; readonly subfolder: string | undefined },
  signal: AbortSignal,
): Promise<GitRefLookupResult & { readonly repository: string }> {
  const { gitStore, sources, updates } = parts
  const found = await useCopy(parts, address, async () => {
    const known = await gitStore.resolve(address, ref, signal)
    if (known !== undefined || !sources.canFetch(address.host) || ref === undefined || !isFullCommitId(ref))
      return known
    await awaitUnlessAborted(updates.fetch(address, { by: 'operator', wanted: [ref] }), signal)
    return await gitStore.resolve(address, ref, signal)
  })
  if (found === undefined) throw unknownRef(address, ref ?? 'HEAD')
  return { repository: formatRepositoryAddress(address), ...found }
}

/**
 * Opens the configuration files of a commit; `ref` names it in messages. A directory is only read when it is listed: a
 * repository may have thousands of others.
 * @throws MirrorError `MODULE_INVALID`, also when a directory is listed; the reason of the signal
 */
export async function openCommitConfigFiles(
  parts: RepositoryParts,
  address: RepositoryAddress,
  { ref, commit }: { readonly ref: string | undefined; readonly commit: string },
  signal: AbortSignal,
): Promise<CommitConfigFiles> {
  const withTree = <T>(work: (tree: CommitTree) => Promise<T>) =>
    useCopy(parts, address, async () => {
      await using tree = await parts.gitStore.open(address, commit, signal)
      return await work(tree)
    })
  const { names, directoryLinks, submodules, lfsFile } = await withTree(async (tree) => ({
    names: indexDirectories(tree),
    directoryLinks: tree.directoryLinks,
    submodules: tree.submodules,
    lfsFile: await findLfsFile(tree),
  }))
  const texts = new Map<string, string>()
  let bytes = 0
  const load = async (directory: string, { files }: CommitTree) => {
    for (const path of names.get(directory)?.map((name) => joinSourceTreePath(directory, name)) ?? []) {
      const file = files.get(path)
      if (file === undefined || file.size > MAX_MODULE_HCL_FILE_BYTES) continue
      bytes += file.size
      if (bytes > MAX_MODULE_HCL_TOTAL_BYTES) throw unreadable('its configuration files are too large')
      texts.set(path, await text(file.read()))
    }
  }
  const tree: SourceTree = new SourceTree({
    async list(directory) {
      if (names.get(directory)?.length)
        await tree.memoize(`load ${directory}`, () => withTree((each) => load(directory, each)))
      return names.get(directory)
    },
    read: (path) => texts.get(path),
    realPath: (directory) => followDirectoryLinks(directoryLinks, directory),
    submoduleSource(directory) {
      const submodule = submodules.find(({ path }) => `${directory}/`.startsWith(`${path}/`))
      return submodule && toSubmoduleSource(submodule, address, directory.slice(submodule.path.length + 1))
    },
    describe: (path) => `${formatRepositoryAddress(address)} ${ref ?? 'HEAD'} //${path}`,
  })
  const preload = (directories: readonly string[]) =>
    withTree(async (each) => {
      for (const directory of directories) await tree.memoize(`load ${directory}`, () => load(directory, each))
    })
  return {
    tree,
    lfsFile,
    preload,
    submodules: submodules.map((submodule) => toSubmoduleSource(submodule, address, '')),
  }
}

/** Reads the small files only if a `.gitattributes` uses Git LFS. Such rules are often left over from a template. */
async function findLfsFile({ files }: CommitTree): Promise<string | undefined> {
  let hasRule = false
  for (const [path, file] of files) {
    if (posix.basename(path) === '.gitattributes' && file.size <= MAX_MODULE_HCL_FILE_BYTES)
      hasRule ||= hasLfsRule(await text(file.read()))
  }
  if (!hasRule) return undefined
  for (const [path, file] of files) {
    if (file.size < MAX_LFS_POINTER_BYTES && parseLfsPointer(await text(file.read()))) return path
  }
  return undefined
}

function unreadable(reason: string): MirrorError<'MODULE_INVALID'> {
  return new MirrorError('MODULE_INVALID', `cannot read what the repository calls: ${reason}`, { reason })
}

/** The names of the configuration files of every directory. */
function indexDirectories({ files }: CommitTree): Map<string, string[]> {
  const names = new Map<string, string[]>([['', []]])
  for (const path of files.keys()) {
    for (let above = getSourceTreeParentPath(path); !names.has(above); above = getSourceTreeParentPath(above))
      names.set(above, [])
    if (getTerraformFileKind(posix.basename(path)) !== undefined)
      names.get(getSourceTreeParentPath(path))?.push(posix.basename(path))
  }
  return names
}

function toSubmoduleSource(
  { url, commit }: GitSubmodule,
  { host, path }: RepositoryAddress,
  directory: string,
): string {
  const absolute = /^\.\.?\//.test(url) ? new URL(url, `https://${host}/${path}/`).href : url
  return `git::${absolute.replace(/\/$/, '')}${directory && `//${directory}`}?ref=${commit}`
}

function unknownRef(repository: RepositoryAddress, ref: string): MirrorError<'VERSION_NOT_FOUND'> {
  const address = formatRepositoryAddress(repository)
  const message = `${address} has no tag, branch or commit ${JSON.stringify(ref)}`
  return new MirrorError('VERSION_NOT_FOUND', message, { address, version: ref })
}

/** A full replica may have evicted the copy since the last read, and then restores it from the bucket. */
function useCopy<T>(
  { gitStore, space, updates }: RepositoryParts,
  address: RepositoryAddress,
  work: () => Promise<T>,
): Promise<T> {
  return space.use(address, async () => {
    if (!(await gitStore.has(address))) await updates.restore(address)
    return await work()
  })
}
