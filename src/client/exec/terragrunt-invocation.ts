import type { ExecSession } from './session.ts'

/** A call of Terragrunt under `exec`. */
export interface TerragruntInvocation {
  readonly program: string
  readonly args: readonly string[]
  readonly session: ExecSession
  readonly env: NodeJS.ProcessEnv
}

/** Whether Terragrunt runs the units below its working directory. */
export function isRecursiveRun(invocation: TerragruntInvocation): boolean {
  const isNamed = ownArguments(invocation).some((arg) => /^(?:-a|--graph|--filter.*|run-all|stack)$/s.test(arg))
  return (
    isNamed || isTerragruntOptionEnabled(invocation, 'all') || findTerragruntOption(invocation, 'filter') !== undefined
  )
}

/** The values of a Terragrunt option, from its variable and then its flags, including their deprecated names. */
export function listTerragruntOptions(invocation: TerragruntInvocation, name: string): string[] {
  const own = ownArguments(invocation)
  const flagValues = own.flatMap((arg, index) => {
    const [, flag, value] = /^--?(?:terragrunt-)?([^=]*)(?:=(.*))?/s.exec(arg) ?? []
    return flag === name ? (value ?? own[index + 1] ?? '') : []
  })
  const variable = name.toUpperCase().replaceAll('-', '_')
  const variableValue = invocation.env[`TG_${variable}`] || invocation.env[`TERRAGRUNT_${variable}`]
  return variableValue ? [variableValue, ...flagValues] : flagValues
}

export function findTerragruntOption(invocation: TerragruntInvocation, name: string): string | undefined {
  return listTerragruntOptions(invocation, name).at(-1)
}

/** The arguments after `--` are for the client. */
function ownArguments({ args }: TerragruntInvocation): readonly string[] {
  return args.includes('--') ? args.slice(0, args.indexOf('--')) : args
}

export function isTerragruntOptionEnabled(invocation: TerragruntInvocation, name: string): boolean {
  return !/^(?:0|f|false)$/i.test(findTerragruntOption(invocation, name) ?? 'false')
}
