import { execFile } from 'node:child_process'
import { createReadStream } from 'node:fs'
import { basename } from 'node:path'
import { text } from 'node:stream/consumers'
import { getOrCompute } from '../../base/get-or-compute.ts'
import type { TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import { compareVersions, parseVersion, type Version } from '../../terraform/protocol/versions/version.ts'
import { findOnPath } from './child-process.ts'
import { identifyTerraformOrTofuBinary } from './run-client.ts'
import {
  findTerragruntOption,
  isRecursiveRun,
  isTerragruntOptionEnabled,
  type TerragruntInvocation,
} from './terragrunt-invocation.ts'
import type { TerragruntUnit } from './terragrunt-units.ts'

/** A version manager may install the program first. */
const VERSION_LIMIT_MS = 300_000

/** The first version of Terragrunt with each behavior. */
const SINCE = {
  readsTofuFiles: '1.1.4' as Version,
  providerCacheIdentifiesClient: '1.1.5' as Version,
  assumesTofu: '1.2.0-rc2' as Version,
  identifiesClientOfEachUnit: '1.2.3' as Version,
}
const OLDEST = '0.0.0' as Version

/** Undefined if the client is unknown. */
type Client = TerraformOrTofu | undefined

/** Finds the client that one run of Terragrunt follows. It starts a program at most once, and only if that decides. */
export class TerragruntClientFinder {
  readonly #invocation: TerragruntInvocation
  readonly #units: readonly TerragruntUnit[]
  /** The environment without the shims. */
  readonly #env: NodeJS.ProcessEnv
  readonly #outputs = new Map<string, Promise<string>>()

  constructor(invocation: TerragruntInvocation, units: readonly TerragruntUnit[]) {
    this.#invocation = invocation
    this.#units = units
    this.#env = invocation.session.restoreEnvironment(invocation.env)
  }

  /**
   * The client whose registry `tfr:///` means. Undefined if it is unknown or not the same for all units, and
   * `unknownVersion` if it depends on a version that Terragrunt does not report.
   */
  async findForRegistry(): Promise<Client | 'unknownVersion'> {
    const invocation = this.#invocation
    const ofUnits = await this.#findCommonClient()
    if (!isRecursiveRun(invocation)) return ofUnits

    // With several units, older versions ignore `terraform_binary`, and identify the client only to set up a cache.
    const atStart = await this.#findClient([])
    const addsPluginCache =
      !invocation.env.TF_PLUGIN_CACHE_DIR && !isTerragruntOptionEnabled(invocation, 'no-auto-provider-cache-dir')
    const hasProviderCache = isTerragruntOptionEnabled(invocation, 'provider-cache')
    const predict = (version: Version): Client => {
      if (isAtLeast(version, SINCE.identifiesClientOfEachUnit)) return ofUnits
      if (addsPluginCache) return atStart
      if (hasProviderCache && isAtLeast(version, SINCE.providerCacheIdentifiesClient)) return atStart
      return isAtLeast(version, SINCE.assumesTofu) ? 'tofu' : 'terraform'
    }
    const isSameInEveryVersion = [OLDEST, ...Object.values(SINCE)].every((version) => predict(version) === ofUnits)
    if (isSameInEveryVersion) return ofUnits
    const version = await this.#readVersion()
    return version === undefined ? 'unknownVersion' : predict(version)
  }

  /** The client whose CLI configuration has the registry's token. */
  async findForCredentials(): Promise<TerraformOrTofu> {
    if ((await this.#findCommonClient()) === 'terraform') return 'terraform'
    const version = await this.#readVersion()
    const readsOnlyTerraformFiles = version !== undefined && !isAtLeast(version, SINCE.readsTofuFiles)
    return readsOnlyTerraformFiles ? 'terraform' : 'tofu'
  }

  /** The client of the units that have a `tfr:///` source. If none is known to have one, any of them may. */
  async #findCommonClient(): Promise<Client> {
    const hasSourceOption = Boolean(findTerragruntOption(this.#invocation, 'source'))
    const known = hasSourceOption ? [] : this.#units.filter(({ usesDefaultRegistry }) => usesDefaultRegistry)
    const units = known.length > 0 ? known : this.#units
    const settings = new Map(units.flatMap((unit) => unit.clientsByUnit).map((clients) => [clients.join(), clients]))
    if (settings.size === 0) return await this.#findClient([])
    const [first, ...others] = await Promise.all(Array.from(settings.values(), (each) => this.#findClient(each)))
    return others.every((client) => client === first) ? first : undefined
  }

  /** `configured` is what `terraform_binary` may name. */
  async #findClient(configured: readonly TerraformOrTofu[]): Promise<Client> {
    const invocation = this.#invocation
    const { PATH = '' } = this.#env
    const chosen = findTerragruntOption(invocation, 'tf-path') || findTerragruntOption(invocation, 'tfpath')
    const isSettingUnknown = configured.length > 1 || findTerragruntOption(invocation, 'config')
    if (!chosen && isSettingUnknown) return undefined
    const program = chosen || configured[0] || (findOnPath('tofu', PATH) ? 'tofu' : 'terraform')
    return (
      (await this.#identifyScript(findOnPath(program, PATH))) ??
      identifyTerraformOrTofuBinary(program, PATH) ??
      (['tofu', 'terraform'] as const).find((name) => basename(program).includes(name))
    )
  }

  /**
   * Identifies the client behind a script by its `-version` output, as Terragrunt does, because a script named
   * `terraform` may run OpenTofu. Undefined for other files.
   */
  async #identifyScript(file: string | undefined): Promise<Client> {
    if (file === undefined) return undefined
    const start = await text(createReadStream(file, { end: 1 })).catch(() => '')
    if (start !== '#!') return undefined
    const [, product] = /^(OpenTofu|Terraform) v/m.exec(await this.#readOutput(file, '-version')) ?? []
    if (product === 'OpenTofu') return 'tofu'
    return product === 'Terraform' ? 'terraform' : undefined
  }

  /** Undefined for a build that does not know its version. That of conda-forge prints `latest`. */
  async #readVersion(): Promise<Version | undefined> {
    const output = await this.#readOutput(this.#invocation.program, '--version')
    const [, version = ''] = /^terragrunt version v?(\d+\.\d+\.\d+(?:-rc\d+)?)/m.exec(output) ?? []
    return parseVersion(version)
  }

  /** Empty if the program fails. */
  #readOutput(program: string, option: string): Promise<string> {
    const options = { env: { ...this.#env, CHECKPOINT_DISABLE: '1' }, timeout: VERSION_LIMIT_MS }
    const run = () =>
      new Promise<string>((resolve) => {
        execFile(program, [option], options, (error, stdout) => resolve(error ? '' : stdout)).stdin?.end()
      })
    return getOrCompute(this.#outputs, program, run)
  }
}

function isAtLeast(version: Version, minimum: Version): boolean {
  return compareVersions(version, minimum) >= 0
}
