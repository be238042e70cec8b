import { HclNotConstantError } from './value.ts'

/** In the order in which clients put their arguments on the command line. */
export const TF_CLI_ARGS_VARIABLES = ['TF_CLI_ARGS_init', 'TF_CLI_ARGS']
const WORD = /(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\])+/gs
const QUOTED = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/gs

/**
 * The text that `-var` in `TF_CLI_ARGS` or `TF_CLI_ARGS_init` gives a variable; undefined if there is none.
 * @throws HclNotConstantError if a `-var-file` could override it
 */
export function findVarInTfCliArgsEnv(name: string, environment?: ReadonlyMap<string, string>): string | undefined {
  const args = listInitArgsFromEnv(environment)
  for (const [index, word] of [...args.entries()].reverse()) {
    const [, option, value = args[index + 1] ?? ''] = /^--?(var|var-file)(?:=(.*))?$/s.exec(word) ?? []
    if (option === 'var-file')
      throw new HclNotConstantError(
        `var.${name} may be set by -var-file, which is not read; add -var after that option`,
      )
    if (option === 'var' && value.startsWith(`${name}=`)) return value.slice(name.length + 1)
  }
  return undefined
}

/** True for the argument with which `init` ignores the versions in the lock file. */
export function isUpgradeFlag(argument: unknown): boolean {
  return typeof argument === 'string' && /^--?upgrade(?:=true)?$/.test(argument)
}

/** The arguments that `init` gets from its environment. */
export function listInitArgsFromEnv(environment?: ReadonlyMap<string, string>): string[] {
  return TF_CLI_ARGS_VARIABLES.flatMap((each) => splitWords(environment?.get(each) ?? ''))
}

/** As a shell does, without any expansion. */
function splitWords(text: string): string[] {
  const unquote = (_: string, single?: string, double?: string, escaped = '') =>
    single ?? double?.replace(/\\(.)/gs, '$1') ?? escaped
  return Array.from(text.matchAll(WORD), ([word]) => word.replace(QUOTED, unquote))
}
