import { MIRRORED_PROGRAMS, type MirroredProgram, type ProgramName } from './programs.ts'
import { readTomlValues } from './toml-values.ts'

const TOOL_VERSIONS = '.tool-versions'
/** The files of tfswitch and tgswitch, which tenv reads too. */
const SWITCH_FILES: Readonly<Partial<Record<ProgramName, string>>> = {
  terraform: '.tfswitchrc',
  terragrunt: '.tgswitchrc',
}
/** A package in a language's registry may have the name of a program, but has versions of its own. */
const LANGUAGE_PACKAGE = /^(?:npm|pipx|cargo|gem):/
const MISE_STEMS = [
  '.mise',
  'mise',
  'mise/config',
  '.mise/config',
  '.config/mise',
  '.config/mise/mise',
  '.config/mise/config',
]
const MISE_FRAGMENTS = '.config/mise/conf.d'
const MAX_LENGTH = 200

/** A line of a version file. */
export interface VersionFilePin {
  readonly program: MirroredProgram
  readonly line: number
  /** For `parseProgramConstraint`, which rejects syntax that only one version manager understands. */
  readonly text: string
}

/**
 * The paths at which version managers look for the pins of a directory, highest priority first. Never change this list
 * or its order: some checkout would get another version. Other files need `--version-file`.
 * @param list returns the names in a subdirectory, if it exists
 */
export function listVersionPinFilePaths(
  { MISE_PROFILE = '', MISE_ENV = MISE_PROFILE }: NodeJS.ProcessEnv,
  list: (path: string) => string[] | undefined,
): string[] {
  const environments = MISE_ENV.split(',').filter(Boolean).reverse()
  const suffixes = [...environments.map((name) => `.${name}`), ''].flatMap((suffix) => [`${suffix}.local`, suffix])
  const fragments = (list(MISE_FRAGMENTS) ?? []).map((name) => `${MISE_FRAGMENTS}/${name}`)
  return [
    ...Object.values(MIRRORED_PROGRAMS).map(getVersionPinFileName),
    ...Object.values(SWITCH_FILES),
    ...suffixes.flatMap((suffix) => MISE_STEMS.map((stem) => `${stem}${suffix}.toml`)),
    ...fragments.filter(isMiseFile).sort().reverse(),
    TOOL_VERSIONS,
  ]
}

/** The default for `MISE_ENV` in the text of a `.miserc.toml`, or an empty string. */
export function readDefaultMiseEnv(content: string): string {
  return [...readTomlValues(content)].flatMap(({ key, text }) => (key.join() === 'env' ? text : [])).join()
}

/** Returns the first version that the file pins for each program, or nothing if it is not a version file. */
export function parseVersionPinFile(path: string, content: string): VersionFilePin[] {
  const tools = isMiseFile(path) ? readMiseTools(content) : readTools(path.slice(path.lastIndexOf('/') + 1), content)
  return Object.values(MIRRORED_PROGRAMS).flatMap((program) => {
    // mise also names a tool by its source and options, as in "ubi:opentofu/opentofu[exe=tofu]".
    const pin = tools.find(
      ({ tool }) => !LANGUAGE_PACKAGE.test(tool) && tool.replace(/\[.*/s, '').split(/[:/]/).at(-1) === program.toolName,
    )
    if (pin === undefined) return []
    // To mise, "prefix:1.9" is the series 1.9.
    return { program, line: pin.line, text: pin.text.slice(0, MAX_LENGTH).replace(/^prefix:/, '') }
  })
}

export function describeInvalidVersionPin(text: string): string {
  return `"${text}" is not an exact version, a series, a range in Terraform's syntax or "latest"`
}

/**
 * Prepares a file to be sent to a mirror. Files of mise may hold secret variables, so only their pins are kept, on the
 * same lines.
 */
export function redactVersionPinFile(path: string, content: string): string {
  if (!isMiseFile(path)) return content
  const lines: string[] = []
  for (const { program, line, text } of parseVersionPinFile(path, content))
    lines[line - 1] = `${lines[line - 1] ?? ''}${program.toolName} = ${JSON.stringify(text)},`
  return `tools = {${lines.join('\n')}}`
}

function isMiseFile(path: string): boolean {
  return path.endsWith('.toml') && /(?:^|\/)\.?mise[./]/.test(path)
}

export function getVersionPinFileName({ toolName }: MirroredProgram): string {
  return `.${toolName}-version`
}

function readMiseTools(content: string) {
  const limitedByOs = new Set<string>()
  const pins = [...readTomlValues(content)].flatMap(({ key: [table, name = '', option = 'version'], text, line }) => {
    const tool = name.slice(0, MAX_LENGTH)
    if (table === 'tools' && option === 'os') limitedByOs.add(tool)
    if (table !== 'tools' || !['version', 'prefix', 'ref', 'path'].includes(option)) return []
    return { tool, text: option === 'version' ? text : `${option}:${text}`, line }
  })
  // The first of several versions may be for another system.
  const last = new Map(pins.map(({ tool, text }) => [tool, text]))
  return pins.map((pin) =>
    limitedByOs.has(pin.tool) && last.get(pin.tool) !== pin.text
      ? { ...pin, text: `${pin.text} or another, by os` }
      : pin,
  )
}

function readTools(name: string, content: string) {
  const own = Object.values(MIRRORED_PROGRAMS).find((program) =>
    [getVersionPinFileName(program), SWITCH_FILES[program.name]].includes(name),
  )
  if (own === undefined && name !== TOOL_VERSIONS) return []
  return content.split('\n').flatMap((written, index) => {
    const bare = written.replace(/#.*/s, '').trim()
    const [tool = '', first = '', ...rest] = own ? [own.toolName, bare] : bare.split(/\s+/)
    // Spaces separate fallback versions, except in a range.
    const text = /^[<>=!~]/.test(first) ? [first, ...rest].join(' ') : first
    return text ? { tool, text, line: index + 1 } : []
  })
}
