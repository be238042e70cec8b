import { realpathSync } from 'node:fs'
import { normalize, resolve } from 'node:path'
import type { TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import { splitClientArguments } from '../exec/client-arguments.ts'

/** A call of a client's `init`, or of its `get`, which installs only modules. */
export interface ParsedInitCommand {
  /** The program and all its arguments. */
  readonly argv: readonly string[]
  readonly client: TerraformOrTofu
  /** The root module, after `-chdir`. Absolute, and without symbolic links. */
  readonly directory: string
  /** `.terraform`, or what `TF_DATA_DIR` names. Absolute. */
  readonly dataDirectory: string
  /** True if `TF_DATA_DIR` starts with `..` and `PWD` has a symbolic link. Clients then resolve it in two ways. */
  readonly isDataDirectoryAmbiguous: boolean
  readonly installsProviders: boolean
  /** The source of `-from-module`. */
  readonly fromModule: string | undefined
  readonly isUpgrade: boolean
  readonly isLockReadOnly: boolean
  readonly isJson: boolean
  /** With OpenTofu's `-json-into`, the client also writes its output to a file, as JSON. */
  readonly hasJsonFile: boolean
  /** The values of `-var-file`. */
  readonly variableFiles: readonly string[]
  /** With `-plugin-dir`, the client takes providers only from there. */
  readonly hasPluginDirectory: boolean
  /** False with an option that changes where providers come from, or that is not known here. */
  readonly hasOnlySafeOptions: boolean
}

/** Options that have no effect on where providers come from. */
const SAFE_OPTIONS = new Set(
  'backend backend-config compact-warnings consolidate-errors consolidate-warnings force-copy get ignore-remote-version input json json-into lock lock-timeout lockfile migrate-state no-color reconfigure test-directory upgrade var var-file'.split(
    ' ',
  ),
)

/** Undefined for any other command. Options in `TF_CLI_ARGS` and `TF_CLI_ARGS_init` count too. */
export function parseInitCommand(
  client: TerraformOrTofu,
  argv: readonly string[],
  env: NodeJS.ProcessEnv,
): ParsedInitCommand | undefined {
  const { chdir, subcommand, others } = splitClientArguments(argv.slice(1))
  if (subcommand !== 'init' && subcommand !== 'get') return undefined
  const fromVariables = `${env.TF_CLI_ARGS_init ?? ''} ${env.TF_CLI_ARGS ?? ''}`.replaceAll(/["']/g, '').split(/\s+/)
  const pairs = [...fromVariables, ...others].flatMap((arg, index, all): [string, string][] => {
    const [, name, value] = /^--?([^=]+)(?:=(.*))?$/s.exec(arg) ?? []
    if (name === undefined) return []
    return [[name, value ?? (/^(?:lockfile|from-module|var-file)$/.test(name) ? (all[index + 1] ?? '') : 'true')]]
  })
  const options = new Map(pairs)
  const directory = resolveLinks(chdir ?? '.')
  const data = normalize(env.TF_DATA_DIR || '.terraform')
  const shellDirectory = resolve(env.PWD ?? '.')
  return {
    argv,
    client,
    directory,
    dataDirectory: resolve(directory, data),
    isDataDirectoryAmbiguous: data.startsWith('..') && resolveLinks(shellDirectory) !== shellDirectory,
    installsProviders: subcommand === 'init',
    fromModule: options.get('from-module'),
    isUpgrade: /^(?:1|t|true)$/i.test(options.get('upgrade') ?? ''),
    isLockReadOnly: options.get('lockfile') === 'readonly',
    isJson: options.has('json'),
    hasJsonFile: options.has('json-into'),
    variableFiles: pairs.flatMap(([name, value]) => (name === 'var-file' ? [value] : [])),
    hasPluginDirectory: options.has('plugin-dir'),
    hasOnlySafeOptions: [...options.keys()].every((name) => SAFE_OPTIONS.has(name)),
  }
}

function resolveLinks(path: string): string {
  try {
    return realpathSync.native(path)
  } catch {
    // The client reports a directory that is missing.
    return resolve(path)
  }
}
