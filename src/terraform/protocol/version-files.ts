import { PROGRAMS, type Program, parseExactVersion } from './programs.ts'
import type { Version } from './versions/version.ts'

const TOOL_VERSIONS = '.tool-versions'
const MISE_FILES = ['.mise.toml', 'mise.toml']

/** The files in which version managers pin programs. In one directory, an earlier one wins. */
export const LOCAL_VERSION_FILES = [...Object.values(PROGRAMS).map(versionFileOf), ...MISE_FILES, TOOL_VERSIONS]

/** Those that may be sent to a mirror. The files of mise also hold variables, which may be secrets. */
export const VERSION_FILES = LOCAL_VERSION_FILES.filter((name) => !MISE_FILES.includes(name))

/** A line of a version file. */
export interface PinnedProgram {
  readonly program: Program
  readonly line: number
  /** As written. */
  readonly text: string
  /** Undefined unless the text is one exact version. Each version manager has a syntax of its own for anything else. */
  readonly version: Version | undefined
}

/** What a file with this name pins, once for each program. Of several versions in `.tool-versions`, the first one counts. */
export function parseVersionFile(name: string, content: string): PinnedProgram[] {
  const isMise = MISE_FILES.includes(name)
  const written = content.split('\n').map((line) => line.replace(/#.*/s, '').trim())
  const lines = isMise ? asToolVersions(written) : written
  return Object.values(PROGRAMS).flatMap((program) => {
    const texts = lines.map((line) => {
      if (!isMise && name !== TOOL_VERSIONS) return name === versionFileOf(program) ? line : ''
      const [tool = '', first = ''] = line.split(/\s+/)
      // mise also names a tool by its source, as in "aqua:hashicorp/terraform".
      return tool.split(/[:/]/).at(-1) === program.toolName ? first : ''
    })
    const index = texts.findIndex(Boolean)
    const text = texts[index]?.slice(0, 200)
    return text === undefined ? [] : { program, line: index + 1, text, version: parseExactVersion(text) }
  })
}

/** Rewrites the lines of mise's `[tools]` and `[tools.NAME]`, and empties the others. A list or an inline table does not become an exact version. */
function asToolVersions(lines: readonly string[]): string[] {
  let section = ''
  return lines.map((line) => {
    const bare = line.replaceAll(/["'\s]/g, '')
    if (line.startsWith('[')) section = bare
    const tool = /^\[tools\.(.+)\]$/.exec(section)?.[1]
    if (tool !== undefined && bare.startsWith('version=')) return `${tool} ${bare.slice('version='.length)}`
    return section === '[tools]' ? bare.replace('=', ' ') : ''
  })
}

export function versionFileOf({ toolName }: Program): string {
  return `.${toolName}-version`
}
