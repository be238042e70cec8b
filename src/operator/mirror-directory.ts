import { createReadStream, type Dirent, existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises'
import { dirname, join, relative, sep } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { writeUserFileAtomically } from '../base/files/replace-user-file.ts'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { packTar, readTarEntries, type TarInputFile } from '../base/files/tar.ts'
import { readTextFile } from '../base/files/text-file.ts'
import { parseJsonObject } from '../base/json.ts'
import { CommandError } from '../command-line/command-error.ts'
import { printNotice } from '../command-line/terminal/output.ts'
import { parseMirrorDirectoryPath } from '../terraform/protocol/mirror-directory.ts'
import {
  isMirrorDirectoryMetadataPath,
  MirrorDirectoryContents,
} from '../terraform/protocol/mirror-directory-contents.ts'

/** The deepest package is an unpacked one: `HOST/NAMESPACE/TYPE/VERSION/OS_ARCH`. */
const MAX_DEPTH = 5
const NOT_A_DIRECTORY = ['ENOENT', 'ENOTDIR', 'ELOOP', 'ENAMETOOLONG']
const LOCK_FILE = '.terraform.lock.hcl'
/** Exists while an export writes to the directory. Clients ignore files at the top level. */
const UNFINISHED_FILE = '.terramirror-unfinished'

/** A directory that `terraform providers mirror` wrote, or `terramirror export --layout mirror`. */
export interface ProviderMirrorDirectory {
  readonly path: string
  /** The relative paths of the provider archives, with slashes. */
  readonly archives: readonly string[]
  /** The total size of the archives. */
  readonly bytes: number
  /** The packages that clients find here but that are not in `archives`, as lines for `warm --from-file`. */
  readonly skipped: readonly string[]
}

/** @throws CommandError if the directory has no providers, or an export to it has not finished */
export async function scanProviderMirrorDirectory(path: string): Promise<ProviderMirrorDirectory> {
  const marker = join(path, UNFINISHED_FILE)
  if (existsSync(marker)) {
    throw new CommandError(
      `${path} is incomplete, because an export to it has not finished; run that export again, or delete ${marker} to import what is there`,
    )
  }
  const { archives, contents } = await readContents(path, await readdir(path, { recursive: true, withFileTypes: true }))
  const skipped = contents.listSkipped()
  if (archives.length + skipped.length === 0) {
    const expected = 'HOST/NAMESPACE/TYPE/terraform-provider-TYPE_VERSION_OS_ARCH.zip'
    throw new CommandError(
      `${path} is not a directory that "terraform providers mirror" wrote: it has no ${expected}; to import an export, name its file`,
    )
  }
  const unreadable = contents.describeUnreadable()
  if (unreadable !== undefined) printNotice(`${path}: ${unreadable}`)
  const sizes = await Promise.all(archives.map(async (name) => (await stat(join(path, name))).size))
  return { path, archives: archives.sort(), skipped, bytes: sizes.reduce((sum, size) => sum + size, 0) }
}

/** The versions that clients find in a directory, whoever wrote them, as `ADDRESS VERSION`. It need not exist. */
export async function listProviderVersionsInDirectory(path: string): Promise<string[]> {
  const { contents } = await readContents(path, await listReadableEntries(path, MAX_DEPTH))
  return contents.listVersions()
}

/** A volume or a web server's root can have directories of other users, such as `lost+found`. */
async function listReadableEntries(path: string, depth: number): Promise<Dirent[]> {
  const entries = await readdir(path, { withFileTypes: true }).catch((error: unknown) => {
    const code = getErrnoCode(error)
    if (code === 'EACCES' || code === 'EPERM')
      printNotice(`cannot read ${path} (${code}), so its providers are unknown`)
    else if (!NOT_A_DIRECTORY.includes(code ?? '')) throw error
    return []
  })
  if (depth === 1) return entries
  const below: Dirent[][] = []
  for (const entry of entries) {
    // An export writes through a link, and a web server follows it.
    const mayHavePackages = entry.isDirectory() || entry.isSymbolicLink()
    if (mayHavePackages) below.push(await listReadableEntries(join(path, entry.name), depth - 1))
  }
  return [...entries, ...below.flat()]
}

async function readContents(path: string, entries: readonly Dirent[]) {
  const archives: string[] = []
  const contents = new MirrorDirectoryContents()
  for (const entry of entries) {
    const file = join(entry.parentPath, entry.name)
    const name = relative(path, file).replaceAll(sep, '/')
    if (contents.addEntry(name, { isFile: entry.isFile() })) archives.push(name)
    // Reading a pipe could take forever.
    const mayBeText = entry.isFile() || entry.isSymbolicLink()
    if (mayBeText && isMirrorDirectoryMetadataPath(name))
      contents.addMetadata(name, await readTextFile(file).catch(() => ''))
  }
  return { archives, contents }
}

/**
 * Creates a tar of the archives. The given lock files and the directory's own come first, because they may be needed to
 * verify the archives.
 */
export function packProviderMirrorDirectory(
  directory: ProviderMirrorDirectory,
  lockFiles: readonly string[],
): Readable {
  return Readable.from(packTar(listFiles(directory, lockFiles)), { objectMode: false })
}

async function* listFiles(
  { path, archives }: ProviderMirrorDirectory,
  lockFiles: readonly string[],
): AsyncGenerator<TarInputFile> {
  const own = await readFile(join(path, LOCK_FILE), 'utf8').catch(() => undefined)
  for (const [index, text] of [...lockFiles, ...(own === undefined ? [] : [own])].entries()) {
    const bytes = Buffer.from(text)
    yield { name: `${index}/${LOCK_FILE}`, size: bytes.length, mode: 0o644, content: [bytes] }
  }
  for (const name of archives) {
    const file = join(path, name)
    yield { name, size: (await stat(file)).size, mode: 0o644, content: createReadStream(file) }
  }
}

/**
 * Unpacks a tar into `path`, keeping existing files. A provider's metadata is merged, so that it lists both the old and
 * the new archives. From the first file to the last, the directory is marked as unfinished.
 * @throws CommandError for a file that does not belong there, or any error from `bytes`
 */
export async function unpackProviderMirrorDirectory(path: string, bytes: AsyncIterable<Uint8Array>): Promise<void> {
  const damaged = (cause: unknown) => new CommandError('the mirror sent a damaged tar', { cause })
  const marker = join(path, UNFINISHED_FILE)
  for await (const { name, content } of readTarEntries(bytes, damaged)) {
    const target = join(path, name)
    const isMetadata = isMirrorDirectoryMetadataPath(name)
    if (!isMetadata && parseMirrorDirectoryPath(name) === undefined) {
      throw new CommandError(
        `the mirror sent ${JSON.stringify(name.slice(0, 200))}, which does not belong in this directory`,
      )
    }
    await mkdir(dirname(target), { recursive: true })
    if (!existsSync(marker)) await writeUserFileAtomically(marker, 'An export to this directory has not finished.\n')
    await writeUserFileAtomically(target, isMetadata ? await mergeMetadata(target, content) : content)
  }
  await rm(marker, { force: true })
}

async function mergeMetadata(target: string, content: AsyncIterable<Uint8Array>): Promise<string> {
  const added = parseJsonObject(await buffer(content)) ?? {}
  const before = parseJsonObject(await readFile(target, 'utf8').catch(() => '{}')) ?? {}
  // Both kinds of file have one key, `versions` or `archives`, whose value is an object.
  const merged = Object.entries(added).map(([key, value]) => [key, { ...Object(before[key]), ...Object(value) }])
  return `${JSON.stringify({ ...before, ...Object.fromEntries(merged) }, null, 2)}\n`
}
