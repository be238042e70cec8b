import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { lstat, readdir, readlink } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { fallbackIfFileMissing } from '../../base/files/storage-error.ts'
import type { FileOrLinkEntry } from '../../terraform/module-archive/entry-tree.ts'
import { invalidModuleError } from '../../terraform/module-archive/invalid-module.ts'
import { resolveModuleTreeLinks } from '../../terraform/module-archive/tree-links.ts'
import { stripTopFromDirectoryLinks } from '../../terraform/protocol/directory-links.ts'
import { computeStreamSha256 } from '../../terraform/protocol/package-hash.ts'
import { findModuleWrapperDirectory, isStateFile, isStateOrToolFile } from '../../terraform/protocol/release-files.ts'
import { unpackModulePackedByOtherMirror } from '../upstream/module-source/packed-module.ts'
import type { ModuleFileTree, ModuleFileTreeEntry, ModuleSizeLimits } from '../upstream/module-upstream.ts'
import type { TempWorkspaceFactory } from '../upstream/workspace.ts'

export interface InHouseModuleUnpackingParts {
  readonly workspaces: TempWorkspaceFactory
  readonly limits: ModuleSizeLimits
}

/** A module as it is served. */
export interface CleanedInHouseModuleTree extends ModuleFileTree {
  /** Sentences that say how it differs from its source. */
  readonly changes: readonly string[]
  /** The paths in `files` that were links to a state file, and so have its content. */
  readonly linksToState: ReadonlySet<string>
}

/** The files and links below a directory. `content` is an absolute path. */
export interface InHouseModuleDirectoryContents {
  readonly entries: readonly FileOrLinkEntry<string>[]
  /** When something in it last changed. Milliseconds since 1970. */
  readonly changedAt: number
}

/**
 * Lists a module's directory without following links.
 * @throws MirrorError `MODULE_INVALID`; system errors
 */
export async function scanInHouseModuleDirectory(
  root: string,
  limits: ModuleSizeLimits,
): Promise<InHouseModuleDirectoryContents> {
  const entries: FileOrLinkEntry<string>[] = []
  const directories = ['']
  let changedAt = 0
  for (const directory of directories) {
    for (const name of await readdir(join(root, directory))) {
      const path = posix.join(directory, name)
      const content = join(root, path)
      const stats = isStateOrToolFile(name) ? undefined : await fallbackIfFileMissing(lstat(content), undefined)
      if (stats === undefined) continue
      // Unlike the modification time, this is not preserved by cp -p, rsync or tar.
      changedAt = Math.max(changedAt, stats.ctimeMs)
      if (stats.isDirectory()) directories.push(path)
      if (stats.isSymbolicLink()) entries.push({ kind: 'link', path, target: await readlink(content), from: 'folder' })
      if (stats.isFile()) {
        entries.push({ kind: 'file', path, size: stats.size, executable: (stats.mode & 0o100) !== 0, content })
      }
      if (entries.length + directories.length > 2 * limits.files) throw invalidModuleError('it has too many files')
    }
  }
  return { entries, changedAt }
}

/**
 * Opens a listed directory as a module.
 * @throws MirrorError `MODULE_INVALID`; system errors
 */
export function openInHouseModuleDirectory(
  { entries }: InHouseModuleDirectoryContents,
  limits: ModuleSizeLimits,
): Promise<ModuleFileTree> {
  const { files, notes, directoryLinks } = resolveModuleTreeLinks(entries, { limits, stripTopDirectory: false })
  const readable = [...files].map(([path, file]): [string, ModuleFileTreeEntry] => [
    path,
    { ...file, read: () => createReadStream(file.content) },
  ])
  return toModule({ files: new Map(readable), notes, directoryLinks, [Symbol.asyncDispose]: async () => undefined })
}

export const UPLOAD_CUT_OFF =
  'the tar has no end marker, so it may be cut off. Send it again. If it is whole, send it with a Content-Length'

/**
 * Opens a zip or a tar as a module. With `mayBeCutOff`, a plain tar needs its end marker. The caller disposes of the
 * tree.
 * @throws MirrorError `MODULE_INVALID`, `STORAGE_*`; what `read` throws
 */
export async function openInHouseModuleArchive(
  read: () => AsyncIterable<Uint8Array>,
  parts: InHouseModuleUnpackingParts,
  signal: AbortSignal,
  { mayBeCutOff = false } = {},
): Promise<CleanedInHouseModuleTree> {
  const bytes = { [Symbol.asyncIterator]: () => read()[Symbol.asyncIterator]() }
  const cutOffError = mayBeCutOff ? () => invalidModuleError(UPLOAD_CUT_OFF) : undefined
  await using opened = new AsyncDisposableStack()
  const tree = opened.use(
    await unpackModulePackedByOtherMirror(
      { bytes, revision: { kind: 'archive', digest: '' }, cutOffError },
      { ...parts, isFromMirror: false },
      signal,
    ),
  )
  const module = await toModule(tree)
  opened.move()
  return module
}

/** True if Terraform or OpenTofu would read a file of this name. */
export function hasTerraformExtension(path: string): boolean {
  return /\.(?:tf|tofu)(?:\.json)?$/.test(path)
}

/** Removes working files and enclosing directories. The revision is a digest of the files, however they were packed. */
async function toModule(tree: Omit<ModuleFileTree, 'revision'>): Promise<CleanedInHouseModuleTree> {
  const kept = [...tree.files].filter(([path]) => !path.split('/').some(isStateOrToolFile))
  if (!kept.some(([path]) => hasTerraformExtension(path))) throw invalidModuleError('it has no .tf or .tofu file')
  const top = findModuleWrapperDirectory(kept.map(([path]) => path))
  const files = kept.map(([path, file]) => [path.slice(top.length), file] as const)
  const working = new Set([...tree.files.keys()].flatMap((path) => path.split('/').find(isStateOrToolFile) ?? []))
  const changes = [
    ...(working.size === 0 ? [] : [`State and working files were left out: ${[...working].slice(0, 20).join(', ')}.`]),
    ...(top === '' ? [] : [`The top directory ${top} was removed from all paths. To keep it, add a file beside it.`]),
  ]
  const states = new Set([...tree.files].flatMap(([path, file]) => (isStateFile(posix.basename(path)) ? file : [])))
  const hash = createHash('sha256')
  for (const [path, file] of files)
    hash.update(`${await computeStreamSha256(file.read())} ${file.executable} ${path}\0`)
  return {
    revision: { kind: 'archive', digest: hash.digest('hex') },
    files: new Map(files),
    notes: tree.notes,
    directoryLinks: tree.directoryLinks && stripTopFromDirectoryLinks(tree.directoryLinks, top),
    changes,
    linksToState: new Set(files.flatMap(([path, file]) => (states.has(file) ? path : []))),
    [Symbol.asyncDispose]: () => tree[Symbol.asyncDispose](),
  }
}
