import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { MirrorError } from '../../base/errors.ts'
import { readCaFiles } from '../../config/ca-files.ts'
import { originAt, programAt } from '../../config/parent-settings.ts'
import type { Config, OriginConfig } from '../../config/schema.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { findOriginKey } from '../../terraform/protocol/origin-key.ts'
import { findProgramAt, type Program } from '../../terraform/protocol/programs.ts'
import { PackageHasher } from '../../terraform/verify/h1-worker.ts'
import { Discovery } from '../upstream/discovery.ts'
import type { DiscoveryStore } from '../upstream/discovery-memory.ts'
import type { GitRepositories } from '../upstream/git/git-repositories.ts'
import type { OriginClient } from '../upstream/http-client.ts'
import { ModuleSources } from '../upstream/module-source/module-sources.ts'
import { createOriginRepositories } from '../upstream/module-source/origin-repositories.ts'
import type { Workspaces } from '../upstream/module-source/workspace.ts'
import type { ModuleLimits, ModuleUpstream } from '../upstream/module-upstream.ts'
import { NetworkMirrorUpstream } from '../upstream/network-mirror/network-mirror-upstream.ts'
import { createOriginClient, type OriginClientOptions } from '../upstream/origin-client.ts'
import type { OriginStates } from '../upstream/origin-states.ts'
import { ParentClient } from '../upstream/parent/parent-client.ts'
import { TokenFile } from '../upstream/parent/token-file.ts'
import type { ProviderUpstream } from '../upstream/provider-upstream.ts'
import { RegistryModuleUpstream } from '../upstream/registry/registry-module-upstream.ts'
import { RegistryUpstream } from '../upstream/registry/registry-upstream.ts'
import { ReleaseSiteUpstream } from '../upstream/release-site/release-site-upstream.ts'
import { watchModules, watchProviders } from '../upstream/watched-upstream.ts'
import {
  type ConnectionParts,
  type ConnectionSettings,
  gitCredentials,
  originClientOptions,
} from './origin-connections.ts'

/** How long a request waits for a new discovery document before it uses the expired one. */
const DISCOVERY_GRACE_MS = 1_500
/** Clients can invent hosts below a pattern such as `*.corp.example`, so the number of connected ones has a limit. */
const MAX_MATCHED_ORIGINS = 256
/** How long downloads may use the connections of a configuration that was replaced. */
const RETIRE_MS = 6 * 3_600_000
/** Archives of a network mirror that wait for their client take space from the cache. */
const MAX_KEPT_BYTES = 256_000_000
/** More than any real module has, and few enough to handle at once. */
const MAX_MODULE_FILES = 50_000

/** The configuration of an origin: its own entry, else that of the longest pattern that it matches. */
export function findOriginConfig(origins: Config['origins'], hostname: Hostname): OriginConfig | undefined {
  const key = findOriginKey(Object.keys(origins), hostname)
  return key === undefined ? undefined : origins[key]
}

/** How large a module may be. */
export function moduleLimits({ archives: { maxArchiveSize: bytes } }: Config): ModuleLimits {
  return { downloadBytes: bytes, unpackedBytes: bytes, files: MAX_MODULE_FILES }
}

export interface OriginUpstreamsParts extends ConnectionParts {
  readonly memory: DiscoveryStore
  readonly workspaces: Workspaces
  /** Records the health of each origin. */
  readonly states: OriginStates
}

interface Origin {
  readonly upstream: ProviderUpstream
  readonly modules: ModuleUpstream
  readonly client: OriginClient
}

/** The upstreams of all configured origins. Each is created at first use, with its own connections and rules. */
export class OriginUpstreams implements AsyncDisposable {
  readonly #parts: OriginUpstreamsParts
  #pem: ReadonlyMap<string, string>
  readonly #parentToken: TokenFile | undefined
  #parent: ParentClient | undefined
  readonly #clients = new Set<OriginClient>()
  /** Origins that the configuration names. Hosts that clients invent never evict them. */
  readonly #named = new Map<string, Origin>()
  readonly #sites = new Map<Program, ProviderUpstream>()
  #matched = this.#createMatched()
  readonly #repositories = new Map<string, GitRepositories>()

  private constructor(
    parts: OriginUpstreamsParts,
    pem: ReadonlyMap<string, string>,
    parentToken: TokenFile | undefined,
  ) {
    this.#parts = parts
    this.#parentToken = parentToken
    this.#pem = pem
  }

  /** Reads the CA files and the token file that the configuration names. @throws MirrorError `CONFIGURATION` */
  static async create(parts: OriginUpstreamsParts): Promise<OriginUpstreams> {
    const tokenFile = parts.config.parent?.tokenFile
    const token = tokenFile === undefined ? undefined : await TokenFile.open(tokenFile, parts.log)
    return new OriginUpstreams(parts, await readCaFiles(parts.config), token)
  }

  /**
   * Reads the CA files of the configuration that is about to replace the current one. The result makes later requests connect
   * by it. Running downloads keep their connections.
   * @throws MirrorError `CONFIGURATION`
   */
  async prepare(next: Config): Promise<() => void> {
    const pem = await readCaFiles(next)
    const connections = ({ origins, programs, hosts, git, upstream, freshness, archives }: Config) => [
      origins,
      programs,
      hosts,
      git,
      upstream,
      freshness.discovery,
      archives.maxArchiveSize,
    ]
    const isSame = isDeepStrictEqual([pem, connections(next)], [this.#pem, connections(this.#parts.config)])
    return () => {
      if (isSame) return
      const retired = [...this.#clients]
      setTimeout(() => void Promise.all(retired.map((client) => this.#close(client))), RETIRE_MS).unref()
      this.#pem = pem
      this.#parent = undefined
      this.#named.clear()
      this.#sites.clear()
      this.#matched = this.#createMatched()
      this.#repositories.clear()
    }
  }

  #createMatched(): LRUCache<string, Origin> {
    const dispose = ({ client }: Origin): void => void (client === this.#parent || this.#close(client))
    return new LRUCache({ max: MAX_MATCHED_ORIGINS, dispose })
  }

  /** Where the providers of an allowed origin, or the releases of a program, come from. @throws MirrorError `ORIGIN_NOT_ALLOWED` */
  for(hostname: Hostname): ProviderUpstream {
    const program = this.#parts.config.programs && findProgramAt(hostname)
    return program ? this.#releaseSite(program) : this.#origin(hostname).upstream
  }

  /** Where its modules come from. @throws MirrorError `ORIGIN_NOT_ALLOWED` */
  modulesFor(hostname: Hostname): ModuleUpstream {
    return this.#origin(hostname).modules
  }

  /** The client of a sidecar's parent. A reload may replace it. */
  parent(): ParentClient {
    const { parent } = this.#parts.config
    if (parent === undefined) throw new Error('this mirror has no parent')
    this.#parent ??= new ParentClient(parent.url, createOriginClient(this.#parentOptions(parent)), this.#parentToken)
    this.#clients.add(this.#parent)
    return this.#parent
  }

  #origin(hostname: Hostname): Origin {
    const known = this.#named.get(hostname) ?? this.#matched.get(hostname)
    if (known !== undefined) return known
    const settings = findOriginConfig(this.#parts.config.origins, hostname)
    if (settings === undefined) {
      throw new MirrorError('ORIGIN_NOT_ALLOWED', `${hostname} is not among the configured origins`, { hostname })
    }
    const { config, memory, states, now, log } = this.#parts
    const options = this.#clientOptions(hostname, settings)
    const client = this.#connect(options)
    const { networkMirror, services } = config.parent ? originAt(config.parent, hostname) : settings
    const discovery = new Discovery({
      hostname,
      client,
      overrides: services,
      memory,
      freshForMs: config.freshness.discovery,
      graceMs: DISCOVERY_GRACE_MS,
      now,
      log,
    })
    const upstream =
      networkMirror === undefined
        ? new RegistryUpstream({ hostname, client, discovery, maxArchiveBytes: config.archives.maxArchiveSize })
        : this.#networkMirror(new URL(networkMirror), client)
    const modules =
      networkMirror === undefined || services['modules.v1'] !== undefined
        ? new RegistryModuleUpstream({ client, discovery, sources: this.#sources(options, client) })
        : noModules(hostname, networkMirror)
    const watch = states.watch(hostname)
    const origin = { upstream: watchProviders(upstream, watch), modules: watchModules(modules, watch), client }
    const kept = Object.hasOwn(config.origins, hostname) ? this.#named : this.#matched
    kept.set(hostname, origin)
    return origin
  }

  #releaseSite(program: Program): ProviderUpstream {
    const known = this.#sites.get(program)
    if (known !== undefined) return known
    const { programs, archives, parent } = this.#parts.config
    const { url, ...settings } = {
      allowPrivateAddresses: false,
      ...programs?.[program.name],
      ...(parent && programAt(parent, program)),
    }
    const { host } = new URL(url ?? `https://${program.site}`)
    const options = this.#clientOptions(host as Hostname, { ...settings, allowHttp: false })
    // The makers' files are public, and a token for private repositories at github.com could only be rejected.
    const client = this.#connect(url === undefined ? { ...options, hosts: new Map() } : options)
    const site = new ReleaseSiteUpstream({ program, url, client, maxArchiveBytes: archives.maxArchiveSize })
    this.#sites.set(program, site)
    return site
  }

  #networkMirror(baseUrl: URL, client: OriginClient): ProviderUpstream {
    const { config, memory, workspaces } = this.#parts
    const { maxArchiveSize: maxArchiveBytes, maxSize = Number.POSITIVE_INFINITY } = config.archives
    const maxKeptBytes = Math.min(MAX_KEPT_BYTES, Math.ceil(maxSize / 10))
    const hasher = new PackageHasher()
    const hashPackage = async (path: string) => (await hasher.hash(path)).hashes
    return new NetworkMirrorUpstream({
      baseUrl,
      client,
      maxArchiveBytes,
      maxKeptBytes,
      workspaces,
      memory,
      hashPackage,
    })
  }

  #sources(options: OriginClientOptions, client: OriginClient): ModuleSources {
    const { config, workspaces } = this.#parts
    const limits = moduleLimits(config)
    const git = createOriginRepositories(options, { credentials: gitCredentials(options, config), workspaces, limits })
    return new ModuleSources({ client, git, workspaces, limits })
  }

  /** Git for the repositories of a host that the section `git` names. It connects only to this host, or to its `url`. */
  repositoriesOf(host: string): GitRepositories {
    const known = this.#repositories.get(host)
    if (known !== undefined) return known
    const { config, workspaces } = this.#parts
    const settings = config.git[host]
    if (settings === undefined) throw new Error(`${host} is not in the "git" section of the configuration`)
    const url = new URL(settings.url ?? `https://${host}/`)
    const authority = url.protocol === 'ssh:' ? `${url.hostname}:${url.port || 22}` : url.host
    const options = this.#clientOptions(authority as Hostname, { ...settings, allowHttp: false, allowedHosts: [] })
    const credentials = gitCredentials(options, config)
    const repositories = createOriginRepositories(options, { credentials, workspaces, limits: moduleLimits(config) })
    this.#repositories.set(host, repositories)
    return repositories
  }

  /** Runs `work` with a guarded client for a host that is not a registry. `ca` are more PEM texts to trust. */
  async withClient<T>(
    hostname: Hostname,
    { ca, ...settings }: ConnectionSettings & { readonly ca: readonly string[] },
    work: (client: OriginClient) => Promise<T>,
  ): Promise<T> {
    const options = originClientOptions(hostname, settings, { ...this.#parts, pem: this.#pem })
    const client = createOriginClient({ ...options, ca: [...ca, ...options.ca], hosts: new Map() })
    this.#clients.add(client)
    return await work(client).finally(() => this.#close(client))
  }

  /** Closes every connection. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#clients].map((client) => this.#close(client)))
  }

  async #close(client: OriginClient): Promise<void> {
    if (this.#clients.delete(client)) await client.close()
  }

  #connect(options: OriginClientOptions): OriginClient {
    const client = this.#parts.config.parent ? this.parent() : createOriginClient(options)
    this.#clients.add(client)
    return client
  }

  #clientOptions(hostname: Hostname, settings: ConnectionSettings): OriginClientOptions {
    const { parent } = this.#parts.config
    return parent
      ? this.#parentOptions(parent)
      : originClientOptions(hostname, settings, { ...this.#parts, pem: this.#pem })
  }

  /** No link or redirect can lead to another host. */
  #parentOptions(parent: NonNullable<Config['parent']>): OriginClientOptions {
    const settings = { ...parent, allowedHosts: [], allowHttp: false, allowPrivateAddresses: true }
    const options = originClientOptions(new URL(parent.url).host as Hostname, settings, {
      ...this.#parts,
      pem: this.#pem,
    })
    return { ...options, hosts: new Map(), ...(this.#parentToken && { token: this.#parentToken.current }) }
  }
}

/** The network mirror protocol has no modules. */
function noModules(hostname: Hostname, upstreamUrl: string): ModuleUpstream {
  const reject = async (): Promise<never> => {
    const message = `${hostname} is served from a network mirror, which has no modules; set services."modules.v1" for them`
    throw new MirrorError('NO_MODULE_SERVICE', message, { hostname, upstreamUrl })
  }
  return { versions: reject, details: reject, locate: reject, open: reject, currentCommit: reject }
}
