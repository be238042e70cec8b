import { createReadStream, existsSync } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { readTextFile } from '../../base/files/text-file.ts'
import { CommandError } from '../../command-line/command-error.ts'
import {
  listFilesInChecksums,
  type ParsedReleaseFileName,
  PROVIDER_ZIP_NAME_TEMPLATE,
  parseReleaseFileName,
} from '../../terraform/protocol/release-files.ts'
import { findReleasePlatformProblems } from '../../terraform/protocol/release-platforms.ts'
import {
  type FileToPublish,
  type PathExcludedFromPublish,
  type ReleaseToPublish,
  wrapFileReadError,
} from './release.ts'

/** The manifest's name at the top of a repository. GoReleaser does not copy it to `dist/`. */
const MANIFEST = 'terraform-registry-manifest.json'

/**
 * The release files among `paths`, and directly in the directories among them.
 * @throws CommandError
 */
export async function prepareProviderUpload(paths: readonly string[]): Promise<ReleaseToPublish> {
  const found = await findFiles(paths)
  const sources = new Map<string, string>()
  const errors: string[] = []
  for (const path of found.files) {
    const name = basename(path)
    if (sources.has(name)) errors.push(`${path} has the same name as ${sources.get(name)}. Pass only one of them.`)
    else if (parseReleaseFileName(name) !== undefined) sources.set(name, path)
    else if (/\.zip$/i.test(name))
      errors.push(`${path} is not named ${PROVIDER_ZIP_NAME_TEMPLATE}. Rename it, or move it away.`)
  }
  const find = (role: ParsedReleaseFileName['role']) =>
    [...sources].find(([name]) => parseReleaseFileName(name)?.role === role)
  const [, sumsPath] = find('sums') ?? []
  const sums = sumsPath === undefined ? '' : await wrapFileReadError(sumsPath, readTextFile(sumsPath))
  const others = [...found.files, ...found.deeper].filter((path) => sources.get(basename(path)) !== path)
  const onlyListed = listFilesInChecksums(sums).filter(
    // The mirror reports a package that is listed but missing.
    (name) => parseReleaseFileName(name) === undefined && !others.some((path) => basename(path) === name),
  )
  errors.push(...findReleasePlatformProblems([...sources.keys()], [...others, ...onlyListed]))
  const [packageName, packagePath] = find('package') ?? []
  if (packageName === undefined || packagePath === undefined) {
    throw new CommandError(
      [`no file in ${paths.join(', ')} is named ${PROVIDER_ZIP_NAME_TEMPLATE}`, ...errors].join('\n'),
    )
  }
  const manifest = [...found.files, join(packagePath, '../..', MANIFEST)].find(
    (path) => basename(path) === MANIFEST && existsSync(path),
  )
  if (manifest !== undefined && find('manifest') === undefined) {
    sources.set(packageName.replace(/[^_]+_[^_]+$/, 'manifest.json'), manifest)
  }
  return {
    files: await openFiles(sources),
    leftOut: [...found.directories, ...found.files]
      .filter((path) => ![...sources.values()].includes(path))
      .map((path): PathExcludedFromPublish => ({ path, reason: 'not part of a release', isRoutine: true })),
    errors,
    warnings: [],
  }
}

/** `deeper` has the entries of `directories`, whose paths end in a slash. */
async function findFiles(paths: readonly string[]) {
  const isDirectory = async (path: string) => (await wrapFileReadError(path, stat(path))).isDirectory()
  const list = async (path: string) => (await wrapFileReadError(path, readdir(path))).map((name) => join(path, name))
  const entries = new Set<string>()
  for (const path of paths)
    for (const entry of (await isDirectory(path)) ? await list(path) : [path]) entries.add(entry)
  const found = { files: [] as string[], directories: [] as string[], deeper: [] as string[] }
  for (const path of entries) {
    if (await isDirectory(path)) {
      found.directories.push(`${path}/`)
      found.deeper.push(...(await list(path).catch(() => [])))
    } else found.files.push(path)
  }
  return found
}

async function openFiles(sources: ReadonlyMap<string, string>): Promise<Map<string, FileToPublish>> {
  const files = new Map<string, FileToPublish>()
  for (const [name, path] of sources) {
    const { size } = await wrapFileReadError(path, stat(path))
    files.set(name, { size, executable: false, read: () => createReadStream(path) })
  }
  return files
}
