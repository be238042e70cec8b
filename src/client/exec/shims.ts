import { execFile } from 'node:child_process'
import { mkdir, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { ENV_PRESERVING_EXEC_SCRIPT } from '../../base/runtime/env-preserving-exec.ts'
import { NO_DEBUGGER_FLAG } from '../../base/runtime/service-signals.ts'
import { shellQuote as quote } from '../../base/runtime/shell-quote.ts'
import { TERRAFORM_CLIS } from '../../terraform/protocol/client-configuration.ts'
import { TERRAGRUNT_FALLBACK_GLOB, TERRAGRUNT_STORE_GLOB } from '../../terraform/protocol/git-rules.ts'
import { findOnPath } from './child-process.ts'
import { CHDIR_OPTIONS } from './client-arguments.ts'
import { appendGitConfigParameters } from './git-configuration.ts'
import { listModuleGitConfigIncludes } from './git-module-rules.ts'
import { GIT_OPTIONS_WITH_VALUE } from './git-routing.ts'
import { DOWNLOADING_TERRAFORM_COMMANDS } from './run-client.ts'
import { type ExecSession, SAVED_NODE_OPTIONS_VARIABLE } from './session.ts'

const ROUTE_GIT = new URL(import.meta.url.endsWith('.ts') ? './route-git.ts' : './route-git.js', import.meta.url)
const TERRAGRUNT_HASH = '[A-Za-z0-9_-]'.repeat(27)
/**
 * Path fragments of the download directories of clients, of Terragrunt (wherever its cache is), and of the download
 * library that both use.
 */
const DOWNLOAD_DIRECTORIES = [
  '.terraform',
  '.terragrunt-cache',
  '.terragrunt-stack',
  TERRAGRUNT_STORE_GLOB.slice(0, -1),
  TERRAGRUNT_FALLBACK_GLOB,
  'terragrunt-cas-fetch-*',
  `${TERRAGRUNT_HASH}/${TERRAGRUNT_HASH}`,
  'getter[0-9]*/temp',
]
const PROBE_LIMIT_MS = 30_000
const OWN_GIT_PARAMETERS = `\${terramirror_own:+"GIT_CONFIG_PARAMETERS=$terramirror_own"}`

/**
 * Writes shims for `terraform`, `tofu`, `terragrunt` and `git` into the session, for each that is installed. If a call
 * downloads nothing, the shim replaces itself with the real program, as the caller would have started it.
 * @returns why shims cannot be used here, or undefined if they can
 * @throws plain system errors
 */
export async function writeShims(session: ExecSession, env: NodeJS.ProcessEnv): Promise<string | undefined> {
  // Programs cannot start a script in place of an .exe.
  if (process.platform === 'win32') return 'Windows has no shims'
  if (session.directory.includes(delimiter)) return `the path ${tmpdir()} has a colon; set TMPDIR to another directory`
  const write = async (file: string, lines: readonly string[]): Promise<void> => {
    const script = ['#!/bin/sh', 'set +aeu', ENV_PRESERVING_EXEC_SCRIPT, ...lines]
    await writeFile(file, `${script.join('\n')}\n`, { mode: 0o700 })
  }
  for (const directory of [session.clientShims, session.gitShims, session.terragruntShim]) await mkdir(directory)
  const shims = [
    ...Object.values(TERRAFORM_CLIS).map(
      ({ command }) => [session.clientShims, command, formatClientShim(command, session, env)] as const,
    ),
    [session.gitShims, 'git', formatGitShim(session, env)] as const,
    [session.terragruntShim, 'terragrunt', formatTerragruntShim(session)] as const,
  ]
  for (const [directory, name, lines] of shims) {
    const [file, real] = [join(directory, name), findOnPath(name)]
    if (real === undefined) continue
    // A link to the shim, or a copy of it, would find itself on the PATH.
    const choice = `case $0 in ${quote(file)}) terramirror_program=${name} ;; *) terramirror_program=${quote(real)} ;; esac`
    await write(file, [choice, ...lines])
  }

  const probe = join(session.directory, 'probe')
  await write(probe, ['terramirror_run'])
  // Rebuilding the environment takes twice its size, and the kernel's limit depends on the machine.
  const options = { env: { ...env, 'a-b': 'kept' }, timeout: PROBE_LIMIT_MS, maxBuffer: Number.POSITIVE_INFINITY }
  try {
    const { stdout } = await promisify(execFile)(probe, options)
    return stdout.includes('a-b=kept') ? undefined : '/bin/sh drops variables; install GNU env and sed'
  } catch (error) {
    const { code } = error as { code?: string | number }
    if (code === 126 || code === 'E2BIG') return 'the environment is too large for shims'
    return `no script can run in ${tmpdir()} (${code}); set TMPDIR to another directory`
  }
}

/** Version managers search the PATH for the real program too, and must not find a shim again. */
function removeFromPath(...shims: string[]): string[] {
  const directories = shims.map((each) => quote(`:${each}:`))
  return [
    'terramirror_path=:$PATH:',
    `for terramirror_shims in ${directories.join(' ')}; do`,
    '  while case $terramirror_path in *"$terramirror_shims"*) true ;; *) false ;; esac; do',
    `    terramirror_path=\${terramirror_path%%"$terramirror_shims"*}:\${terramirror_path#*"$terramirror_shims"}`,
    '  done',
    'done',
    `terramirror_path=\${terramirror_path#:}; terramirror_path=\${terramirror_path%:}`,
  ]
}

function formatClientShim(client: string, session: ExecSession, env: NodeJS.ProcessEnv): string[] {
  const { cliConfigFile, settingsFile, clientShims, gitShims, settings } = session
  const { name, value } = settings.configVariable
  return [
    ...removeFromPath(clientShims, gitShims, session.terragruntShim),
    ...defineSuspendRules(session, env),
    // Like `splitClientArguments`.
    'terramirror_command= terramirror_is_value=',
    'for terramirror_word; do',
    '  case $terramirror_is_value$terramirror_word in',
    `    ${CHDIR_OPTIONS.join(' | ')}) terramirror_is_value=-: ;;`,
    '    -*) terramirror_is_value= ;;',
    '    *) terramirror_command=$terramirror_word; break ;;',
    '  esac',
    'done',
    'for terramirror_word; do case $terramirror_word in -h | -help | --help) terramirror_command= ;; esac; done',
    'case "$terramirror_command $* " in providers*" lock "* | providers*" mirror "*) ;; providers*) terramirror_command= ;; esac',
    'case $terramirror_command in',
    `  ${DOWNLOADING_TERRAFORM_COMMANDS.join('|')}) set -- ${formatExecClient(session)} ;;`,
    // A provisioner may run another `init`, so the client shims stay on the PATH. They stay only once, or a version
    // manager that calls this shim back would loop forever. The absence of the git shim marks the second call.
    `  *) terramirror_client=$(PATH=$terramirror_path; command -v ${client})`,
    `    case :$PATH: in *${quote(`:${gitShims}:`)}*) ;; *) terramirror_client= ;; esac`,
    // Under Terragrunt, a provisioner that uses git runs in the directory of a module.
    '    terramirror_suspend_rules',
    '    case $terramirror_client in',
    '      "" | *=*) set -- "$terramirror_program" "$@" ;;',
    `      *) set -- "$terramirror_client" "$@"; terramirror_path=${quote(clientShims)}:$terramirror_path ;;`,
    '    esac ;;',
    'esac',
    `set -- ${OWN_GIT_PARAMETERS} "PATH=$terramirror_path" "$@"`,
    `if [ "$${name}" = ${quote(cliConfigFile)} ] && [ "$${name}" -ot ${quote(settingsFile)} ]; then`,
    `  set -- ${value === undefined ? `-u ${name}` : quote(`${name}=${value}`)} "$@"`,
    'fi',
    'terramirror_run $terramirror_unset "$@"',
  ]
}

/** Almost any command of Terragrunt may download a source. */
function formatTerragruntShim(session: ExecSession): string[] {
  return [
    ...removeFromPath(session.terragruntShim),
    'case $* in',
    '  -v | -version | --version | -h | -help | --help | hclfmt* | "hcl fmt"* | "hcl format"*)',
    '    terramirror_run "PATH=$terramirror_path" "$terramirror_program" "$@" ;;',
    `  *) terramirror_run ${formatExecClient(session)} ;;`,
    'esac',
  ]
}

/** The arguments of `env` that hand a shim's call to `exec-client`. */
function formatExecClient({ directory }: ExecSession): string {
  const [, program = ''] = process.argv
  // `env` would take a path with "=" for a variable.
  const node = process.execPath.includes('=') ? ['nice', '-n', '0', process.execPath] : [process.execPath]
  const command = [...node, program, 'exec-client', directory].map(quote).join(' ')
  return `\${NODE_OPTIONS:+NODE_OPTIONS= "${SAVED_NODE_OPTIONS_VARIABLE}=$NODE_OPTIONS"} ${command} "$terramirror_program" "$@"`
}

/**
 * Defines a shell function that removes the rules for module directories. Afterward, pass `$terramirror_unset` and
 * `OWN_GIT_PARAMETERS` to `terramirror_run`.
 */
function defineSuspendRules(session: ExecSession, env: NodeJS.ProcessEnv): string[] {
  return [
    `terramirror_unset= terramirror_own= terramirror_ours=${quote(appendGitConfigParameters(listModuleGitConfigIncludes(session, env), {}))}`,
    'terramirror_suspend_rules() {',
    '  case $GIT_CONFIG_PARAMETERS in *"$terramirror_ours"*) ;; *) return ;; esac',
    '  terramirror_own=" $GIT_CONFIG_PARAMETERS" terramirror_unset="-u GIT_CONFIG_PARAMETERS"',
    `  terramirror_own=\${terramirror_own%%" $terramirror_ours"*}\${terramirror_own#*" $terramirror_ours"}`,
    `  terramirror_own=\${terramirror_own# }; GIT_CONFIG_PARAMETERS=$terramirror_own`,
    '}',
  ]
}

/** Only the shim routes a download. Hooks and aliases keep the other shims and the rules for module directories. */
function formatGitShim(session: ExecSession, env: NodeJS.ProcessEnv): string[] {
  const { gitSettingsFile, gitShims } = session
  const command = [process.execPath, NO_DEBUGGER_FLAG, fileURLToPath(ROUTE_GIT), gitSettingsFile].map(quote).join(' ')
  return [
    ...removeFromPath(gitShims),
    ...defineSuspendRules(session, env),
    'terramirror_command= terramirror_is_value= terramirror_rules=',
    'terramirror_git() { PATH=$terramirror_path "$terramirror_program" "$@" </dev/null 2>/dev/null; }',
    // Succeeds if the call may download a module. The user's own repositories are left alone.
    'terramirror_examine() {',
    // Like `parseGitArguments`. Only git's own options remain as arguments.
    '  for terramirror_word; do',
    '    shift; [ "$terramirror_command" ] && continue',
    '    case $terramirror_is_value$terramirror_word in',
    `      ${GIT_OPTIONS_WITH_VALUE.join(' | ')}) terramirror_is_value=-: ;;`,
    '      -*) terramirror_is_value= ;;',
    '      *) terramirror_command=$terramirror_word; continue ;;',
    '    esac',
    '    set -- "$@" "$terramirror_word"',
    '  done',
    '  case $terramirror_command in',
    '    clone | config | fetch | ls-remote | remote) terramirror_suspend_rules ;;',
    // In the user's own repository, these start programs that may need the rules.
    '    pull | push | submodule) terramirror_git "$@" config remote.origin.vcs >/dev/null && terramirror_suspend_rules ;;',
    '  esac',
    '  case $terramirror_command in',
    '    clone | ls-remote) return 0 ;;',
    '    fetch | pull) ;;',
    '    submodule) [ -e "$(terramirror_git "$@" rev-parse --show-toplevel)/.gitmodules" ] || return 1 ;;',
    '    *) return 1 ;;',
    '  esac',
    `  terramirror_data=\${TF_DATA_DIR%/}`,
    // With the slash, a bare repository matches as a directory too.
    '  case $(terramirror_git "$@" rev-parse --absolute-git-dir)/ in',
    `    ${DOWNLOAD_DIRECTORIES.map((each) => `*/${each}/*`).join(' | ')} | */"\${terramirror_data##*/}"/modules/*) return 0 ;;`,
    '  esac',
    '  return 1',
    '}',
    `terramirror_examine "$@" && terramirror_rules=$(PATH=$terramirror_path NODE_OPTIONS= ${command} "$@" </dev/null)`,
    'set -- "PATH=$terramirror_path" "$terramirror_program" "$@"',
    'if [ -n "$terramirror_rules" ]; then',
    `  terramirror_count=\${GIT_CONFIG_COUNT:-0}`,
    '  set -- "GIT_CONFIG_KEY_$terramirror_count=include.path" "GIT_CONFIG_VALUE_$terramirror_count=$terramirror_rules" "$@"',
    '  set -- "GIT_CONFIG_COUNT=$((terramirror_count + 1))" "$@"',
    `  terramirror_hosts=\${no_proxy-$NO_PROXY}`,
    `  [ "$terramirror_hosts" = '*' ] || set -- "no_proxy=\${terramirror_hosts:+$terramirror_hosts,}127.0.0.1" "$@"`,
    'fi',
    `terramirror_run $terramirror_unset ${OWN_GIT_PARAMETERS} "$@"`,
  ]
}
