import { existsSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { attempt } from '../../base/errors.ts'
import { loadText } from '../../base/files/text-file.ts'
import { CommandError, parseArgument, wrongUse } from '../../command-line/command-error.ts'
import { note } from '../../command-line/terminal/output.ts'
import {
  expandSeries,
  findProgramNamed,
  PROGRAM_NAMES,
  type Program,
  type ProgramName,
  parseExactVersion,
} from '../../terraform/protocol/programs.ts'
import { readTomlValues } from '../../terraform/protocol/toml-values.ts'
import {
  isMiseFile,
  listVersionFiles,
  type PinnedProgram,
  parseVersionFile,
  versionFileOf,
} from '../../terraform/protocol/version-files.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import {
  ANY_VERSION,
  parseVersionConstraint,
  type VersionConstraint,
} from '../../terraform/protocol/versions/version-constraint.ts'

/** A program to install. `source` says where its version came from, unless that was an exact argument. */
export type WantedProgram = { readonly program: Program; readonly source?: string } & (
  | { readonly version: Version }
  | { readonly constraint: VersionConstraint; readonly source: string }
)

type Pin = PinnedProgram & { readonly file: string; readonly directory: string; readonly isMise: boolean }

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

/**
 * Reads the arguments of `install`. A program without a version gets the one from the nearest version file, in `directory` or
 * above it, unless a variable overrides that. Without arguments, all programs in those files are wanted.
 * @throws CommandError
 */
export async function readWantedPrograms(words: readonly string[], directory: string): Promise<WantedProgram[]> {
  const named = words.map(parseWord)
  const pins = named.length > 0 && named.every(({ text }) => text !== undefined) ? [] : await findPins(directory)
  const wanted =
    named.length === 0
      ? Array.from(new Set(pins.map(({ program }) => program)), (program) => findPinned(program, pins))
      : named.map(({ program, text }) =>
          text === undefined ? findPinned(program, pins) : parseWantedVersion(program, text),
        )
  if (wanted.length === 0) {
    const files = '.terraform-version, .opentofu-version, .terragrunt-version, mise.toml, .tool-versions'
    throw wrongUse(
      `name a program, as in terraform@1.15.5; none is pinned in this directory or above it in the repository (${files})`,
    )
  }
  const twice = wanted.find(({ program }, index) => wanted.findIndex((each) => each.program === program) < index)
  if (twice !== undefined)
    throw wrongUse(`${twice.program.name} is named twice, but a directory has room for one version`)
  return wanted
}

function parseWord(word: string): { program: Program; text: string | undefined } {
  const [, name = '', text] = /^([^@]*)(?:@(.*))?$/s.exec(word) ?? []
  const program = findProgramNamed(name)
  if (program === undefined) {
    throw wrongUse(`"${word}": expected PROGRAM[@VERSION], where PROGRAM is one of ${PROGRAM_NAMES.join(', ')}`)
  }
  return { program, text: text?.trim() }
}

function findPinned(program: Program, pins: readonly Pin[]): WantedProgram {
  const { name } = program
  for (const variable of VERSION_VARIABLES[name]) {
    const text = process.env[variable]?.trim()
    if (text) return fromPin({ program, text, version: parseExactVersion(text) }, variable)
  }
  const [pin, ...others] = pins.filter((each) => each.program === program)
  if (pin !== undefined) {
    // Each version manager reads only its own files, so either one may be left over.
    const other = others.find(
      ({ directory, isMise, version }) =>
        directory === pin.directory && !(isMise && pin.isMise) && version !== pin.version,
    )
    if (other) note(`warning: ${other.file} pins ${name} ${other.text}, but ${pin.file} comes first; make them agree`)
    return fromPin(pin, pin.file, `${pin.file}:${pin.line}`)
  }
  const files = `${versionFileOf(program)}, mise.toml or .tool-versions`
  throw wrongUse(
    `no ${files} in this directory or above it in the repository pins ${name}; name a version, or use ${name}@latest`,
  )
}

function parseWantedVersion(program: Program, text: string): WantedProgram {
  const version = parseExactVersion(text)
  if (version !== undefined) return { program, version }
  if (text === 'latest') return { program, constraint: ANY_VERSION, source: text }
  if (!/\d/.test(text))
    throw wrongUse(`${program.name}: expected a version; quote a range: '${program.name}@~> 1.15.0'`)
  const constraint = parseArgument(() => parseVersionConstraint(expandSeries(text)))
  return { program, constraint, source: text }
}

function fromPin(
  { program, text, version }: Omit<PinnedProgram, 'line'>,
  source: string,
  place = source,
): WantedProgram {
  if (version !== undefined) return { program, version, source }
  const remedy = `pin one such as 1.15.5, or pass a range as an argument: '${program.name}@~> 1.15.0'`
  throw new CommandError(`${place}: "${text}" is not an exact version; ${remedy}`)
}

/** All pins, the nearest first. */
async function findPins(start: string): Promise<Pin[]> {
  const directories = listDirectories(start)
  const env = await findMiseSettings(directories)
  const pins: Pin[] = []
  for (const directory of directories) {
    for (const name of listVersionFiles(env, (path) => attempt(() => readdirSync(join(directory, path))))) {
      const file = join(directory, name)
      for (const pin of parseVersionFile(name, await readIfPresent(file)))
        pins.push({ ...pin, file, directory, isMise: isMiseFile(name) })
    }
  }
  return pins
}

/** What is above a checkout belongs to the machine, such as a runner's own `.tool-versions`. */
function listDirectories(directory: string): string[] {
  const isCheckout = existsSync(join(directory, '.git')) || directory === process.env.GITHUB_WORKSPACE
  return [directory, ...(isCheckout || dirname(directory) === directory ? [] : listDirectories(dirname(directory)))]
}

/** The variables that select the files of mise. Its nearest `.miserc.toml` has the default for the environment. */
async function findMiseSettings(directories: readonly string[]): Promise<NodeJS.ProcessEnv> {
  const { env } = process
  const known = listVersionFiles(env, () => undefined)
  for (const variable of MISE_FILE_VARIABLES) {
    const other = env[variable]?.split(':').find((name) => name && name !== 'none' && !known.includes(name))
    if (other)
      throw new CommandError(
        `${variable} names ${other}, which install does not read; name a version, as in terraform@1.15.5`,
      )
  }
  if (env.MISE_ENV || env.MISE_PROFILE) return env
  for (const directory of directories) {
    const values = [...readTomlValues(await readIfPresent(join(directory, '.miserc.toml')))]
    const names = values.filter(({ key }) => key.join() === 'env').map(({ text }) => text)
    if (names.length > 0) return { MISE_ENV: names.join() }
  }
  return env
}

async function readIfPresent(file: string): Promise<string> {
  if (!existsSync(file)) return ''
  const loaded = await loadText(file)
  if ('problem' in loaded) throw new CommandError(`${file} ${loaded.problem}`)
  return loaded.text
}
