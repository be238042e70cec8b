import { createReadStream } from 'node:fs'
import { lstat, mkdtemp, open, readdir, readlink, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, posix } from 'node:path'
import { isTfOrTofuFile } from '../../terraform/hcl/module-check.ts'
import { assertModuleDepth, type FileOrLinkEntry } from '../../terraform/module-archive/entry-tree.ts'
import { unpackModuleArchive } from '../../terraform/module-archive/unpack.ts'
import { findModuleWrapperDirectory, isStateOrToolFile } from '../../terraform/protocol/release-files.ts'
import { type FileToPublish, wrapFileReadError } from './release.ts'

/** A file, a link, or something that cannot be published, such as a socket or an unreadable directory. */
export type LocalModuleFileEntry =
  FileOrLinkEntry<FileToPublish['read']> | { readonly kind: 'other'; readonly path: string; readonly reason: string }

/** Everything in the directory or archive that the user named. */
export interface ModuleDirectoryOrArchive {
  /** Undefined for an archive. */
  readonly directory: string | undefined
  /** The path of a directory that was not read ends in a slash. */
  readonly entries: readonly LocalModuleFileEntry[]
  readonly warnings: readonly string[]
}

/** These only protect this machine. The mirror has its own limits. */
export const PUBLISH_COMMAND_UNPACK_LIMITS = { files: 1_000_000, unpackedBytes: 20e9, downloadBytes: 20e9 }

/**
 * The files of an archive can be read until `resources` is disposed of.
 * @throws CommandError, MirrorError `MODULE_INVALID`
 */
export async function openModuleDirectoryOrArchive(
  path: string,
  resources: AsyncDisposableStack,
): Promise<ModuleDirectoryOrArchive> {
  if (!(await wrapFileReadError(path, stat(path))).isDirectory()) return await openArchive(path, resources)
  return { directory: path, entries: await wrapFileReadError(path, listDirectory(path, '')), warnings: [] }
}

/** Does not follow links. */
async function listDirectory(root: string, directory: string): Promise<LocalModuleFileEntry[]> {
  const entries: LocalModuleFileEntry[][] = []
  for (const name of (await readdir(join(root, directory))).sort()) {
    const path = directory + name
    // An error matters only if the entry is to be published.
    const unreadable = ({ code }: NodeJS.ErrnoException): LocalModuleFileEntry[] => [
      { kind: 'other', path: code === 'EACCES' ? `${path}/` : path, reason: `cannot be read (${code})` },
    ]
    entries.push(await listEntry(root, path).catch(unreadable))
  }
  return entries.flat()
}

async function listEntry(root: string, path: string): Promise<LocalModuleFileEntry[]> {
  const file = join(root, path)
  const stats = await lstat(file)
  if (stats.isSymbolicLink()) return [{ kind: 'link', path, target: await readlink(file), from: 'folder' }]
  if (stats.isFile()) {
    const executable = (stats.mode & 0o111) !== 0
    return [{ kind: 'file', path, size: stats.size, executable, content: () => createReadStream(file) }]
  }
  if (!stats.isDirectory()) return [{ kind: 'other', path, reason: 'is not a regular file' }]
  if (isStateOrToolFile(posix.basename(path))) return [{ kind: 'other', path: `${path}/`, reason: 'is a directory' }]
  return await listDirectory(root, `${path}/`)
}

async function openArchive(path: string, resources: AsyncDisposableStack): Promise<ModuleDirectoryOrArchive> {
  const temporary = await mkdtemp(join(tmpdir(), 'terramirror-publish-'))
  const spoolPath = join(temporary, 'spool')
  try {
    const { entries, lacksEndMarker, notes } = await unpackModuleArchive({
      path,
      spoolPath,
      declaredFormat: undefined,
      limits: PUBLISH_COMMAND_UNPACK_LIMITS,
    })
    // Selecting the files takes memory for each directory.
    for (const entry of entries) assertModuleDepth(posix.normalize(posix.dirname(entry.path)).split('/'))
    const spool = resources.use(await open(spoolPath))
    async function* read(start: number, end: number): AsyncGenerator<Uint8Array> {
      for (let position = start; position < end; position += 65_536) {
        const { buffer, bytesRead } = await spool.read(Buffer.alloc(Math.min(65_536, end - position)), { position })
        yield buffer.subarray(0, bytesRead)
      }
    }
    const module = withoutWrapper(
      entries.map((entry) =>
        entry.kind === 'file'
          ? { ...entry, content: () => read(entry.content.offset, entry.content.offset + entry.size) }
          : entry,
      ),
    )
    const cutOff = `${path} has no end marker, so it may be cut off. Check that it has all files of the module.`
    const warnings = [...(lacksEndMarker ? [cutOff] : []), ...notes.map((note) => `${path}: ${note}.`)]
    return { ...module, warnings: [...warnings, ...module.warnings] }
  } finally {
    // The open file stays readable, and nothing is left behind if the command is killed.
    await rm(temporary, { recursive: true, force: true })
  }
}

/** Archives usually have one directory around the module. More are removed only if that uncovers a root module. */
function withoutWrapper(unpacked: readonly FileOrLinkEntry<FileToPublish['read']>[]): ModuleDirectoryOrArchive {
  const normalize = (path: string): string => posix.normalize(`./${path}`)
  const paths = unpacked.map(({ path }) => normalize(path)).filter((path) => !path.split('/').some(isStateOrToolFile))
  const enclosing = findModuleWrapperDirectory(paths)
  const hasRoot = paths.some((path) => isTfOrTofuFile(path) && !path.includes('/', enclosing.length))
  const wrapper = hasRoot ? enclosing : enclosing.slice(0, enclosing.indexOf('/') + 1)
  const unwrap = (path: string): string =>
    normalize(path).slice(normalize(path).startsWith(wrapper) ? wrapper.length : 0)
  const entries = unpacked.map((entry) => ({
    ...entry,
    path: unwrap(entry.path),
    ...(entry.kind === 'link' && entry.from === 'root' && { target: unwrap(entry.target) }),
  }))
  const warning = `The archive's top directory ${wrapper} is removed from all paths. To keep it, publish a directory.`
  return { directory: undefined, entries, warnings: wrapper === '' ? [] : [warning] }
}
