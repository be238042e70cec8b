import { createReadStream } from 'node:fs'
import { mkdir, readdir, readFile, stat } from 'node:fs/promises'
import { dirname, join, relative, sep } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { writeUserFileAtomically } from '../base/files/replace-user-file.ts'
import { packTar, readTarEntries, type TarInputFile } from '../base/files/tar.ts'
import { parseJsonObject } from '../base/json.ts'
import { CommandError } from '../command-line/command-error.ts'
import { parseMirrorDirectoryPath, parseUnpackedProviderPath } from '../terraform/protocol/mirror-directory.ts'
import { formatPlatform } from '../terraform/protocol/platform.ts'
import { formatProviderAddress } from '../terraform/protocol/provider-address.ts'

const LOCK_FILE = '.terraform.lock.hcl'
/** `index.json` or `VERSION.json` of a provider. */
const METADATA_FILE = /^(?:[a-z0-9_][a-z0-9._:-]*\/){3}[0-9a-zA-Z][0-9a-zA-Z.+-]*\.json$/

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

/** @throws CommandError if the directory has no providers */
export async function scanProviderMirrorDirectory(path: string): Promise<ProviderMirrorDirectory> {
  const archives: string[] = []
  const [found, packed] = [new Set<string>(), new Set<string>()]
  for (const entry of await readdir(path, { recursive: true, withFileTypes: true })) {
    const name = relative(path, join(entry.parentPath, entry.name)).replaceAll(sep, '/')
    const exact = parseMirrorDirectoryPath(name)
    // Clients also install from links, and ignore the case of names.
    const unpacked = entry.isFile() ? undefined : parseUnpackedProviderPath(name)
    const id = exact ?? unpacked ?? parseMirrorDirectoryPath(name.toLowerCase())
    if (id === undefined) continue
    const line = `${formatProviderAddress(id.address)} ${id.version} ${formatPlatform(id.platform)}`
    found.add(line)
    if (exact === undefined || !entry.isFile()) continue
    archives.push(name)
    packed.add(line)
  }
  if (found.size === 0) {
    const expected = 'HOST/NAMESPACE/TYPE/terraform-provider-TYPE_VERSION_OS_ARCH.zip'
    throw new CommandError(
      `${path} is not a directory that "terraform providers mirror" wrote: it has no ${expected}; to import an export, name its file`,
    )
  }
  const sizes = await Promise.all(archives.map(async (name) => (await stat(join(path, name))).size))
  const skipped = [...found].filter((line) => !packed.has(line)).sort()
  return { path, archives: archives.sort(), skipped, bytes: sizes.reduce((sum, size) => sum + size, 0) }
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
 * the new archives.
 * @throws CommandError for a file that does not belong there, or any error from `bytes`
 */
export async function unpackProviderMirrorDirectory(path: string, bytes: AsyncIterable<Uint8Array>): Promise<void> {
  const damaged = (cause: unknown) => new CommandError('the mirror sent a damaged tar', { cause })
  for await (const { name, content } of readTarEntries(bytes, damaged)) {
    const target = join(path, name)
    const isMetadata = METADATA_FILE.test(name)
    if (!isMetadata && parseMirrorDirectoryPath(name) === undefined) {
      throw new CommandError(
        `the mirror sent ${JSON.stringify(name.slice(0, 200))}, which does not belong in this directory`,
      )
    }
    await mkdir(dirname(target), { recursive: true })
    await writeUserFileAtomically(target, isMetadata ? await mergeMetadata(target, content) : content)
  }
}

async function mergeMetadata(target: string, content: AsyncIterable<Uint8Array>): Promise<string> {
  const added = parseJsonObject(await buffer(content)) ?? {}
  const before = parseJsonObject(await readFile(target, 'utf8').catch(() => '{}')) ?? {}
  // Both kinds of file have one key, `versions` or `archives`, whose value is an object.
  const merged = Object.entries(added).map(([key, value]) => [key, { ...Object(before[key]), ...Object(value) }])
  return `${JSON.stringify({ ...before, ...Object.fromEntries(merged) }, null, 2)}\n`
}
