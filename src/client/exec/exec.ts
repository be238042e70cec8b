import { readFile, writeFile } from 'node:fs/promises'
import { delimiter, isAbsolute, resolve } from 'node:path'
import { withStorageErrors } from '../../base/files/storage-error.ts'
import { formatHcl1 } from '../../terraform/hcl/cli-config/hcl1-format.ts'
import { type TerraformOrTofu, TOKEN_ENV_VARIABLE } from '../../terraform/protocol/client-configuration.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { ConnectedMirror } from '../mirror-connection.ts'
import { recordExecModuleSubdirectory } from '../prepare/module-directory.ts'
import { UnpackedProviderStore } from '../prepare/unpacked-provider-store.ts'
import { findClientCacheDirectory, findClientCacheSizeLimit } from '../user-directories.ts'
import { type CommandExitStatus, ExecChildProcessRunner, findOnPath } from './child-process.ts'
import { type CliRedirectionParts, redirectCliConfiguration } from './cli-configuration.ts'
import { startLoopbackForwarder } from './forwarder.ts'
import { type GitForwardingSettings, listGitRewriteRoutes } from './git-configuration.ts'
import { writeGitInsteadOfRules, writeGitRemoteHelperRules } from './git-module-rules.ts'
import {
  identifyTerraformOrTofuBinary,
  isDownloadingCommand,
  isTerragrunt,
  runTerraformThroughMirror,
} from './run-client.ts'
import { EXEC_SESSION_VARIABLE, ExecSession, type ExecSessionSettings } from './session.ts'
import { writeShims } from './shims.ts'
import { redirectTfenv } from './tfenv.ts'
import { ExecTrafficRecorder } from './traffic-recorder.ts'
import { isCliConfigurationPiped, readTerraformAndTofuCliConfig } from './user-cli-configuration.ts'

const PATH_VARIABLES = ['TERRAMIRROR_CACHE_DIR', 'TERRAMIRROR_CONFIG_DIR', 'TERRAMIRROR_CA_FILE']

export interface ExecOptions
  extends Pick<ExecSessionSettings, 'name' | 'baseUrl' | 'isImplied' | 'prepare' | 'linkMode'> {
  /** More registries to redirect. A client configuration cannot name a pattern such as `*.corp.example`. */
  readonly origins: readonly Hostname[]
  readonly warn: (text: string) => void
}

/**
 * Runs a command with its providers, modules and git sources going through a mirror, and leaves nothing behind.
 * @throws the system error if the command cannot be started; MirrorError `STORAGE_FAILED`, `STORAGE_FULL`
 */
export async function execThroughMirror(
  command: readonly string[],
  mirror: ConnectedMirror,
  { warn, ...options }: ExecOptions,
): Promise<{ readonly exitStatus: CommandExitStatus; readonly traffic: ExecTrafficRecorder }> {
  const { connection, profile, isBuiltIn } = mirror
  const [program = '', ...args] = command
  const client = identifyTerraformOrTofuBinary(program)
  const traffic = new ExecTrafficRecorder(options.name, { seesClient: client !== undefined })
  connection.onResponse = (...exchange) => traffic.recordResponse(...exchange)
  const isPattern = (origin: string): boolean => origin.startsWith('*.')
  for (const pattern of options.origins.length === 0 ? profile.origins.filter(isPattern) : []) {
    traffic.recordBypass(`any use of ${pattern}`, 'name each host with --origin')
  }
  using forwarder = await startLoopbackForwarder(mirror, traffic)
  using runner = new ExecChildProcessRunner()
  await using opened = new AsyncDisposableStack()

  const { url, secret } = forwarder
  const { [TOKEN_ENV_VARIABLE]: _token, TERRAMIRROR_TOKEN_FILE: _file, ...given } = process.env
  const own = (await ExecSession.find())?.restoreEnvironment(given) ?? given
  // Clients prefer TF_CLI_CONFIG_FILE, so leaving it unset lets the command set it as it would without us.
  const name = own.TF_CLI_CONFIG_FILE ? 'TF_CLI_CONFIG_FILE' : 'TERRAFORM_CONFIG'
  const origins = [...new Set([...profile.origins.filter((origin) => !isPattern(origin)), ...options.origins])]
  const settings = {
    ...options,
    url: `${url}${secret}/`,
    isBuiltIn,
    origins,
    configVariable: { name, value: own[name] },
  }
  const session = await inTemporaryDirectory(() => ExecSession.create(settings, opened))
  forwarder.onLocation = (...located) => recordExecModuleSubdirectory(session, ...located)
  const tfenv = profile.programs?.includes('terraform') && (await redirectTfenv(session, own, warn))
  const env = { ...own, ...resolveOwnPaths(own), ...tfenv, [EXEC_SESSION_VARIABLE]: session.directory }
  const git = { url, secret, routes: listGitRewriteRoutes(profile, url, isBuiltIn) }
  const { variables, gitVariables, blocker } = await inTemporaryDirectory(() => intercept(session, git, env))

  let exitStatus: CommandExitStatus
  if (client === undefined) {
    if (blocker !== undefined && options.prepare) traffic.recordSkip(blocker)
    const fallback = await writeFallbackConfiguration({ client: guessClient(program), session, env, warn })
    const redirected = { ...env, ...variables, ...fallback?.variables }
    exitStatus = isTerragrunt(program)
      ? await (await import('./run-terragrunt.ts')).runTerragrunt(command, { session, runner, env: redirected })
      : await runner.run(command, redirected)
    await fallback?.warnOfChanges()
  } else if (isDownloadingCommand(args)) {
    // The client may be a wrapper that resets the PATH.
    exitStatus = await runTerraformThroughMirror(client, command, {
      session,
      mirror,
      runner,
      env: { ...env, ...gitVariables },
      warn,
    })
  } else {
    // Its provisioners may start a client too.
    exitStatus = await runner.run(command, { ...env, ...variables })
  }

  for (const report of await session.readReports()) traffic.addReport(report)
  if (exitStatus !== 0 && !runner.interrupted.aborted && traffic.listRequirements().length > 0)
    await (await import('./explain-failure.ts')).explainInitFailure(traffic, forwarder, runner.interrupted)
  if (isBuiltIn && traffic.downloads > 0) {
    // Unpacked providers get the space that the built-in mirror leaves.
    await new UnpackedProviderStore(findClientCacheDirectory())
      .trim(findClientCacheSizeLimit())
      .catch((error: Error) => warn(error.message))
  }
  return { exitStatus, traffic }
}

/** Shims and nested commands change directory, so a relative path would give each root module its own cache. */
function resolveOwnPaths(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(
    PATH_VARIABLES.flatMap((name) => (env[name] && !isAbsolute(env[name]) ? [[name, resolve(env[name])]] : [])),
  )
}

/** Writes the shims, and rules for a git that skips them. `variables` enable both, `gitVariables` only the rules. */
async function intercept(
  session: ExecSession,
  git: GitForwardingSettings,
  env: NodeJS.ProcessEnv,
): Promise<{ variables: NodeJS.ProcessEnv; gitVariables?: NodeJS.ProcessEnv; blocker?: string }> {
  const blocker = env.PATH || process.platform === 'win32' ? await writeShims(session, env) : 'PATH is not set'
  if (blocker !== undefined) return { variables: await writeGitInsteadOfRules(session, git, env), blocker }
  await writeFile(session.gitSettingsFile, JSON.stringify(git), { mode: 0o600 })
  const gitVariables = await writeGitRemoteHelperRules(session, git, env)
  const path = [session.clientShims, session.gitShims, session.terragruntShim, env.PATH].join(delimiter)
  return { variables: { ...gitVariables, PATH: path }, gitVariables }
}

/** Writes the CLI configuration for clients that no shim starts. `variables` name it. */
async function writeFallbackConfiguration(
  redirection: CliRedirectionParts & { session: ExecSession },
): Promise<{ variables: NodeJS.ProcessEnv; warnOfChanges: () => Promise<void> } | undefined> {
  const { client, session, env, warn } = redirection
  if (await isCliConfigurationPiped(env)) return undefined
  const { name, value } = session.settings.configVariable
  const user = await readTerraformAndTofuCliConfig(client, env, warn)
  const text = formatHcl1(await redirectCliConfiguration(user, redirection))
  await inTemporaryDirectory(() => session.writeCliConfiguration(text))
  const warnOfChanges = async (): Promise<void> => {
    if (value && (await readFile(session.cliConfigFile, 'utf8').catch(() => text)) !== text)
      return warn(`the command wrote to $${name}, which named a copy, so ${value} is unchanged. Write it before exec`)
    // A report shows that the command starts its clients through the shims.
    if ((await session.readReports()).length > 0) return
    const now = await readTerraformAndTofuCliConfig(client, env, () => undefined).catch(() => user)
    if (formatHcl1(now) !== formatHcl1(user))
      warn(
        'the command changed your CLI configuration. A client that it started by its full path, or from a directory that it added to PATH, used the earlier one. Write the configuration before exec',
      )
  }
  return { variables: { [name]: session.cliConfigFile }, warnOfChanges }
}

/** The client that a command most likely starts. Terragrunt prefers OpenTofu. */
function guessClient(program: string): TerraformOrTofu {
  const chosen = isTerragrunt(program) ? identifyTerraformOrTofuBinary(process.env.TG_TF_PATH ?? '') : undefined
  return chosen ?? (findOnPath('tofu') && (isTerragrunt(program) || !findOnPath('terraform')) ? 'tofu' : 'terraform')
}

function inTemporaryDirectory<T>(write: () => Promise<T>): Promise<T> {
  return withStorageErrors('write to', 'the temporary directory', write)
}
