import { PROGRAMS, type Program, parseExactVersion } from './programs.ts'
import type { Version } from './versions/version.ts'

const TOOL_VERSIONS = '.tool-versions'

/** The files in which version managers pin programs. In one directory, an earlier one wins. */
export const VERSION_FILES = [...Object.values(PROGRAMS).map(versionFileOf), TOOL_VERSIONS]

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
  const lines = content.split('\n').map((line) => line.replace(/#.*/s, '').trim())
  return Object.values(PROGRAMS).flatMap((program) => {
    const texts = lines.map((line) => {
      if (name !== TOOL_VERSIONS) return name === versionFileOf(program) ? line : ''
      const [tool, first = ''] = line.split(/\s+/)
      return tool === program.toolName ? first : ''
    })
    const index = texts.findIndex(Boolean)
    const text = texts[index]?.slice(0, 200)
    return text === undefined ? [] : { program, line: index + 1, text, version: parseExactVersion(text) }
  })
}

export function versionFileOf({ toolName }: Program): string {
  return `.${toolName}-version`
}
