import { randomUUID } from 'node:crypto'
import { existsSync, realpathSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { basename, delimiter, join } from 'node:path'
import { withStorageErrors } from '../../base/files/storage-error.ts'
import { formatHcl1 } from '../../terraform/hcl/cli-config/hcl1-format.ts'
import type { TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import { parseInitCommand } from '../prepare/init-command.ts'
import { restoreLfsFiles } from '../prepare/lfs-modules.ts'
import { type RunInitParts, runInitWithPreparedProviders } from '../prepare/run-init.ts'
import { type CommandExitStatus, findOnPath } from './child-process.ts'
import { redirectCliConfiguration } from './cli-configuration.ts'
import { splitClientArguments } from './client-arguments.ts'
import { buildGitConfigIncludeEnv } from './git-configuration.ts'
import type { ExecSession } from './session.ts'
import { readUserCliConfiguration } from './user-cli-configuration.ts'

/** The commands of a client that download something. All others run with the user's own configuration. */
export const DOWNLOADING_TERRAFORM_COMMANDS = ['init', 'get', 'providers', 'stacks']

export function isTerragrunt(program: string): boolean {
  return basename(program, '.exe') === 'terragrunt'
}

/** Goes by the program's name, which may end in a version. A `terraform` that links to `tofu` is OpenTofu. */
export function identifyTerraformOrTofuBinary(program: string, searchPath?: string): TerraformOrTofu | undefined {
  const name = basename(program, '.exe').replace(/[-_]?v?\d+\.\d.*/, '')
  if (name !== 'terraform' && name !== 'tofu') return undefined
  const file = findOnPath(program, searchPath)
  return file !== undefined && basename(realpathSync(file), '.exe') === 'tofu' ? 'tofu' : name
}

/** Whether these arguments of a client make it download something. */
export function isDownloadingCommand(args: readonly string[]): boolean {
  return DOWNLOADING_TERRAFORM_COMMANDS.includes(splitClientArguments(args).subcommand ?? '')
}

/**
 * Runs a client with its current CLI configuration, redirected to the forwarder. `env` is the environment that the
 * client would get without `exec`.
 * @throws the system error if the client cannot be started; MirrorError `STORAGE_FAILED`, `STORAGE_FULL`
 */
export async function runTerraformThroughMirror(
  client: TerraformOrTofu,
  argv: readonly string[],
  parts: RunInitParts,
): Promise<CommandExitStatus> {
  const { session, runner, warn } = parts
  const user = await readUserCliConfiguration(client, parts.env, warn, argv)
  const configuration = await redirectCliConfiguration(user, { client, session, env: parts.env, warn })
  const file = join(session.directory, `${randomUUID()}.tfrc`)
  await withStorageErrors('write to', 'the temporary directory', () =>
    writeFile(file, formatHcl1(configuration), { mode: 0o600 }),
  )
  const direct = { ...parts.env, ...routeGit(session, parts.env) }
  const env = { ...direct, TF_CLI_CONFIG_FILE: file }
  const init = parseInitCommand(client, argv, env)
  try {
    if (init === undefined) return await runner.run(argv, env)
    const exitStatus = await runInitWithPreparedProviders(init, { ...parts, env })
    const { interrupted: signal } = runner
    if (signal.aborted) return exitStatus
    await restoreLfsFiles(init, { env: direct, signal, session, warn })
      .then((withLfs) => session.addReport({ withLfs }))
      .catch((error: Error) => warn(`cannot check the modules for Git LFS pointers: ${error.message}`))
    return (signal.reason as NodeJS.Signals | undefined) ?? exitStatus
  } finally {
    await rm(file, { force: true })
  }
}

/** Every git call by a client downloads a module. */
function routeGit(
  { gitConfigFile, gitSettingsFile, gitShims }: ExecSession,
  env: NodeJS.ProcessEnv,
): NodeJS.ProcessEnv {
  if (!existsSync(gitSettingsFile)) return buildGitConfigIncludeEnv(gitConfigFile, env)
  return env.PATH ? { PATH: `${gitShims}${delimiter}${env.PATH}` } : {}
}
