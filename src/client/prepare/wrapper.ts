import { execFile } from 'node:child_process'
import { readFile, stat, writeFile } from 'node:fs/promises'
import { type ExecChildProcessRunner, findOnPath } from '../exec/child-process.ts'
import { splitClientArguments } from '../exec/client-arguments.ts'
import { resolveWindowsCommand } from '../exec/windows-command.ts'
import { isTerraformOrTofuBinary } from './client-binary.ts'
import type { ParsedInitCommand } from './init-command.ts'
import { withoutTerragruntPluginCache } from './provider-sources.ts'

/** A script may use these for `init` alone, so that no other command shows them. */
const SETTINGS = /TF_DATA_DIR|TF_PLUGIN_CACHE_DIR|TF_CLI_CONFIG_FILE|TF_CLI_ARGS|-chdir|-lockfile|-plugin-dir/
/** The prepared providers wait in that directory. */
const DATA_DIRECTORY = /\B\.terraform(?![\w.-])/
const PROBED_VARIABLES = ['TF_DATA_DIR', 'TF_CLI_ARGS', 'TF_CLI_ARGS_init', 'PWD']
const MAX_SCRIPT_BYTES = 100_000
const PROBE_LIMIT_MS = 30_000

interface Probe {
  readonly runner: ExecChildProcessRunner
  readonly env: NodeJS.ProcessEnv
}

/** False only if the command is certain to start the client's own binary. */
export async function mayBeTerraformWrapper({ argv }: ParsedInitCommand, env: NodeJS.ProcessEnv): Promise<boolean> {
  const file =
    process.platform === 'win32' ? resolveWindowsCommand(argv, env)?.file : findOnPath(argv[0] ?? '', env.PATH)
  return file === undefined || !(await isTerraformOrTofuBinary(file).catch(() => false))
}

/** Why a wrapper may make the client use other files than the prepared ones. Undefined if nothing suggests that. */
export async function findWrapperIncompatibility(init: ParsedInitCommand, probe: Probe): Promise<string | undefined> {
  const file = findOnPath(init.argv[0] ?? '', probe.env.PATH)
  if (file === undefined || process.platform === 'win32') return undefined
  const text = (await stat(file)).size < MAX_SCRIPT_BYTES ? await readFile(file, 'utf8') : ''
  const [setting] = SETTINGS.exec(text) ?? []
  if (setting !== undefined) return `the client is started by a script that uses ${setting}`
  if (DATA_DIRECTORY.test(text) && /\b(?:rm|remove|mv\b)/.test(text))
    return 'the client is started by a script that may delete .terraform'
  if (await receivesSettings(init, probe)) return undefined
  return 'the client is started by a wrapper that may change its directories, arguments or CLI configuration'
}

/**
 * Clients expand variables in `plugin_cache_dir`, and print the path if they cannot open it. That shows the environment
 * behind any wrapper. They do not print it if the wrapper sets a plugin cache or another CLI configuration.
 */
async function receivesSettings({ argv: [program = '', ...given] }: ParsedInitCommand, probe: Probe): Promise<boolean> {
  const config = `${probe.env.TF_CLI_CONFIG_FILE}.probe`
  const env: NodeJS.ProcessEnv = {
    ...withoutTerragruntPluginCache(probe.env),
    TF_CLI_CONFIG_FILE: config,
    CHECKPOINT_DISABLE: '1',
    PWD: process.cwd(),
  }
  const formatPath = (expand: (name: string) => string) => `/dev/null/${PROBED_VARIABLES.map(expand).join('|')}|`
  await writeFile(config, `plugin_cache_dir = "${formatPath((name) => `$${name}`)}"\n`)
  // A version manager may choose the client by that directory.
  const { chdir } = splitClientArguments(given)
  const args = chdir ? [`-chdir=${chdir}`, 'version'] : ['version']
  const options = { env, signal: probe.runner.interrupted, timeout: PROBE_LIMIT_MS }
  const output = await new Promise<string>((resolve) => {
    execFile(program, args, options, (_, stdout, stderr) => resolve(stdout + stderr)).stdin?.end()
  })
  return output.includes(formatPath((name) => env[name] ?? ''))
}
