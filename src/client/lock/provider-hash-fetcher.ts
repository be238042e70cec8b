import { z } from 'zod'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { hasErrorCode, MirrorError } from '../../base/errors.ts'
import { parseJsonObject } from '../../base/json.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { parseCliConfig } from '../../terraform/hcl/cli-config/cli-config.ts'
import { formatHcl1 } from '../../terraform/hcl/cli-config/hcl1-format.ts'
import type { LockedProvider } from '../../terraform/hcl/lock-file.ts'
import { findClientByDefaultRegistry } from '../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { LockFileHashes } from '../../terraform/protocol/lock-file-hashes.ts'
import { ALL_HASHES_ENTRY } from '../../terraform/protocol/network-mirror.ts'
import { getBuiltInMirrorConfigPath } from '../built-in-mirror/local-files.ts'
import { connectToBuiltInMirror } from '../built-in-mirror/local-mirror.ts'
import { isRegistryOverriddenByHostBlock } from '../exec/cli-configuration.ts'
import { ExecSession, type ExecSessionSettings } from '../exec/session.ts'
import {
  isCliConfigurationPiped,
  readCliConfigurationTokens,
  readUserCliConfiguration,
} from '../exec/user-cli-configuration.ts'
import type { ConnectedMirror, MirrorConnection } from '../mirror-connection.ts'
import { formatTfTokenVariableName, readTfTokenVariables } from '../registry-tokens.ts'

const CONCURRENCY = 8
/** The mirror may first have to download the archive. */
const TIMEOUT_MS = 20 * 60_000

const versionMetadataSchema = z.object({ archives: z.record(z.string(), z.object({ hashes: z.array(z.string()) })) })

type Mirror = ConnectedMirror & Pick<ExecSessionSettings, 'isImplied'>
type Release = Pick<LockedProvider, 'address' | 'version'>

/**
 * Fetches provider hashes from a mirror. Each is requested once, however many lock files need it. Methods throw
 * MirrorError.
 */
export class ProviderHashFetcher implements AsyncDisposable {
  readonly #mirror: Mirror
  readonly #limit = new ConcurrencyLimit(CONCURRENCY)
  readonly #responses = new Map<string, Promise<Buffer>>()
  readonly #registries = new Set<Hostname>()
  #configuredTokens: Promise<Map<Hostname, string>> | undefined
  #withTokens: Promise<MirrorConnection> | undefined

  constructor(mirror: Mirror) {
    this.#mirror = mirror
  }

  /** The verified hashes of a package. The mirror fetches its archive if necessary. */
  get(release: Release, platform: string): Promise<LockFileHashes> {
    return this.#fetch(release, `v1/providers/${formatReleasePath(release)}/hashes/${platform}`, LockFileHashes)
  }

  /** By platform, the `h1:` hashes that the mirror knows without fetching an archive. */
  async listKnown(release: Release): Promise<Map<string, string[]>> {
    const { archives } = await this.#fetch(
      release,
      `providers/${formatReleasePath(release)}.json`,
      versionMetadataSchema,
    )
    delete archives[ALL_HASHES_ENTRY]
    const isH1 = (hash: string): boolean => hash.startsWith('h1:')
    return new Map(Object.entries(archives).map(([platform, { hashes }]) => [platform, hashes.filter(isH1)]))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _connection = await this.#withTokens?.catch(() => undefined)
  }

  /** The built-in mirror gets the user's tokens only if a lock file needs one, and then in a process of its own. */
  async #connectFor(hostname: Hostname): Promise<MirrorConnection> {
    if (!this.#mirror.isBuiltIn) return this.#mirror.connection
    this.#configuredTokens ??= readCliConfigurationTokens(process.env)
    const tokens = new Map([...(await this.#configuredTokens), ...readTfTokenVariables(process.env)])
    if (!tokens.has(hostname)) return this.#mirror.connection
    this.#withTokens ??= connectToBuiltInMirror(
      Object.fromEntries([...tokens].map(([host, token]) => [formatTfTokenVariableName(host), token])),
    )
    return await this.#withTokens
  }

  async #download(hostname: Hostname, path: string): Promise<Buffer> {
    if (this.#mirror.isImplied && !this.#registries.has(hostname)) {
      this.#registries.add(hostname)
      await warnIfReplaced(hostname)
    }
    try {
      return await (await this.#connectFor(hostname)).fetch(path, undefined, TIMEOUT_MS)
    } catch (error) {
      if (!hasErrorCode(error, 'UPSTREAM_STATUS')) throw error
      if (!this.#mirror.isBuiltIn || error.fields.detail !== 'ORIGIN_NOT_ALLOWED') throw error
      const fix = `set ${formatTfTokenVariableName(hostname)}, or add the host to "origins" in ${getBuiltInMirrorConfigPath()}`
      throw new MirrorError('UPSTREAM_STATUS', `the built-in mirror does not serve ${hostname}; ${fix}`, error.fields)
    }
  }

  async #fetch<T>({ address }: Release, path: string, schema: z.ZodType<T>): Promise<T> {
    const response = this.#responses.get(path) ?? this.#limit.run(() => this.#download(address.hostname, path))
    this.#responses.set(path, response)
    const { data } = schema.safeParse(parseJsonObject(await response))
    if (data !== undefined) return data
    const reason = 'the mirror sent an invalid response'
    const fields = { host: address.hostname, upstreamUrl: path, reason }
    throw new MirrorError('UPSTREAM_INVALID', `${reason}; check the proxy in front of it`, fields)
  }
}

/** The user's own mirror may have private providers, but a failure would break scripts that lock only public ones. */
async function warnIfReplaced(hostname: Hostname): Promise<void> {
  const client = findClientByDefaultRegistry(hostname)
  const env = (await ExecSession.find())?.restoreEnvironment(process.env) ?? process.env
  if (client === undefined || (await isCliConfigurationPiped(env))) return
  const items = await readUserCliConfiguration(client, env, () => undefined)
  if (!isRegistryOverriddenByHostBlock(hostname, parseCliConfig(formatHcl1(items), client), env)) return
  const fix = `To use your own mirror, pass --mirror URL or run "${client} providers lock"`
  printNotice(`warning: the built-in mirror bypasses your host block, and sends provider names to ${hostname}. ${fix}`)
}

/** The mirror's own code for a rejected request. */
export function getMirrorRejectionCode(error: unknown): string | undefined {
  return hasErrorCode(error, 'UPSTREAM_STATUS') ? error.fields.detail : undefined
}

function formatReleasePath({ address: { hostname, namespace, type }, version }: Release): string {
  return `${hostname}/${encodeURIComponent(namespace)}/${encodeURIComponent(type)}/${version}`
}
