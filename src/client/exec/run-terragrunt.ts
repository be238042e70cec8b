import { execFile } from 'node:child_process'
import { createReadStream } from 'node:fs'
import { basename, delimiter, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { parseOrUndefined } from '../../base/errors.ts'
import type { TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import { DEFAULT_REGISTRIES, findClientByDefaultRegistry } from '../../terraform/protocol/default-registry.ts'
import { type Hostname, parseHostname } from '../../terraform/protocol/hostname.ts'
import { type CommandExitStatus, type ExecChildProcessRunner, findOnPath } from './child-process.ts'
import { identifyTerraformOrTofuBinary } from './run-client.ts'
import type { ExecSession } from './session.ts'
import {
  hasUserTfTokenForLoopback,
  isOwnTerragruntRegistryProxy,
  startTerragruntRegistryProxy,
} from './terragrunt-registry-proxy.ts'
import { readTerragruntUnits, type TerragruntUnit } from './terragrunt-units.ts'

/** A version manager may install the client first. */
const VERSION_LIMIT_MS = 300_000

interface Invocation {
  readonly args: readonly string[]
  readonly session: ExecSession
  readonly env: NodeJS.ProcessEnv
}

/**
 * Runs Terragrunt with its `tfr:///` sources redirected to the forwarder, and reports the sources that cannot be. `env`
 * already redirects the clients and git.
 * @throws the system error if Terragrunt cannot be started; MirrorError `STORAGE_FAILED`, `STORAGE_FULL`
 */
export async function runTerragrunt(
  argv: readonly string[],
  { session, runner, env: given }: { session: ExecSession; runner: ExecChildProcessRunner; env: NodeJS.ProcessEnv },
): Promise<CommandExitStatus> {
  // A version manager searches the PATH for the real program too, and must not find the shim again.
  const path = given.PATH?.split(delimiter).filter((each) => each !== session.terragruntShim)
  const env = { ...given, PATH: path?.join(delimiter) }
  const invocation = { args: argv.slice(1), session, env }
  const units = await readTerragruntUnits(resolve(findOption(invocation, 'working-dir') ?? ''), {
    isRecursive: isRecursive(invocation),
    env: { ...env, TG_FEATURE: listOptions(invocation, 'feature').join(',') },
  })
  const { registry, blocker } = await chooseRegistry(invocation, units)
  const source = findOption(invocation, 'source') ?? ''
  const [, ...optionHosts] = /^tfr:\/\/([^/@]+)\//.exec(source) ?? []
  const hosts = new Set(
    [...optionHosts, ...units.flatMap(({ hosts }) => hosts)].filter((host) => host !== session.settings.name),
  )
  const bypassed = [...hosts].map(
    (host) =>
      `any download from tfr://${host}/ (Terragrunt contacts that host itself; write tfr:/// and set TG_TF_DEFAULT_REGISTRY_HOST)`,
  )
  // The file of `--config` is not read, so it may have such a source.
  const isGiven = source.startsWith('tfr:///') || findOption(invocation, 'config') !== undefined
  if (blocker !== undefined && (isGiven || units.some(({ usesDefaultRegistry }) => usesDefaultRegistry)))
    bypassed.push(`any download from tfr:/// (${blocker})`)
  if (bypassed.length > 0) await session.addReport({ bypassed })

  await using opened = new AsyncDisposableStack()
  const variables = registry && (await startTerragruntRegistryProxy({ registry, session, env }, opened))
  const exitStatus = await runner.run(argv, { ...env, ...variables })
  // `--source` replaces the source of each unit. A failure to write must not replace the exit code.
  if (exitStatus !== 0 && source === '') {
    const { recordFailedTerragruntRequirements } = await import('./terragrunt-requirements.ts')
    await recordFailedTerragruntRequirements(units, { registry, session, env }).catch(() => undefined)
  }
  return exitStatus
}

/** The registry of `tfr:///`, or why it cannot be redirected. Neither if its requests already reach a mirror. */
async function chooseRegistry(
  invocation: Invocation,
  units: readonly TerragruntUnit[],
): Promise<{ registry?: Hostname; blocker?: string }> {
  const { session, env } = invocation
  const client = env.TG_TF_DEFAULT_REGISTRY_HOST ? undefined : await findClient(invocation, units)
  const host = env.TG_TF_DEFAULT_REGISTRY_HOST || (client && DEFAULT_REGISTRIES[client])
  if (!host) return { blocker: 'exec cannot tell which client the unit uses; set TG_TF_DEFAULT_REGISTRY_HOST' }
  if (host === session.settings.name || isOwnTerragruntRegistryProxy(host, env)) return {}
  const registry = parseOrUndefined(() => parseHostname(host))
  if (!registry || !session.settings.origins.includes(registry)) return { blocker: `the mirror does not serve ${host}` }
  // Elsewhere, Go either ignores the variables for certificates, or then no longer trusts the system's.
  if (process.platform !== 'linux') return { blocker: 'exec redirects it only on Linux' }
  if (session.directory.includes(delimiter)) return { blocker: 'TMPDIR has a colon' }
  if (hasUserTfTokenForLoopback(env)) return { blocker: 'TF_TOKEN_127_0_0_1 is set, and exec would replace it' }
  if (units.some(({ readsDefaultRegistry }) => readsDefaultRegistry))
    return { blocker: 'a unit reads TG_TF_DEFAULT_REGISTRY_HOST, and exec would replace it' }
  // The provider cache also applies the default registry to providers when it reads these files' constraints.
  const hasConstraints = findClientByDefaultRegistry(registry) && units.some(({ hasModuleFiles }) => hasModuleFiles)
  if (hasConstraints && isEnabled(invocation, 'provider-cache'))
    return { blocker: 'the provider cache would lock other constraints; turn it off' }
  return { registry }
}

/** The client whose registry is Terragrunt's default. Undefined if its name is unknown or inconclusive. */
async function findClient(
  invocation: Invocation,
  [unit]: readonly TerragruntUnit[],
): Promise<TerraformOrTofu | undefined> {
  const { session, env } = invocation
  const restored = session.restoreEnvironment(env)
  const { PATH = '' } = restored
  // With several units, Terragrunt ignores `terraform_binary`, and identifies the client only for its plugin cache.
  const isIdentified = !env.TF_PLUGIN_CACHE_DIR && !isEnabled(invocation, 'no-auto-provider-cache-dir')
  if (isRecursive(invocation) && !isIdentified) return 'terraform'
  const configured = isRecursive(invocation) ? [] : (unit?.clients ?? [])
  const chosen = findOption(invocation, 'tf-path') || findOption(invocation, 'tfpath')
  if (!chosen && (configured.length > 1 || findOption(invocation, 'config'))) return undefined
  const program = chosen || configured[0] || (findOnPath('tofu', PATH) ? 'tofu' : 'terraform')
  return (
    (await identifyScript(findOnPath(program, PATH), restored)) ??
    identifyTerraformOrTofuBinary(program, PATH) ??
    (['tofu', 'terraform'] as const).find((name) => basename(program).includes(name))
  )
}

/**
 * Identifies the client behind a script by its `-version` output, as Terragrunt does, because a script named
 * `terraform` may run OpenTofu. Undefined for other files.
 */
async function identifyScript(file: string | undefined, env: NodeJS.ProcessEnv): Promise<TerraformOrTofu | undefined> {
  if (file === undefined || (await text(createReadStream(file, { end: 1 })).catch(() => '')) !== '#!') return undefined
  const running = promisify(execFile)(file, ['-version'], {
    env: { ...env, CHECKPOINT_DISABLE: '1' },
    timeout: VERSION_LIMIT_MS,
  })
  running.child.stdin?.end()
  const [, product] = /^(OpenTofu|Terraform) v/m.exec((await running.catch(() => undefined))?.stdout ?? '') ?? []
  if (product === 'OpenTofu') return 'tofu'
  return product === 'Terraform' ? 'terraform' : undefined
}

/** Whether Terragrunt runs the units below its working directory. */
function isRecursive(invocation: Invocation): boolean {
  const isNamed = ownArguments(invocation).some((arg) => /^(?:-a|--graph|--filter.*|run-all|stack)$/s.test(arg))
  return isNamed || isEnabled(invocation, 'all') || findOption(invocation, 'filter') !== undefined
}

/** The values of a Terragrunt option, from its variable and then its flags, including their deprecated names. */
function listOptions(invocation: Invocation, name: string): string[] {
  const own = ownArguments(invocation)
  const flagValues = own.flatMap((arg, index) => {
    const [, flag, value] = /^--?(?:terragrunt-)?([^=]*)(?:=(.*))?/s.exec(arg) ?? []
    return flag === name ? (value ?? own[index + 1] ?? '') : []
  })
  const variable = name.toUpperCase().replaceAll('-', '_')
  const variableValue = invocation.env[`TG_${variable}`] || invocation.env[`TERRAGRUNT_${variable}`]
  return variableValue ? [variableValue, ...flagValues] : flagValues
}

function findOption(invocation: Invocation, name: string): string | undefined {
  return listOptions(invocation, name).at(-1)
}

/** The arguments after `--` are for the client. */
function ownArguments({ args }: Invocation): readonly string[] {
  return args.includes('--') ? args.slice(0, args.indexOf('--')) : args
}

function isEnabled(invocation: Invocation, name: string): boolean {
  return !/^(?:0|f|false)$/i.test(findOption(invocation, name) ?? 'false')
}
