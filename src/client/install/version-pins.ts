import { existsSync, readdirSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { readTextFileOrProblem } from '../../base/files/text-file.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { MirroredProgram, ProgramName } from '../../terraform/protocol/programs.ts'
import {
  getVersionPinFileName,
  INVALID_TOML_PROBLEM,
  listVersionPinFilePaths,
  MISE_SETTINGS_FILE,
  parseVersionPinFile,
  readDefaultMiseEnv,
} from '../../terraform/protocol/version-files.ts'

/** The version of a program as it is written in `source`, which is a file or a variable. */
export interface ProgramVersionPin {
  readonly program: MirroredProgram
  readonly text: string
  readonly source: string
  readonly line?: number
}

/** With these, tfenv, tofuenv, tenv, mise and asdf override their version files. */
const VERSION_VARIABLES: Readonly<Record<ProgramName, readonly string[]>> = {
  terraform: ['TFENV_TERRAFORM_VERSION', 'MISE_TERRAFORM_VERSION', 'ASDF_TERRAFORM_VERSION'],
  tofu: ['TOFUENV_TOFU_VERSION', 'MISE_OPENTOFU_VERSION', 'ASDF_OPENTOFU_VERSION'],
  terragrunt: ['TG_VERSION', 'MISE_TERRAGRUNT_VERSION', 'ASDF_TERRAGRUNT_VERSION'],
}

/** With these, mise reads files with other names. */
const MISE_FILE_VARIABLES = [
  'MISE_DEFAULT_CONFIG_FILENAME',
  'MISE_OVERRIDE_CONFIG_FILENAMES',
  'MISE_DEFAULT_TOOL_VERSIONS_FILENAME',
  'MISE_OVERRIDE_TOOL_VERSIONS_FILENAMES',
]

export function readProgramVersionPinsFromEnv(program: MirroredProgram): ProgramVersionPin[] {
  return VERSION_VARIABLES[program.name].flatMap((source) => {
    const text = process.env[source]?.trim()
    return text ? { program, text, source } : []
  })
}

/**
 * The pins in a file of any name. A bare version in a file whose name implies no program is that of `only`.
 * @throws CommandError if it has none
 */
export async function readProgramVersionPinsFromFile(
  source: string,
  only: MirroredProgram | undefined,
): Promise<ProgramVersionPin[]> {
  if (source === '') throw cliUsageError('--version-file is empty; name a file, or omit the option')
  const content = await readText(source)
  const name = /\.toml$/i.test(source) ? 'mise.toml' : basename(source)
  const isKnown = listVersionPinFilePaths({}, () => undefined).includes(name)
  for (const format of isKnown ? [name] : ['.tool-versions', ...(only ? [getVersionPinFileName(only)] : [])]) {
    const pins = parseVersionPinFile(format, content) ?? throwInvalidToml(source)
    if (pins.length > 0) return pins.map((pin) => ({ ...pin, source }))
  }
  const remedy = isKnown || only ? 'add a version to it' : 'if it has only a version, name one program as an argument'
  throw cliUsageError(`${source} pins no program; ${remedy}`)
}

/**
 * The pins in the version files in and above a directory, the nearest first.
 * @throws CommandError
 */
export async function findProgramVersionPins(start: string): Promise<ProgramVersionPin[]> {
  const directories = listDirectories(start)
  const env = await findMiseSettings(directories)
  const pins: ProgramVersionPin[] = []
  for (const directory of directories) {
    for (const name of listVersionPinFilePaths(env, (path) =>
      tryOrUndefined(() => readdirSync(join(directory, path))),
    )) {
      const file = join(directory, name)
      const own = parseVersionPinFile(name, await readIfPresent(file)) ?? throwInvalidToml(file)
      pins.push(...own.map((pin) => ({ ...pin, source: file })))
      if (!file.endsWith('.toml')) continue
      const locked = await readMiseLockFile(file.replace(/\.toml$/, '.lock'))
      pins.push(...locked.filter((pin) => pins.some(({ program }) => program === pin.program)))
    }
  }
  return pins
}

/** The lock file of mise never decides, but a range that selects another version gets a warning. */
async function readMiseLockFile(source: string): Promise<ProgramVersionPin[]> {
  if (!existsSync(source)) return []
  const loaded = await readTextFileOrProblem(source)
  const pins = 'text' in loaded ? parseVersionPinFile('mise.toml', loaded.text) : undefined
  if (pins !== undefined) return pins.map((pin) => ({ ...pin, source }))
  printNotice(`ignoring ${source}, which ${'problem' in loaded ? loaded.problem : 'is not valid TOML'}`)
  return []
}

function throwInvalidToml(file: string): never {
  throw new CommandError(`${file} ${INVALID_TOML_PROBLEM}`)
}

/** Stops at the checkout. Files above it, such as a runner's own `.tool-versions`, belong to the machine. */
function listDirectories(directory: string): string[] {
  const isCheckout = existsSync(join(directory, '.git')) || directory === process.env.GITHUB_WORKSPACE
  return [directory, ...(isCheckout || dirname(directory) === directory ? [] : listDirectories(dirname(directory)))]
}

/** The variables that select the files of mise. Its nearest `.miserc.toml` has the default for the environment. */
async function findMiseSettings(directories: readonly string[]): Promise<NodeJS.ProcessEnv> {
  const { env } = process
  const known = listVersionPinFilePaths(env, () => undefined)
  for (const variable of MISE_FILE_VARIABLES) {
    const other = env[variable]?.split(':').find((name) => name && name !== 'none' && !known.includes(name))
    if (other)
      throw new CommandError(
        `${variable} names ${other}, which install does not read; pass that file with --version-file`,
      )
  }
  if (env.MISE_ENV || env.MISE_PROFILE) return env
  for (const directory of directories) {
    const file = join(directory, MISE_SETTINGS_FILE)
    const MISE_ENV = readDefaultMiseEnv(await readIfPresent(file)) ?? throwInvalidToml(file)
    if (MISE_ENV !== '') return { MISE_ENV }
  }
  return env
}

async function readIfPresent(file: string): Promise<string> {
  return existsSync(file) ? await readText(file) : ''
}

async function readText(file: string): Promise<string> {
  const loaded = await readTextFileOrProblem(file)
  if ('problem' in loaded) throw new CommandError(`${file} ${loaded.problem}`)
  return loaded.text
}
