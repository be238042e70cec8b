import { writeFile } from 'node:fs/promises'
import { basename } from 'node:path'
import { fileURLToPath } from 'node:url'
import { shellQuote } from '../../base/runtime/shell-quote.ts'
import { MODULE_DIRECTORIES } from '../../terraform/protocol/git-rules.ts'
import { findGitVersionProblem } from '../../terraform/protocol/git-version.ts'
import {
  addGitParameters,
  allowsProtocol,
  formatGitConfiguration,
  formatLfsFilters,
  formatSetting,
  type GitConfiguration,
  type GitSettings,
  includeGitConfiguration,
  listSafeRoutes,
  parseGitConfiguration,
  queryGit,
} from './git-configuration.ts'
import type { Session } from './session.ts'

/*
 * The rules for a git that no shim starts. They apply only where clients and Terragrunt put modules.
 */

const HELPER = new URL(`./git-remote-helper.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`, import.meta.url)
/** Git checks a helper's name against the allowed protocols. It allows this one even for submodules, and has no such helper. */
const HELPER_NAME = 'ssh'
/** The first version with `includeIf "hasconfig:…"`. */
const HASCONFIG = { major: 2, minor: 36 }

/**
 * Writes rules that hand connections to the remote helper, which decides as the shim does. Resolves to the variables that apply them.
 * @throws plain system errors
 */
export async function writeHelperRules(
  session: Session,
  { routes }: GitSettings,
  env: NodeJS.ProcessEnv,
): Promise<NodeJS.ProcessEnv> {
  if (routes.length === 0) return {}
  const [version, user] = [queryGit(['version'], env), readUserConfiguration(env)]
  if (findGitVersionProblem(version) || !allowsProtocol(HELPER_NAME, user, env)) return {}
  const { gitConfigFile, gitRemoteFile } = session
  const prefixes = routes.map(({ prefix }) => prefix)
  // An older git can choose a helper for some URLs only by rewriting them.
  const rules = findGitVersionProblem(version, HASCONFIG)
    ? [
        defineHelper(session, gitConfigFile),
        ...prefixes.map((prefix) => formatSetting(`url.${HELPER_NAME}::${prefix}.insteadOf`, prefix)),
        ...formatLfsFilters(user, 'unset GIT_CONFIG_PARAMETERS'),
      ]
    : [
        defineHelper(session),
        ...prefixes
          .flatMap(toGlobs)
          .map((glob) => formatSetting(`includeIf.hasconfig:remote.*.url:${glob}.path`, gitRemoteFile)),
      ]
  await writeFile(gitConfigFile, rules.join(''))
  await writeFile(gitRemoteFile, formatSetting('remote.origin.vcs', HELPER_NAME))
  // Not GIT_CONFIG_COUNT, which scripts overwrite with their own settings.
  return { GIT_CONFIG_PARAMETERS: addGitParameters(listModuleIncludes(session, env), env) }
}

/** As `writeHelperRules`, for where no script can run. These rules lead straight to the forwarder. */
export async function writeStaticRules(
  { gitConfigFile }: Session,
  git: GitSettings,
  env: NodeJS.ProcessEnv,
): Promise<NodeJS.ProcessEnv> {
  if (git.routes.length === 0) return {}
  const user = readUserConfiguration(env)
  if (!allowsProtocol('http', user, env)) return {}
  await writeFile(gitConfigFile, formatGitConfiguration(listSafeRoutes(git, user), git, { user, env }), { mode: 0o600 })
  return includeGitConfiguration(gitConfigFile, env, listIncludeKeys(env))
}

/** The entries that `writeHelperRules` adds to `GIT_CONFIG_PARAMETERS`. */
export function listModuleIncludes({ gitConfigFile }: Session, env: NodeJS.ProcessEnv): string[] {
  return listIncludeKeys(env).map((key) => `${key}=${gitConfigFile}`)
}

/** The conditions are not in a file, because another user's git would fail everywhere on a file that it cannot read. */
function listIncludeKeys({ TF_DATA_DIR: data }: NodeJS.ProcessEnv): string[] {
  const own = data ? [`${basename(data).replaceAll(/[=\n[\\]/g, '?')}/modules`] : []
  return [...MODULE_DIRECTORIES, ...own].map((directory) => `includeIf.gitdir:**/${directory}/.path`)
}

/** A module does not get the settings of the repository around it, such as the token of a CI job's checkout. */
function readUserConfiguration(env: NodeJS.ProcessEnv): GitConfiguration {
  return parseGitConfiguration(queryGit(['config', '--list', '--null'], { ...env, GIT_DIR: '/dev/null' }))
}

/** Git starts a helper as `git remote-NAME`, so an alias works whatever the PATH is. */
function defineHelper({ gitSettingsFile }: Session, rulesFile = ''): string {
  const program = [process.execPath, fileURLToPath(HELPER), gitSettingsFile].map(shellQuote).join(' ')
  const call = `NODE_OPTIONS= ${program} $PPID "$1" "$2" ${shellQuote(rulesFile)} </dev/null`
  return formatSetting(`alias.remote-${HELPER_NAME}`, `!connect() { eval "$(${call})"; }; connect`)
}

/** The patterns for the URLs that begin with `prefix`, also with credentials. */
function toGlobs(prefix: string): string[] {
  const literal = prefix.replaceAll(/[*?[\\]/g, '\\$&')
  return [...new Set([literal, literal.replace('https://', '$&*@')])].flatMap((start) => [`${start}*`, `${start}*/**`])
}
