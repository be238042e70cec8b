import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { loadText } from '../../base/files/text-file.ts'
import { CommandError, parseArgument, wrongUse } from '../../command-line/command-error.ts'
import { note } from '../../command-line/terminal/output.ts'
import {
  expandSeries,
  findProgramNamed,
  PROGRAM_NAMES,
  type Program,
  parseExactVersion,
} from '../../terraform/protocol/programs.ts'
import {
  LOCAL_VERSION_FILES,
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

type Pin = PinnedProgram & { readonly file: string }

/**
 * Reads the arguments of `install`. A program without a version gets the one from the nearest version file, in `directory` or
 * above it. Without arguments, all programs in those files are wanted.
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
    const files = LOCAL_VERSION_FILES.join(', ')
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
  const [pin, ...others] = pins.filter((each) => each.program === program)
  if (pin !== undefined) {
    // Each version manager reads only its own file, so either one may be left over.
    const other = others.find(({ file, version }) => dirname(file) === dirname(pin.file) && version !== pin.version)
    if (other) note(`warning: ${other.file} pins ${name} ${other.text}, but ${pin.file} comes first; make them agree`)
    return fromPin(pin)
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

function fromPin({ program, file, line, text, version }: Pin): WantedProgram {
  if (version !== undefined) return { program, version, source: file }
  const remedy = `pin one such as 1.15.5, or pass a range as an argument: '${program.name}@~> 1.15.0'`
  throw new CommandError(`${file}:${line}: "${text}" is not an exact version; ${remedy}`)
}

/** All pins, the nearest first. What is above a checkout belongs to the machine, such as a runner's own `.tool-versions`. */
async function findPins(start: string): Promise<Pin[]> {
  const pins: Pin[] = []
  for (let directory = start; ; directory = dirname(directory)) {
    for (const name of LOCAL_VERSION_FILES) {
      const file = join(directory, name)
      const loaded = await loadText(file)
      if (loaded.errno === 'ENOENT') continue
      if ('problem' in loaded) throw new CommandError(`${file} ${loaded.problem}`)
      for (const pin of parseVersionFile(name, loaded.text)) pins.push({ ...pin, file })
    }
    const isCheckout = existsSync(join(directory, '.git')) || directory === process.env.GITHUB_WORKSPACE
    if (isCheckout || dirname(directory) === directory) return pins
  }
}
