import { readFile, writeFile } from 'node:fs/promises'
import { delimiter, isAbsolute, resolve } from 'node:path'
import { withStorageErrors } from '../../base/files/storage-error.ts'
import { formatHcl1 } from '../../terraform/hcl/hcl1-format.ts'
import { type Client, TOKEN_VARIABLE } from '../../terraform/protocol/client-configuration.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { tfenvRemote } from '../../terraform/protocol/installer-configuration.ts'
import type { OpenMirror } from '../mirror-connection.ts'
import { rememberModuleLocation } from '../prepare/module-directory.ts'
import { ProviderStore } from '../prepare/provider-store.ts'
import { findCacheDirectory, findCacheLimit } from '../user-directories.ts'
import { CommandRunner, type Ending, findOnPath } from './child-process.ts'
import { type Redirection, redirectCliConfiguration } from './cli-configuration.ts'
import { startForwarder } from './forwarder.ts'
import { type GitSettings, listGitRoutes } from './git-configuration.ts'
import { writeHelperRules, writeStaticRules } from './git-module-rules.ts'
import { identifyClient, isDownloading, isTerragrunt, runClient } from './run-client.ts'
import { SESSION_VARIABLE, Session, type SessionSettings } from './session.ts'
import { writeShims } from './shims.ts'
import { Traffic } from './traffic.ts'
import { hasPipedConfiguration, readSharedCliConfiguration } from './user-cli-configuration.ts'

const PATH_VARIABLES = ['TERRAMIRROR_CACHE_DIR', 'TERRAMIRROR_CONFIG_DIR', 'TERRAMIRROR_CA_FILE']

export interface ExecOptions extends Pick<SessionSettings, 'name' | 'baseUrl' | 'isImplied' | 'prepare' | 'linkMode'> {
  /** More registries to redirect. A client configuration cannot name a pattern such as `*.corp.example`. */
  readonly origins: readonly Hostname[]
  readonly warn: (text: string) => void
}

/**
 * Runs a command with its providers, modules and git sources going through a mirror, and leaves nothing behind.
 * @throws the system error if the command cannot be started; MirrorError `STORAGE_FAILED`, `STORAGE_FULL`
 */
export async function execute(
  command: readonly string[],
  mirror: OpenMirror,
  { warn, ...options }: ExecOptions,
): Promise<{ readonly exitStatus: Ending; readonly traffic: Traffic }> {
  const { connection, profile, isBuiltIn } = mirror
  const [program = '', ...args] = command
  const client = identifyClient(program)
  const traffic = new Traffic(options.name, { seesClient: client !== undefined })
  connection.onResponse = (...exchange) => traffic.recordResponse(...exchange)
  const isPattern = (origin: string): boolean => origin.startsWith('*.')
  for (const pattern of options.origins.length === 0 ? profile.origins.filter(isPattern) : []) {
    traffic.recordBypass(`any use of ${pattern}`, 'name each host with --origin')
  }
  using forwarder = await startForwarder(mirror, traffic)
  using runner = new CommandRunner()
  await using opened = new AsyncDisposableStack()

  const { url, secret } = forwarder
  const { [TOKEN_VARIABLE]: _token, TERRAMIRROR_TOKEN_FILE: _file, ...given } = process.env
  const own = (await Session.find())?.restoreEnvironment(given) ?? given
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
  const session = await inTemporaryDirectory(() => Session.create(settings, opened))
  forwarder.onLocation = (...located) => rememberModuleLocation(session, ...located)
  const tfenv = profile.programs?.includes('terraform') && {
    TFENV_REMOTE: own.TFENV_REMOTE || tfenvRemote(settings.url),
  }
  const env = { ...own, ...resolveOwnPaths(own), ...tfenv, [SESSION_VARIABLE]: session.directory }
  const git = { url, secret, routes: listGitRoutes(profile, url, isBuiltIn) }
  const { variables, gitVariables, blocker } = await inTemporaryDirectory(() => intercept(session, git, env))

  let exitStatus: Ending
  if (client === undefined) {
    if (blocker !== undefined && options.prepare) traffic.recordSkip(blocker)
    const fallback = await writeFallbackConfiguration({ client: guessClient(program), session, env, warn })
    const redirected = { ...env, ...variables, ...fallback?.variables }
    exitStatus = isTerragrunt(program)
      ? await (await import('./run-terragrunt.ts')).runTerragrunt(command, { session, runner, env: redirected })
      : await runner.run(command, redirected)
    await fallback?.warnOfChanges()
  } else if (isDownloading(args)) {
    // The client may be a wrapper that resets the PATH.
    exitStatus = await runClient(client, command, { session, mirror, runner, env: { ...env, ...gitVariables }, warn })
  } else {
    // Its provisioners may start a client too.
    exitStatus = await runner.run(command, { ...env, ...variables })
  }

  for (const report of await session.readReports()) traffic.addReport(report)
  if (exitStatus !== 0 && !runner.interrupted.aborted && traffic.listRequirements().length > 0)
    await (await import('./explain-failure.ts')).explainFailure(traffic, forwarder, runner.interrupted)
  if (isBuiltIn && traffic.downloads > 0) {
    // Unpacked providers get the space that the built-in mirror leaves.
    await new ProviderStore(findCacheDirectory()).trim(findCacheLimit()).catch((error: Error) => warn(error.message))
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
  session: Session,
  git: GitSettings,
  env: NodeJS.ProcessEnv,
): Promise<{ variables: NodeJS.ProcessEnv; gitVariables?: NodeJS.ProcessEnv; blocker?: string }> {
  const blocker = env.PATH || process.platform === 'win32' ? await writeShims(session, env) : 'PATH is not set'
  if (blocker !== undefined) return { variables: await writeStaticRules(session, git, env), blocker }
  await writeFile(session.gitSettingsFile, JSON.stringify(git), { mode: 0o600 })
  const gitVariables = await writeHelperRules(session, git, env)
  const path = [session.clientShims, session.gitShims, session.terragruntShim, env.PATH].join(delimiter)
  return { variables: { ...gitVariables, PATH: path }, gitVariables }
}

/** Writes the CLI configuration for clients that no shim starts. `variables` name it. */
async function writeFallbackConfiguration(
  redirection: Redirection & { session: Session },
): Promise<{ variables: NodeJS.ProcessEnv; warnOfChanges: () => Promise<void> } | undefined> {
  const { client, session, env, warn } = redirection
  if (await hasPipedConfiguration(env)) return undefined
  const { name, value } = session.settings.configVariable
  const user = await readSharedCliConfiguration(client, env, warn)
  const text = formatHcl1(await redirectCliConfiguration(user, redirection))
  await inTemporaryDirectory(() => session.writeCliConfiguration(text))
  const warnOfChanges = async (): Promise<void> => {
    if (value && (await readFile(session.cliConfigFile, 'utf8').catch(() => text)) !== text)
      return warn(`the command wrote to $${name}, which named a copy, so ${value} is unchanged. Write it before exec`)
    // A report shows that the command starts its clients through the shims.
    if ((await session.readReports()).length > 0) return
    const now = await readSharedCliConfiguration(client, env, () => undefined).catch(() => user)
    if (formatHcl1(now) !== formatHcl1(user))
      warn(
        'the command changed your CLI configuration. A client that it started by its full path, or from a directory that it added to PATH, used the earlier one. Write the configuration before exec',
      )
  }
  return { variables: { [name]: session.cliConfigFile }, warnOfChanges }
}

/** The client that a command most likely starts. Terragrunt prefers OpenTofu. */
function guessClient(program: string): Client {
  const chosen = isTerragrunt(program) ? identifyClient(process.env.TG_TF_PATH ?? '') : undefined
  return chosen ?? (findOnPath('tofu') && (isTerragrunt(program) || !findOnPath('terraform')) ? 'tofu' : 'terraform')
}

function inTemporaryDirectory<T>(write: () => Promise<T>): Promise<T> {
  return withStorageErrors('write to', 'the temporary directory', write)
}
