import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The environment variable with the output directory of `built-programs.ts`. */
export const BUILT_PROGRAMS = 'TERRAMIRROR_BUILT_PROGRAMS'

const built = process.env[BUILT_PROGRAMS]

/** The program's entry point: the bundle under Vitest, otherwise the source. */
export const PROGRAM_ENTRY_POINT =
  built === undefined ? fileURLToPath(new URL('../src/terramirror.ts', import.meta.url)) : join(built, 'terramirror.js')

/** The entry point of the mirror that the chaos test controls. */
export const CHAOS_MIRROR =
  built === undefined
    ? fileURLToPath(new URL('server/chaos/mirror-process.ts', import.meta.url))
    : join(built, 'mirror-process.js')

/** The command line that starts the program. */
export const PROGRAM: readonly [string, ...string[]] = [process.execPath, PROGRAM_ENTRY_POINT]

/** Git does not parse the system's CA certificates for each connection, and Go programs collect garbage less often. */
export const FASTER_CLIENTS = { GIT_SSL_CAPATH: '/nonexistent', GOGC: '400' }

/**
 * The least that a process needs in order to stay inside the directories of the run. Without `HOME`, for example, it
 * would look up the user's real home.
 */
export const BASE_ENV: Readonly<Record<string, string>> = Object.fromEntries(
  [
    'PATH',
    'HOME',
    'TMPDIR',
    'TZ',
    'GIT_CONFIG_NOSYSTEM',
    'GIT_CEILING_DIRECTORIES',
    ...Object.keys(FASTER_CLIENTS),
  ].flatMap((name) => {
    const value = process.env[name]
    return value === undefined ? [] : [[name, value]]
  }),
)

/** {@link PROGRAM} as a part of a shell script. */
export const QUOTED_PROGRAM = PROGRAM.map(shellQuote).join(' ')

/** Quotes one argument for a shell. */
export function shellQuote(word: string): string {
  return `'${word.replaceAll("'", "'\\''")}'`
}
