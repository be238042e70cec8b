import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { queryGit } from '../exec/git-configuration.ts'
import type { InitCommand } from './init-command.ts'
import { type InstalledModule, listInstalledModules } from './installed-items.ts'
import { createStaging, settleStaging } from './installed-providers.ts'

const MAX_POINTER_BYTES = 1024
const FETCH_LIMIT_MS = 30 * 60_000

/**
 * The mirror's archive of a registry module has pointers where the user's git would check out Git LFS files. This has the
 * client install the same versions from their origin, and puts them in place. `env` is what it would get without `exec`.
 * @returns the sources that bypassed the mirror
 * @throws Error that tells the user which modules still have pointers
 */
export async function restoreLfsFiles(
  init: InitCommand,
  { env, signal }: { env: NodeJS.ProcessEnv; signal: AbortSignal },
): Promise<string[]> {
  const modules = await listModulesWithPointers(init.dataDirectory)
  if (modules.length === 0 || !checksOutLfsFiles(env)) return []
  const sources = [...new Set(modules.map(({ Source }) => Source))]
  try {
    await reinstall(modules, init, { env, signal })
    return sources
  } catch (error) {
    const problem = `the mirror has only pointers for the Git LFS files of ${sources.join(', ')}, and the files cannot be fetched directly`
    const fix = 'Run the command without exec to see why, or set GIT_LFS_SKIP_SMUDGE=1 if you do not need them'
    throw new Error(`${problem}. ${fix}`, { cause: error })
  } finally {
    await settleStaging(init.dataDirectory)
  }
}

async function listModulesWithPointers(dataDirectory: string): Promise<InstalledModule[]> {
  const modules = (await listInstalledModules(dataDirectory)).filter(({ Version }) => Version)
  const nameOf = ({ Source, Version }: InstalledModule): string => `${Source.replace(/\/\/.*/, '')} ${Version}`
  const affected = new Set<string>()
  for (const module of modules) {
    if (await hasPointers(join(dataDirectory, 'modules', module.Key)).catch(() => false)) affected.add(nameOf(module))
  }
  // Terraform installs a package once, and copies it for further calls without its hidden files.
  return modules.filter((module) => affected.has(nameOf(module)))
}

async function hasPointers(directory: string): Promise<boolean> {
  if (existsSync(join(directory, '.git'))) return false
  const files = (await readdir(directory, { recursive: true, withFileTypes: true })).filter((entry) => entry.isFile())
  const read = ({ parentPath, name }: (typeof files)[number]) => readFile(join(parentPath, name), 'latin1')
  const attributes = await Promise.all(files.filter(({ name }) => name === '.gitattributes').map(read))
  if (!attributes.some((text) => /^[^#\n]*\sfilter=lfs\b/m.test(text))) return false
  for (const file of files) {
    if ((await stat(join(file.parentPath, file.name))).size >= MAX_POINTER_BYTES) continue
    if ((await read(file)).startsWith('version https://git-lfs.github.com/spec/')) return true
  }
  return false
}

function checksOutLfsFiles(env: NodeJS.ProcessEnv): boolean {
  if (/^(?:1|true|on|yes)$/i.test(env.GIT_LFS_SKIP_SMUDGE ?? '')) return false
  const filters = queryGit(['config', '--get-regexp', '^filter\\.lfs\\.(process|smudge)$'], env)
  return filters !== '' && !filters.includes('--skip')
}

async function reinstall(
  modules: readonly InstalledModule[],
  { words: [program = ''], dataDirectory }: InitCommand,
  { env, signal }: { env: NodeJS.ProcessEnv; signal: AbortSignal },
): Promise<void> {
  const root = await createStaging(dataDirectory)
  const calls = modules.map(({ Source: source, Version: version }, index) => [`m${index}`, { source, version }])
  await writeFile(join(root, 'main.tf.json'), JSON.stringify({ module: Object.fromEntries(calls) }))
  const data = join(root, '.terraform')
  const variables = { ...env, TF_DATA_DIR: data, TF_CLI_ARGS: '', TF_CLI_ARGS_get: '' }
  // The calls lack their arguments, so the client may fail although it has installed them.
  await promisify(execFile)(program, [`-chdir=${root}`, 'get'], {
    env: variables,
    signal,
    timeout: FETCH_LIMIT_MS,
  }).catch(() => undefined)
  const installed = await listInstalledModules(data)
  for (const [index, { Key: key }] of modules.entries()) {
    const [fresh, target] = [join(data, 'modules', `m${index}`), join(dataDirectory, 'modules', key)]
    if (!installed.some(({ Key }) => Key === `m${index}`) || (await hasPointers(fresh)))
      throw new Error(`${key} failed`)
    await rename(target, join(root, `replaced-${index}`))
    await rename(fresh, target)
  }
}
