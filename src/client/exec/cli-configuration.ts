import { parseJsonObject } from '../../base/json.ts'
import { type ParsedCliConfig, parseCliConfig } from '../../terraform/hcl/cli-config/cli-config.ts'
import { createHcl1Argument, createHcl1Block, formatHcl1 } from '../../terraform/hcl/cli-config/hcl1-format.ts'
import type { Hcl1Item } from '../../terraform/hcl/cli-config/hcl1-tree.ts'
import { readHcl1Map, readHcl1StringList } from '../../terraform/hcl/cli-config/hcl1-values.ts'
import {
  formatInstallationPattern,
  parseInstallationPattern,
} from '../../terraform/hcl/cli-config/installation-patterns.ts'
import { TERRAFORM_CLIS, type TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import { displayHostname, type Hostname } from '../../terraform/protocol/hostname.ts'
import { readTfTokenVariables } from '../registry-tokens.ts'
import { discoverServices } from './service-discovery.ts'
import type { ExecSession, ExecSessionSettings } from './session.ts'

const DISCOVERY_LIMIT_MS = 3_000

export interface CliRedirectionParts {
  readonly client: TerraformOrTofu
  readonly session: Pick<ExecSession, 'loadResult' | 'storeResult'> & {
    readonly settings: Pick<ExecSessionSettings, 'url' | 'origins' | 'isImplied'>
  }
  /** The environment of the client. */
  readonly env: NodeJS.ProcessEnv
  readonly warn: (text: string) => void
}

/**
 * The user's CLI configuration, with every origin pointed at the forwarder. It uses `host` blocks because, unlike a
 * network mirror, they accept plain HTTP. Credentials, the plugin cache, local mirrors, overrides and all else are
 * kept.
 * A built-in mirror that is only the default does not replace the user's remote mirror, which may have a policy or
 * private providers.
 */
export async function redirectCliConfiguration(
  user: readonly Hcl1Item[],
  redirection: CliRedirectionParts,
): Promise<Hcl1Item[]> {
  const { client, session, env } = redirection
  const { isImplied } = session.settings
  const settings = parseCliConfig(formatHcl1(user), client)
  const origins = (session.settings.origins as Hostname[]).filter(
    (origin) => !isImplied || !isRegistryOverriddenByHostBlock(origin, settings, env),
  )
  const kept = user.flatMap((item) => {
    const name = item.keys[0]?.toLowerCase()
    if (name === 'provider_installation' && !isImplied) return [redirectInstallation(item, client, origins)]
    if (name !== 'host') return [item]
    return readHcl1Map({ kind: 'object', items: [item], line: 0 }, 'host')
      .filter(({ text }) => !origins.some((origin) => isLabelOf(origin, text)))
      .map(({ text, value }) => ({ ...item, keys: ['host', text], value }))
  })
  return [...kept, ...(await Promise.all(origins.map((origin) => createHostBlock(origin, settings, redirection))))]
}

/** Whether the user's `host` block replaces a public registry. The built-in mirror serves others only on request. */
export function isRegistryOverriddenByHostBlock(
  origin: Hostname,
  { hosts }: ParsedCliConfig,
  env: NodeJS.ProcessEnv,
): boolean {
  return isPublicRegistry(origin) && !isTerragruntCache(env) && hosts.some(({ label }) => isLabelOf(origin, label))
}

/** A remote mirror would get requests before the `host` block, so the redirected origins move to `direct`. */
function redirectInstallation(block: Hcl1Item, client: TerraformOrTofu, origins: readonly Hostname[]): Hcl1Item {
  if (block.value.kind !== 'object') return block
  const methods = block.value.items.flatMap((method) => {
    const { keys, value } = method
    if (value.kind !== 'object' || !['network_mirror', 'oci_mirror'].includes(keys[0] ?? '')) return [method]
    const [include = [], exclude = []] = ['include', 'exclude'].map((name) =>
      readHcl1StringList(value, name).map(({ text }) => text),
    )
    const taken = (include.length === 0 ? ['*/*/*'] : include).flatMap((text) => {
      const pattern = parseInstallationPattern(text, TERRAFORM_CLIS[client].registry)
      if (typeof pattern === 'string') return []
      const hosts = origins.filter((origin) => ['*', origin].includes(pattern.hostname))
      return hosts.map((hostname) => formatInstallationPattern({ ...pattern, hostname }))
    })
    if (taken.length === 0) return [method]
    const rest = value.items.filter((item) => item.keys[0]?.toLowerCase() !== 'exclude')
    return [
      createHcl1Block(['direct'], [createHcl1Argument('include', taken), createHcl1Argument('exclude', exclude)]),
      createHcl1Block(keys, [...rest, createHcl1Argument('exclude', [...exclude, ...taken])]),
    ]
  })
  return createHcl1Block(block.keys, methods)
}

async function createHostBlock(
  origin: Hostname,
  settings: ParsedCliConfig,
  redirection: CliRedirectionParts,
): Promise<Hcl1Item> {
  const { session, env } = redirection
  const given = await findOtherServices(origin, settings, redirection)
  // Terragrunt's provider cache must see the client's requests. It forwards them by the configuration that it read.
  const services = {
    ...given,
    'providers.v1':
      (isTerragruntCache(env) && given['providers.v1']) || `${session.settings.url}v1/providers/${origin}/`,
    'modules.v1': `${session.settings.url}v1/modules/${origin}/`,
  }
  const items = Object.entries(services).map(([name, url]) => createHcl1Argument(name, url))
  return createHcl1Block(['host', displayHostname(origin)], [createHcl1Block(['services'], items)])
}

/**
 * A `host` block replaces all services of its host, including remote state and runs. Those need a token, so service
 * discovery runs only for a host for which the user may have one.
 */
async function findOtherServices(
  origin: Hostname,
  { hosts, credentials, hasCredentialsHelper }: ParsedCliConfig,
  { session, env, warn }: CliRedirectionParts,
): Promise<Record<string, string>> {
  const own = hosts.filter(({ label }) => isLabelOf(origin, label))
  if (own.length > 0)
    return Object.fromEntries(own.flatMap(({ services }) => [...services].map(([name, { text }]) => [name, text])))
  const hasToken =
    // HCP Terraform also takes a token from a `cloud` block or from `-backend-config`.
    /^app\.(?:\w+\.)?terraform\.io$/.test(origin) ||
    hasCredentialsHelper ||
    credentials.some(({ label }) => isLabelOf(origin, label)) ||
    readTfTokenVariables(env).has(origin) ||
    !!env.TFE_TOKEN
  if (!hasToken || isPublicRegistry(origin)) return {}
  const key = `services of ${origin}`
  const known = parseJsonObject((await session.loadResult(key)) ?? '') as Record<string, string> | undefined
  const services = known ?? (await discoverOtherServices(origin, warn))
  if (known === undefined) await session.storeResult(key, JSON.stringify(services))
  return services
}

async function discoverOtherServices(
  origin: Hostname,
  warn: CliRedirectionParts['warn'],
): Promise<Record<string, string>> {
  try {
    const { services } = await discoverServices(origin, AbortSignal.timeout(DISCOVERY_LIMIT_MS))
    const { 'providers.v1': _, ...others } = services
    return others
  } catch (error) {
    warn(
      `${origin} offers only providers and modules to "init", because its service discovery failed: ${(error as Error).message}`,
    )
    return {}
  }
}

function isTerragruntCache(env: NodeJS.ProcessEnv): boolean {
  return Object.entries(env).some(([name, value]) => name.startsWith('TF_TOKEN_') && value?.startsWith('x-api-key:'))
}

function isPublicRegistry(origin: Hostname): boolean {
  return Object.values(TERRAFORM_CLIS).some(({ registry }) => registry === origin)
}

function isLabelOf(origin: Hostname, label: string): boolean {
  return [origin, displayHostname(origin)].includes(label.toLowerCase().replace(/:443$/, ''))
}
