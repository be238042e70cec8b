import { chmod, mkdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { NO_DEBUGGER_FLAG } from '../../base/runtime/service-signals.ts'
import { shellQuote } from '../../base/runtime/shell-quote.ts'
import {
  INSTALLED_MODULE_CHECKOUT_GLOBS,
  MODULE_INSTALL_DIRECTORY_GLOBS,
  TERRAGRUNT_CLONE_GLOB,
  TERRAGRUNT_FALLBACK_GLOB,
  TERRAGRUNT_STORE_GLOB,
} from '../../terraform/protocol/git-rules.ts'
import { findGitVersionProblem } from '../../terraform/protocol/git-version.ts'
import {
  TERRAGRUNT_STORE_GIT_FILES,
  TERRAGRUNT_STORE_MAIN_FILE,
} from '../../terraform/protocol/terragrunt-store-rules.ts'
import {
  appendGitConfigParameters,
  buildGitConfigIncludeEnv,
  formatForwardingGitConfig,
  formatGitSetting,
  type GitConfigEntries,
  type GitForwardingSettings,
  isGitProtocolAllowed,
  listCatchAllGitRewriteRoutes,
  parseGitConfigList,
  readGitOutput,
} from './git-configuration.ts'
import type { ExecSession } from './session.ts'

/*
 * The rules for a git that no shim starts. They apply only where clients and Terragrunt put modules.
 */

const HELPER = new URL(`./git-remote-helper.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`, import.meta.url)
/**
 * Git checks a helper's name against the allowed protocols. It allows ssh even for submodules, and has no helper of
 * that name.
 */
const HELPER_NAME = 'ssh'

/**
 * Writes rules that hand connections to the remote helper, which routes them as the shim does.
 * @returns the variables that apply the rules
 * @throws plain system errors
 */
export async function writeGitRemoteHelperRules(
  session: ExecSession,
  { routes }: GitForwardingSettings,
  env: NodeJS.ProcessEnv,
): Promise<NodeJS.ProcessEnv> {
  if (routes.length === 0) return {}
  if (findGitVersionProblem(readGitOutput(['version'], env))) return {}
  if (!isGitProtocolAllowed(HELPER_NAME, readUserConfiguration(env), env)) return {}
  const { gitHelperFile, gitStoreDirectory, gitSettingsFile } = session
  const gitStoreFile = join(gitStoreDirectory, 'routes')
  const program = [process.execPath, NO_DEBUGGER_FLAG, fileURLToPath(HELPER), gitSettingsFile].map(shellQuote).join(' ')
  const rules = [
    formatGitSetting('remote.origin.vcs', HELPER_NAME),
    // Git starts a helper as `git remote-NAME`, so an alias works whatever the PATH is.
    formatGitSetting(
      `alias.remote-${HELPER_NAME}`,
      `!run() { eval "$(NODE_OPTIONS= ${program} $PPID "$@" </dev/null)"; }; run`,
    ),
    // The store and its fallback fetch by URL, without the remote `origin`.
    formatGitSetting(includeKey(TERRAGRUNT_STORE_GLOB), gitStoreFile),
    formatGitSetting(includeKey(TERRAGRUNT_FALLBACK_GLOB), gitStoreFile),
    await writeTerragruntStoreRules(session),
  ]
  // The helper hands protocols other than http and ssh back to git, which would loop.
  const storeRules = routes
    .filter(({ prefix }) => /^(?:https?:|ssh:|[^/]*@)/.test(prefix))
    .map(({ prefix }) => formatGitSetting(`url.${HELPER_NAME}::${prefix}.insteadOf`, prefix))
  await writePublicFile(gitStoreFile, storeRules.join(''))
  await writePublicFile(gitHelperFile, rules.join(''))
  // Not GIT_CONFIG_COUNT, which scripts overwrite with their own settings.
  return { GIT_CONFIG_PARAMETERS: appendGitConfigParameters(listModuleGitConfigIncludes(session, env), env) }
}

/** Replaces `writeGitRemoteHelperRules` where no script can run. These rules lead straight to the forwarder. */
export async function writeGitInsteadOfRules(
  session: ExecSession,
  git: GitForwardingSettings,
  env: NodeJS.ProcessEnv,
): Promise<NodeJS.ProcessEnv> {
  if (git.routes.length === 0) return {}
  const user = readUserConfiguration(env)
  if (!isGitProtocolAllowed('http', user, env)) return {}
  const { gitConfigFile } = session
  const rules = formatForwardingGitConfig(listCatchAllGitRewriteRoutes(git, user), git, { user, env })
  await writeFile(gitConfigFile, rules + (await writeTerragruntStoreRules(session)), { mode: 0o600 })
  const directories = [...MODULE_INSTALL_DIRECTORY_GLOBS, ...inDataDirectory('modules/', env)]
  return buildGitConfigIncludeEnv(gitConfigFile, env, directories.map(includeKey))
}

/** The entries that `writeGitRemoteHelperRules` adds to `GIT_CONFIG_PARAMETERS`, for modules and their submodules. */
export function listModuleGitConfigIncludes({ gitHelperFile }: ExecSession, env: NodeJS.ProcessEnv): string[] {
  return [...INSTALLED_MODULE_CHECKOUT_GLOBS, ...inDataDirectory('modules/*', env)]
    .flatMap((tree) => [`${tree}/.git`, `${tree}/.git/modules/`])
    .concat(TERRAGRUNT_STORE_GLOB, TERRAGRUNT_CLONE_GLOB)
    .map((directory) => `${includeKey(directory)}=${gitHelperFile}`)
}

/** @returns the setting that includes them */
async function writeTerragruntStoreRules({ gitStoreDirectory: directory }: ExecSession): Promise<string> {
  await mkdir(directory, { mode: 0o755 })
  await chmod(directory, 0o755)
  for (const [name, text] of Object.entries(TERRAGRUNT_STORE_GIT_FILES))
    await writePublicFile(join(directory, name), text)
  return formatGitSetting('include.path', join(directory, TERRAGRUNT_STORE_MAIN_FILE))
}

/** Every user can read the file, whatever the umask is. */
async function writePublicFile(file: string, text: string): Promise<void> {
  await writeFile(file, text, { flag: 'wx', mode: 0o644 })
  await chmod(file, 0o644)
}

function includeKey(gitDirectory: string): string {
  return `includeIf.gitdir:**/${gitDirectory}.path`
}

function inDataDirectory(pattern: string, { TF_DATA_DIR: data }: NodeJS.ProcessEnv): string[] {
  return data ? [`${basename(data).replaceAll(/[=\n[\\]/g, '?')}/${pattern}`] : []
}

/** A module does not get the settings of the repository around it, such as the token of a CI job's checkout. */
function readUserConfiguration(env: NodeJS.ProcessEnv): GitConfigEntries {
  return parseGitConfigList(readGitOutput(['config', '--list', '--null'], { ...env, GIT_DIR: '/dev/null' }))
}
