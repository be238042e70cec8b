import { HclNotConstantError } from './value.ts'
import { WITHHELD_TF_VAR_VALUE } from './withheld-tf-var.ts'

/** In the order in which clients put their arguments on the command line. */
export const TF_CLI_ARGS_VARIABLES = ['TF_CLI_ARGS_init', 'TF_CLI_ARGS']
const DEFAULT_TEST_DIRECTORY = 'tests'
const WORD = /(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\])+/gs
const QUOTED = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/gs

/**
 * The text that `-var` in `TF_CLI_ARGS` or `TF_CLI_ARGS_init` gives a variable; undefined if there is none.
 * @throws HclNotConstantError if a `-var-file` could override it, or if its value was withheld
 */
export function findVarInTfCliArgsEnv(name: string, environment?: ReadonlyMap<string, string>): string | undefined {
  for (const { option, value } of listOptions(listInitArgsFromEnv(environment)).reverse()) {
    if (option === 'var-file')
      throw new HclNotConstantError(
        `var.${name} may be set by -var-file, which is not read`,
        `Pass --env 'TF_CLI_ARGS=-var ${name}=VALUE' with the value that init gets, after any -var-file.`,
      )
    if (value === `${name}=${WITHHELD_TF_VAR_VALUE}`)
      throw new HclNotConstantError(
        `an exported -var sets var.${name}, but warm did not send its value, because it may be a secret`,
        `If it is no secret, pass --env 'TF_CLI_ARGS=-var ${name}=VALUE'.`,
      )
    if (option === 'var' && value.startsWith(`${name}=`)) return value.slice(name.length + 1)
  }
  return undefined
}

/** True for the argument with which `init` ignores the versions in the lock file. */
export function isUpgradeFlag(argument: unknown): boolean {
  return typeof argument === 'string' && /^--?upgrade(?:=(?:1|t|T|true|True|TRUE))?$/.test(argument)
}

/** The arguments that `init` gets from its environment. */
export function listInitArgsFromEnv(environment?: ReadonlyMap<string, string>): string[] {
  return TF_CLI_ARGS_VARIABLES.flatMap((each) => splitWords(environment?.get(each) ?? ''))
}

/** The directory with the test files that `init` reads besides those of the root itself, relative to the root. */
export function getTestDirectory(environment?: ReadonlyMap<string, string>, args: readonly string[] = []): string {
  const options = listOptions([...listInitArgsFromEnv(environment), ...args])
  return options.findLast(({ option }) => option === 'test-directory')?.value ?? DEFAULT_TEST_DIRECTORY
}

/**
 * The quoted arguments in the value of a `TF_CLI_ARGS` variable that decide what `init` installs, without the values of
 * variables. Those and other arguments, such as `-backend-config`, often hold secrets.
 */
export function withholdTfCliArgs(text: string): string[] {
  const args = splitWords(text)
  const options = listOptions(args).flatMap(({ option, value }) => {
    if (option === 'test-directory') return `-${option}=${value.replace(/[\s'"\\]/g, '\\$&')}`
    if (option === 'var-file') return `-${option}=${WITHHELD_TF_VAR_VALUE}`
    const [variable] = /^[\p{ID_Continue}-]+(?==)/u.exec(value) ?? []
    return variable === undefined ? [] : `-var=${variable}=${WITHHELD_TF_VAR_VALUE}`
  })
  return [...args.filter(isUpgradeFlag), ...options]
}

/** Each `-var`, `-var-file` and `-test-directory`, in order. */
function listOptions(args: readonly string[]): { option: string; value: string }[] {
  return args.flatMap((word, index) => {
    const [, option, value = args[index + 1] ?? ''] = /^--?(var|var-file|test-directory)(?:=(.*))?$/s.exec(word) ?? []
    return option === undefined ? [] : { option, value }
  })
}

/** As a shell does, without any expansion. */
function splitWords(text: string): string[] {
  const unquote = (_: string, single?: string, double?: string, escaped = '') =>
    single ?? double?.replace(/\\(.)/gs, '$1') ?? escaped
  return Array.from(text.matchAll(WORD), ([word]) => word.replace(QUOTED, unquote))
}
