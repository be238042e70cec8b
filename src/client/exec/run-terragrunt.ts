import { delimiter, resolve } from 'node:path'
import { parseOrUndefined } from '../../base/errors.ts'
import { DEFAULT_REGISTRIES, findClientByDefaultRegistry } from '../../terraform/protocol/default-registry.ts'
import { type Hostname, parseHostname } from '../../terraform/protocol/hostname.ts'
import type { CommandExitStatus, ExecChildProcessRunner } from './child-process.ts'
import type { ExecSession } from './session.ts'
import { TerragruntClientFinder } from './terragrunt-client.ts'
import {
  findTerragruntOption,
  isRecursiveRun,
  isTerragruntOptionEnabled,
  listTerragruntOptions,
  type TerragruntInvocation,
} from './terragrunt-invocation.ts'
import {
  hasUserTfTokenForLoopback,
  isOwnTerragruntRegistryProxy,
  startTerragruntRegistryProxy,
} from './terragrunt-registry-proxy.ts'
import { readTerragruntUnits, type TerragruntUnit } from './terragrunt-units.ts'

const SET_REGISTRY = `set TG_TF_DEFAULT_REGISTRY_HOST to ${DEFAULT_REGISTRIES.terraform} or ${DEFAULT_REGISTRIES.tofu}`
const UNKNOWN_VERSION_BLOCKER = `exec cannot tell which registry Terragrunt uses, because it reports no version; ${SET_REGISTRY}`
const UNKNOWN_CLIENT_BLOCKER = `exec cannot tell which client all units use; run each client's units separately, or ${SET_REGISTRY}`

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
  const [program = '', ...args] = argv
  const invocation = { program, args, session, env }
  const units = await readTerragruntUnits(resolve(findTerragruntOption(invocation, 'working-dir') ?? ''), {
    isRecursive: isRecursiveRun(invocation),
    env: { ...env, TG_FEATURE: listTerragruntOptions(invocation, 'feature').join(',') },
  })
  const clients = new TerragruntClientFinder(invocation, units)
  const { registry, blocker } = await chooseRegistry(invocation, units, clients)
  const source = findTerragruntOption(invocation, 'source') ?? ''
  const [, ...optionHosts] = /^tfr:\/\/([^/@]+)\//.exec(source) ?? []
  const hosts = new Set(
    [...optionHosts, ...units.flatMap(({ hosts }) => hosts)].filter((host) => host !== session.settings.name),
  )
  const bypassed = [...hosts].map(
    (host) =>
      `any download from tfr://${host}/ (Terragrunt contacts that host itself; write tfr:/// and set TG_TF_DEFAULT_REGISTRY_HOST)`,
  )
  // The file of `--config` is not read, so it may have such a source.
  const isGiven = source.startsWith('tfr:///') || findTerragruntOption(invocation, 'config') !== undefined
  if (blocker !== undefined && (isGiven || units.some(({ usesDefaultRegistry }) => usesDefaultRegistry)))
    bypassed.push(`any download from tfr:/// (${blocker})`)
  if (bypassed.length > 0) await session.addReport({ bypassed })

  await using opened = new AsyncDisposableStack()
  const variables = registry && (await startTerragruntRegistryProxy({ registry, clients, session, env }, opened))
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
  invocation: TerragruntInvocation,
  units: readonly TerragruntUnit[],
  clients: TerragruntClientFinder,
): Promise<{ registry?: Hostname; blocker?: string }> {
  const { session, env } = invocation
  const client = env.TG_TF_DEFAULT_REGISTRY_HOST ? undefined : await clients.findForRegistry()
  if (client === 'unknownVersion') return { blocker: UNKNOWN_VERSION_BLOCKER }
  const host = env.TG_TF_DEFAULT_REGISTRY_HOST || (client && DEFAULT_REGISTRIES[client])
  if (!host) return { blocker: UNKNOWN_CLIENT_BLOCKER }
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
  if (hasConstraints && isTerragruntOptionEnabled(invocation, 'provider-cache'))
    return { blocker: 'the provider cache would lock other constraints; turn it off' }
  return { registry }
}
