/** OpenTofu 1.13 and later accept both spellings, and take the value from the next argument unless `=` follows. */
export const CHDIR_OPTIONS = ['-chdir', '--chdir']

export interface ClientArguments {
  /** The value of the last `-chdir` before the subcommand. */
  readonly chdir: string | undefined
  readonly subcommand: string | undefined
  /** All other arguments, in their order. */
  readonly others: readonly string[]
}

/** Splits the arguments of Terraform or OpenTofu. A client that lacks a spelling of `-chdir` fails by itself. */
export function splitClientArguments(args: readonly string[]): ClientArguments {
  const remaining = [...args]
  const globalOptions: string[] = []
  let chdir: string | undefined
  while (remaining[0]?.startsWith('-')) {
    const option = remaining.shift() ?? ''
    const [name = '', ...valueParts] = option.split('=')
    if (!CHDIR_OPTIONS.includes(name)) globalOptions.push(option)
    else chdir = valueParts.length > 0 ? valueParts.join('=') : remaining.shift()
  }
  const [subcommand, ...rest] = remaining
  return { chdir, subcommand, others: [...globalOptions, ...rest] }
}
