import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { createReadStream, existsSync } from 'node:fs'
import { readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join, relative, resolve, sep } from 'node:path'
import { promisify } from 'node:util'
import { writeUserFileAtomically } from '../../base/files/replace-user-file.ts'
import {
  hasLfsRule,
  isGitLfsSmudgeEnabled,
  LIST_LFS_FILTERS_ARGS,
  MAX_LFS_POINTER_BYTES,
  parseLfsPointer,
} from '../../terraform/protocol/git-lfs.ts'
import { readGitOutput } from '../exec/git-configuration.ts'
import type { ExecSession } from '../exec/session.ts'
import type { ParsedInitCommand } from './init-command.ts'
import { listInstalledModules } from './installed-items.ts'
import { createProviderStagingDirectory, finalizeStagedProviders } from './installed-providers.ts'
import { findTerragruntModuleDownload } from './terragrunt-module.ts'

const FETCH_LIMIT_MS = 30 * 60_000

/** One version of a registry module, and the directories in which it is installed. */
interface Package {
  readonly source: string
  /** Undefined for `-from-module`. */
  readonly version: string | undefined
  readonly directories: readonly string[]
}

interface Pointer {
  readonly directory: string
  /** From the top of the package. */
  readonly path: string
  readonly digest: string
}

interface FetchOptions {
  /** What the client would get without `exec`. */
  readonly env: NodeJS.ProcessEnv
  readonly signal: AbortSignal
}

/**
 * The mirror's archive of a registry module has pointers where the user's git would check out Git LFS files. This makes
 * the client download the module from its origin, and takes only the files whose SHA-256 matches a pointer.
 * @returns the sources whose files were restored
 */
export async function restoreLfsFiles(
  init: ParsedInitCommand,
  {
    session,
    warn,
    ...fetching
  }: FetchOptions & { readonly session: ExecSession; readonly warn: (text: string) => void },
): Promise<string[]> {
  const restored: string[] = []
  for (const each of await listPackages(init, session)) {
    const pointers = await listPointers(each, init)
    if (pointers.length === 0) continue
    if (!isGitLfsSmudgeEnabled(readGitOutput(['config', ...LIST_LFS_FILTERS_ARGS], fetching.env), fetching.env))
      continue
    try {
      const download = await downloadPackage(each, init, fetching)
      for (const pointer of pointers) await replacePointer(pointer, download)
      restored.push(each.source)
    } catch {
      if (fetching.signal.aborted) break
      const problem = `the mirror has only pointers for the Git LFS files of ${each.source}, and its origin did not provide those files`
      warn(`${problem}. Run the command without exec to see why, or set GIT_LFS_SKIP_SMUDGE=1 if you do not need them`)
    } finally {
      await finalizeStagedProviders(init.dataDirectory)
    }
  }
  return restored
}

async function listPackages(
  { directory, dataDirectory, fromModule }: ParsedInitCommand,
  session: ExecSession,
): Promise<Package[]> {
  const unit = await findTerragruntModuleDownload(session, resolve(directory))
  const modules = (await listInstalledModules(dataDirectory)).flatMap(({ Key, Source, Version: version }) =>
    version ? [{ source: Source.replace(/\/\/.*/, ''), version, path: join(dataDirectory, 'modules', Key) }] : [],
  )
  const alike = Map.groupBy(modules, ({ source, version }) => `${source} ${version}`).values()
  return [
    ...Array.from(alike).flatMap(([first, ...others]) =>
      first ? [{ ...first, directories: [first, ...others].map(({ path }) => path) }] : [],
    ),
    ...(unit ? [{ ...unit, directories: [unit.directory] }] : []),
    ...(fromModule ? [{ source: fromModule, version: undefined, directories: [directory] }] : []),
  ]
}

async function listPointers(
  { version, directories }: Package,
  { dataDirectory }: ParsedInitCommand,
): Promise<Pointer[]> {
  const files: { directory: string; file: string }[] = []
  for (const directory of directories.filter((each) => existsSync(each))) {
    if (existsSync(join(directory, '.git'))) return []
    for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
      const file = join(entry.parentPath, entry.name)
      const isInOtherPackage = file.startsWith(dataDirectory + sep) && !directory.startsWith(dataDirectory + sep)
      if (entry.isFile() && !isInOtherPackage) files.push({ directory, file })
    }
  }
  // Clients leave out hidden files when they copy a package, for `-from-module` or for a second call.
  const attributes = files.filter(({ file }) => file.endsWith(`${sep}.gitattributes`))
  const rules = await Promise.all(attributes.map(({ file }) => readFile(file, 'latin1')))
  if (version && !rules.some(hasLfsRule)) return []
  const pointers: Pointer[] = []
  for (const { directory, file } of files) {
    const text = (await stat(file)).size < MAX_LFS_POINTER_BYTES ? await readFile(file, 'latin1') : ''
    const digest = parseLfsPointer(text)?.sha256
    if (digest !== undefined) pointers.push({ directory, path: relative(directory, file), digest })
  }
  return pointers
}

/** Returns the directory that has the package if the download worked. */
async function downloadPackage(
  { source, version }: Package,
  { argv: [program = ''], dataDirectory }: ParsedInitCommand,
  { env, signal }: FetchOptions,
): Promise<string> {
  const root = await createProviderStagingDirectory(dataDirectory)
  // The client fails at the missing subdirectory, before it downloads the modules that this one calls.
  const call = { source: `${source}//terramirror-none`, version }
  await writeFile(join(root, 'main.tf.json'), JSON.stringify({ module: { lfs: call } }))
  const variables = { ...env, TF_DATA_DIR: join(root, '.terraform'), TF_CLI_ARGS: '', TF_CLI_ARGS_get: '' }
  const options = { env: variables, signal, timeout: FETCH_LIMIT_MS, killSignal: 'SIGKILL' as const }
  await promisify(execFile)(program, [`-chdir=${root}`, 'get'], options).catch(() => undefined)
  return join(root, '.terraform', 'modules', 'lfs')
}

async function replacePointer({ directory, path, digest }: Pointer, download: string): Promise<void> {
  async function* verified(): AsyncGenerator<Buffer> {
    const hash = createHash('sha256')
    for await (const chunk of createReadStream(join(download, path))) {
      hash.update(chunk)
      yield chunk
    }
    if (hash.digest('hex') !== digest) throw new Error(`${path} does not match its pointer`)
  }
  const file = join(directory, path)
  await writeUserFileAtomically(file, verified(), { mode: (await stat(file)).mode })
}
