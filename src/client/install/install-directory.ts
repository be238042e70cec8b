import { constants, existsSync, readlinkSync, realpathSync, statSync } from 'node:fs'
import { access, mkdir } from 'node:fs/promises'
import { basename, delimiter, dirname, join, resolve } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { getErrnoCodeOrUnknown } from '../../base/files/storage-error.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { findOnPath } from '../exec/child-process.ts'

const COMMAND = 'terramirror'

/**
 * The directory for programs: `given`, or else the one that has this command. It is created if it is missing.
 * @throws CommandError if there is none that is writable
 */
export async function ensureInstallDirectory(given: string | undefined, env: NodeJS.ProcessEnv): Promise<string> {
  if (given === '') throw cliUsageError('--dir is empty; name a directory, or omit the option')
  const found = given ?? findCommandDirectory(env)
  if (!found) throw new CommandError(`${COMMAND} is not on the PATH, so name a directory with --dir`)
  const directory = resolve(found)
  if (given === undefined && directory.endsWith(join('node_modules', '.bin')))
    throw new CommandError(`${directory} is on the PATH only while npm runs a command, so name a directory with --dir`)
  try {
    await mkdir(directory, { recursive: true })
    await access(directory, constants.W_OK)
    return directory
  } catch (cause) {
    const remedy = 'choose a writable directory with --dir, such as --dir ~/.local/bin'
    throw new CommandError(`cannot write to ${directory} (${getErrnoCodeOrUnknown(cause)}); ${remedy}`, { cause })
  }
}

/**
 * tfenv, tfswitch and Homebrew select the version with a symbolic link.
 * @throws CommandError if `path` is a symbolic link or a directory
 */
export function assertInstallTargetReplaceable(path: string): void {
  if (tryOrUndefined(() => statSync(path).isDirectory()))
    throw new CommandError(`${path} is a directory, so the program cannot have that name; choose another --dir`)
  const target = tryOrUndefined(() => readlinkSync(path))
  if (target === undefined) return
  const remedy = 'delete the link, or choose another directory with --dir'
  throw new CommandError(`${path} is a link to ${target}, so another tool may manage it; ${remedy}`)
}

/** Why a shell would not start the program at `path` by its name; undefined if it would. */
export function findSearchPathProblem(path: string, env: NodeJS.ProcessEnv): string | undefined {
  const isSame = (a: string, b: string): boolean =>
    tryOrUndefined(() => realpathSync.native(a) === realpathSync.native(b)) === true
  const first = findOnPath(basename(path), env.PATH ?? '')
  if (first !== undefined && isSame(first, path)) return undefined
  const directory = dirname(path)
  return listPath(env).some((each) => isSame(each, directory))
    ? `${first} comes first on the PATH, so it runs instead of ${path}`
    : `${directory} is not on the PATH${first === undefined ? '' : `, so ${first} runs instead`}`
}

/** Node.js does not resolve a symbolic link in `argv`. A launcher script's path is known only from the variable. */
function findCommandDirectory(env: NodeJS.ProcessEnv): string | undefined {
  const [, script = ''] = process.argv
  const command = env.TERRAMIRROR_COMMAND || (basename(script) === COMMAND ? script : undefined)
  // Not `findOnPath`, which on Windows finds only an .exe.
  return command ? dirname(command) : listPath(env).find((directory) => existsSync(join(directory, COMMAND)))
}

function listPath({ PATH = '' }: NodeJS.ProcessEnv): string[] {
  return PATH.split(delimiter).filter(Boolean)
}
