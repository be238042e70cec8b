import { tryOrUndefined } from '../../base/errors.ts'
import { CommandError, cliUsageError, parseOrThrowUsageError } from '../../command-line/command-error.ts'
import {
  findMirroredProgramByName,
  type MirroredProgram,
  PROGRAM_NAMES,
  parseProgramConstraint,
} from '../../terraform/protocol/programs.ts'
import { describeInvalidVersionPin, getVersionPinFileName } from '../../terraform/protocol/version-files.ts'
import { getVersionNumbers, type Version } from '../../terraform/protocol/versions/version.ts'
import {
  hasUpperBound,
  lowestPossibleVersion,
  satisfiesConstraint,
  type VersionConstraint,
} from '../../terraform/protocol/versions/version-constraint.ts'
import { CURRENT_PLATFORM } from '../prepare/prepare-provider.ts'
import { type RequiredVersion, readRequiredVersion } from './required-version.ts'
import {
  findProgramVersionPins,
  type ProgramVersionPin,
  readProgramVersionPinsFromEnv,
  readProgramVersionPinsFromFile,
} from './version-pins.ts'

/** A program to install. */
export interface ProgramToInstall {
  readonly program: MirroredProgram
  /** The version or range, as written. */
  readonly text: string
  readonly constraint: VersionConstraint
  /** Where it is written, unless it is an argument. */
  readonly source?: string
  /** The pins with lower precedence. */
  readonly overruled?: readonly ProgramVersionPin[]
  readonly required?: RequiredVersion | undefined
}

interface ProgramArgument {
  readonly program: MirroredProgram
  /** The version or range, if the argument has one. */
  readonly text: string | undefined
}

/**
 * Resolves the arguments of `install`. A program without a version gets it from `versionFiles`, if there are any.
 * Otherwise the order of precedence is a variable, the nearest version file in or above `directory`, and
 * `required_version`. Without arguments, it returns all programs in the version files.
 * @throws CommandError
 */
export async function resolveProgramsToInstall(
  args: readonly string[],
  directory: string,
  versionFiles: readonly string[] = [],
): Promise<ProgramToInstall[]> {
  const named = joinVersions(args).map(parseProgramArgument)
  const hasVersionFiles = versionFiles.length > 0
  const pins = hasVersionFiles ? await readGivenPins(named, versionFiles) : await searchPinsIfNeeded(named, directory)
  const pinned = Array.from(new Set(pins.map(({ program }) => program)), (program) => ({ program, text: undefined }))
  const requested: ProgramToInstall[] = []
  for (const { program, text } of named.length > 0 ? named : pinned) {
    if (requested.some((each) => each.program === program))
      throw cliUsageError(`${program.name} is named twice, but a directory has room for one version`)
    const own = pins.filter((pin) => pin.program === program)
    if (text !== undefined) requested.push({ ...fromArgument(program, text), overruled: hasVersionFiles ? own : [] })
    else if (hasVersionFiles) requested.push(fromGivenFiles(program, own, versionFiles))
    else requested.push(await fromDefaultSources(program, own, directory))
  }
  if (requested.length > 0) return requested
  const files = '.terraform-version, .opentofu-version, .terragrunt-version, mise.toml, .tool-versions'
  throw cliUsageError(
    `name a program, as in "terramirror install terraform"; none is pinned in this directory or above it in the repository (${files})`,
  )
}

/** A warning for each source that does not allow the version that was chosen. */
export function listProgramVersionConflicts(requested: ProgramToInstall, version: Version): string[] {
  const { program, source = 'the argument', overruled = [] } = requested
  const allows = (text: string) =>
    text !== 'latest' && tryOrUndefined(() => satisfiesConstraint(version, parseProgramConstraint(text)))
  const conflicts = overruled
    .filter(({ text }) => text !== requested.text && !allows(text))
    .map((pin) => `${pin.source} pins ${program.name} ${pin.text}`)
  // A pre-release of a client counts as its release there.
  const release = getVersionNumbers(version).join('.') as Version
  const isNewTofu = program.name === 'tofu' && satisfiesConstraint(release, parseProgramConstraint('>= 1.12.0'))
  const required = isNewTofu ? requested.required?.forTofu : requested.required
  if (required?.constraint && !satisfiesConstraint(release, required.constraint))
    conflicts.push(`${required.source} is "${required.text}"`)
  const remedy = `make them agree${requested.source ? ', or choose a file with --version-file' : ''}`
  return conflicts.map((conflict) => `${conflict}, but ${source} comes first and selects ${version}; ${remedy}`)
}

/** `terramirror wanted` prints a program, its version and its platform as separate words. */
function joinVersions(args: readonly string[]): string[] {
  const joined: string[] = []
  for (const arg of args) {
    if (joined.length === 0) joined.push(arg)
    else if (/^(?:v?\d|[<>=!~]|latest$)/.test(arg)) joined.push(`${joined.pop()} ${arg}`)
    else if (arg !== CURRENT_PLATFORM) joined.push(arg)
  }
  return joined
}

function parseProgramArgument(arg: string): ProgramArgument {
  const [, name = '', text] = /^([^@ ]*)(?:[@ ](.*))?$/s.exec(arg) ?? []
  const program = findMirroredProgramByName(name)
  if (program === undefined) {
    throw cliUsageError(`"${arg}": expected PROGRAM[@VERSION], where PROGRAM is one of ${PROGRAM_NAMES.join(', ')}`)
  }
  return { program, text: text?.trim() }
}

/** The pins in the files of `--version-file`. */
async function readGivenPins(
  named: readonly ProgramArgument[],
  versionFiles: readonly string[],
): Promise<ProgramVersionPin[]> {
  const unversioned = named.filter(({ text }) => text === undefined)
  const candidates = unversioned.length > 0 ? unversioned : named
  const only = candidates.length === 1 ? candidates[0]?.program : undefined
  const pins: ProgramVersionPin[] = []
  for (const file of versionFiles) pins.push(...(await readProgramVersionPinsFromFile(file, only)))
  return pins
}

async function searchPinsIfNeeded(named: readonly ProgramArgument[], directory: string): Promise<ProgramVersionPin[]> {
  const isNeeded = named.length === 0 || named.some(({ text }) => text === undefined)
  return isNeeded ? await findProgramVersionPins(directory) : []
}

function fromGivenFiles(
  program: MirroredProgram,
  pins: readonly ProgramVersionPin[],
  versionFiles: readonly string[],
): ProgramToInstall {
  const [pin, ...overruled] = pins
  if (pin !== undefined) return { ...fromPin(pin), overruled }
  throw cliUsageError(`${program.name} is not pinned in ${versionFiles.join(' or ')}; add it there, or name a version`)
}

async function fromDefaultSources(
  program: MirroredProgram,
  pins: readonly ProgramVersionPin[],
  directory: string,
): Promise<ProgramToInstall> {
  const [pin, ...overruled] = [...readProgramVersionPinsFromEnv(program), ...pins]
  const required = await readRequiredVersion(program, directory)
  return pin ? { ...fromPin(pin), overruled, required } : fromRequired(program, required)
}

function fromArgument(program: MirroredProgram, text: string): ProgramToInstall {
  if (!/\d|^latest$/.test(text))
    throw cliUsageError(`${program.name}: expected a version; quote a range: '${program.name}@~> 1.15.0'`)
  return { program, text, constraint: parseOrThrowUsageError(() => parseProgramConstraint(text)) }
}

function fromPin({ program, text, source, line }: ProgramVersionPin): ProgramToInstall {
  const constraint = tryOrUndefined(() => parseProgramConstraint(text))
  if (constraint !== undefined) return { program, text, source, constraint }
  const remedy = `change it, or name a version: ${program.name}@VERSION`
  throw new CommandError(`${source}${line ? `:${line}` : ''}: ${describeInvalidVersionPin(text)}; ${remedy}`)
}

function fromRequired(program: MirroredProgram, required: RequiredVersion | undefined): ProgramToInstall {
  const { name } = program
  const unpinned = `no ${getVersionPinFileName(program)}, mise.toml or .tool-versions in this directory or above it in the repository pins ${name}`
  if (required === undefined) throw cliUsageError(`${unpinned}; name a version, or use ${name}@latest`)
  const { source, text, constraint } = required
  const reject = (problem: string) =>
    cliUsageError(`${unpinned}, and ${source} ${problem}, or name a version: ${name}@VERSION`)
  if (constraint === undefined) throw reject('cannot be parsed; correct the syntax')
  if (lowestPossibleVersion(constraint) === undefined) throw reject(`("${text}") allows no version; correct it`)
  if (!hasUpperBound(constraint)) throw reject(`("${text}") has no upper bound; add one`)
  return { program, text, source, constraint }
}
