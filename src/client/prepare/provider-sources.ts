import { readdirSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { type ParsedCliConfig, parseCliConfig } from '../../terraform/hcl/cli-config/cli-config.ts'
import { createHcl1Argument, createHcl1Block, formatHcl1 } from '../../terraform/hcl/cli-config/hcl1-format.ts'
import { parseHcl1 } from '../../terraform/hcl/cli-config/hcl1-syntax.ts'
import { InstallationMethodMatcher } from '../../terraform/hcl/cli-config/installation-patterns.ts'
import { TERRAFORM_CLIS } from '../../terraform/protocol/client-configuration.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { ExecSessionSettings } from '../exec/session.ts'
import { findTerraformUserDirectory } from '../exec/user-cli-configuration.ts'
import { findHomeDirectory } from '../user-directories.ts'
import type { ParsedInitCommand } from './init-command.ts'

type Forwarded = Pick<ExecSessionSettings, 'url' | 'origins'>

/** Where one `init` looks for providers, by the CLI configuration that `exec` wrote. */
export class ProviderInstallationSources {
  readonly #init: ParsedInitCommand
  readonly #text: string
  readonly #settings: ParsedCliConfig
  readonly #mirror: Forwarded

  constructor(init: ParsedInitCommand, cliConfiguration: string, mirror: Forwarded) {
    this.#mirror = mirror
    this.#init = init
    this.#text = cliConfiguration
    this.#settings = parseCliConfig(cliConfiguration, init.client)
  }

  /** Why one more filesystem mirror could change the result of this `init`; undefined if it cannot. */
  findBlocker(env: NodeJS.ProcessEnv): string | undefined {
    const { pluginCache } = this.#settings
    if (!this.#init.hasOnlySafeOptions) return 'init has an option that may change where providers come from'
    if (this.#init.isDataDirectoryAmbiguous) return 'TF_DATA_DIR starts with ".." below a symbolic link'
    if (pluginCache?.text || withoutTerragruntPluginCache(env).TF_PLUGIN_CACHE_DIR)
      return 'a plugin cache directory is set'
    return this.#findOverride(env)
  }

  /** Clients expand variables in `plugin_cache_dir`. */
  findPluginCache(env: NodeJS.ProcessEnv): string | undefined {
    const configured = this.#settings.pluginCache?.text.replaceAll(/\$\{?(\w+)\}?/g, (_, name) => env[name] ?? '')
    const path = env.TF_PLUGIN_CACHE_DIR || configured
    return path && resolve(this.#init.directory, path)
  }

  /** Whether the client can get this provider only through the forwarder. */
  needsMirror(address: ProviderAddress, env: NodeJS.ProcessEnv): boolean {
    return !this.#init.hasPluginDirectory && !this.findOtherSource(address) && !this.#findOverride(env)
  }

  #findOverride(env: NodeJS.ProcessEnv): string | undefined {
    const { installations, faults } = this.#settings
    if (faults.length > 0 || installations.length > 1) return 'the CLI configuration has errors'
    if (installations.some(({ overrides }) => overrides.size > 0)) return 'the CLI configuration has dev_overrides'
    // A provider_installation block turns these off.
    const implied = installations.length > 0 ? undefined : listImpliedMirrors(this.#init, env).find(hasProviders)
    return implied && `${implied} contains providers`
  }

  /** Why the client might not get this provider from the forwarder; undefined if it gets it from there alone. */
  findOtherSource(address: ProviderAddress): string | undefined {
    const { installations } = this.#settings
    if (!this.#mirror.origins.includes(address.hostname)) return 'the mirror does not serve its registry'
    if (!this.#isForwarded(address.hostname)) return "your host block or Terragrunt's provider cache installs it"
    const rules = new InstallationMethodMatcher(TERRAFORM_CLIS[this.#init.client].registry)
    const matching = installations[0]?.methods.filter((method) => rules.matches(method, address))
    const isDirect = matching === undefined || (matching.length > 0 && matching.every(({ kind }) => kind === 'direct'))
    return isDirect ? undefined : 'provider_installation in the CLI configuration has another source for it, or none'
  }

  /** The CLI configuration with one source of providers: the registries of the mirror, below another URL. */
  withRegistry(url: string): string {
    const { url: forwarder, origins } = this.#mirror
    const { items } = parseHcl1(this.#text.replaceAll(`${forwarder}v1/providers/`, url)).root
    const toPattern = (origin: string) => `${origin}/*/*`
    const direct = [
      createHcl1Argument('include', origins.map(toPattern)),
      createHcl1Argument('exclude', origins.filter((origin) => !this.#isForwarded(origin)).map(toPattern)),
    ]
    return formatHcl1([
      ...items.filter(({ keys }) => keys[0] !== 'provider_installation'),
      createHcl1Block(['provider_installation'], [createHcl1Block(['direct'], direct)]),
    ])
  }

  /** The CLI configuration with a filesystem mirror before all other sources. */
  withFilesystemMirror(path: string): string {
    const { items } = parseHcl1(this.#text).root
    const block = items.find(({ keys }) => keys[0] === 'provider_installation')
    const methods = block?.value.kind === 'object' ? block.value.items : [createHcl1Block(['direct'], [])]
    const mirror = createHcl1Block(['filesystem_mirror'], [createHcl1Argument('path', path)])
    return formatHcl1([
      ...items.filter((item) => item !== block),
      createHcl1Block(['provider_installation'], [mirror, ...methods]),
    ])
  }

  #isForwarded(origin: string): boolean {
    const service = `${this.#mirror.url}v1/providers/${origin}/`
    return this.#settings.hosts.some(({ services }) => services.get('providers.v1')?.text === service)
  }
}

/**
 * Terragrunt gives OpenTofu a plugin cache by default. A client would fill it with links to the offered directories,
 * which are gone afterward. A cache that the user chose stays, since the user may rely on its contents.
 */
export function withoutTerragruntPluginCache(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const { TF_PLUGIN_CACHE_DIR: directory = '', ...rest } = env
  return /[\\/]terragrunt(?:-cache)?[\\/]providers$/.test(directory) ? rest : env
}

/** The directories that clients search when the CLI configuration has no `provider_installation` block. */
function listImpliedMirrors({ directory }: ParsedInitCommand, env: NodeJS.ProcessEnv): string[] {
  const data = [
    env.XDG_DATA_HOME || join(findHomeDirectory(), '.local/share'),
    ...(env.XDG_DATA_DIRS || '/usr/local/share:/usr/share').split(delimiter),
  ]
  return [
    join(directory, 'terraform.d'),
    'terraform.d',
    findTerraformUserDirectory(),
    ...data.flatMap((each) => [join(each, 'terraform'), join(each, 'opentofu')]),
    ...[findHomeDirectory(), '/'].map((each) => join(each, 'Library/Application Support/io.terraform')),
    ...(env.APPDATA ? [join(env.APPDATA, 'HashiCorp/Terraform')] : []),
  ].map((each) => join(each, 'plugins'))
}

/** Providers are at `HOST/NAMESPACE/TYPE`. A credentials helper, even one in `OS_ARCH`, is not that deep. */
function hasProviders(directory: string): boolean {
  return listPaths(directory).flatMap(listPaths).flatMap(listPaths).length > 0
}

/** Empty for anything but a readable directory. */
function listPaths(directory: string): string[] {
  return tryOrUndefined(() => readdirSync(directory).map((name) => join(directory, name))) ?? []
}
