import { readConfiguredCaFiles } from '../../config/ca-files.ts'
import type { Config } from '../../config/schema.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { createOriginClient, type OriginClientOptions } from '../upstream/http/origin-client.ts'
import type { OriginClient } from '../upstream/http-client.ts'
import { ParentMirrorClient } from '../upstream/parent/parent-client.ts'
import { RotatingTokenFile } from '../upstream/parent/token-file.ts'
import {
  buildOriginClientOptions,
  type CaFileContents,
  type OriginConnectionParts,
  type OriginConnectionSettings,
} from './origin-connections.ts'

/** How long downloads may use the connections of a configuration that was replaced. */
const RETIRE_MS = 6 * 3_600_000

/** Owns the HTTP clients of origins. In a sidecar, all origins get the parent's client. */
export class OriginClientPool implements AsyncDisposable {
  readonly #parts: OriginConnectionParts
  readonly #parentToken: RotatingTokenFile | undefined
  readonly #open = new Set<OriginClient>()
  #pem: CaFileContents
  #parent: ParentMirrorClient | undefined

  private constructor(parts: OriginConnectionParts, pem: CaFileContents, parentToken: RotatingTokenFile | undefined) {
    this.#parts = parts
    this.#pem = pem
    this.#parentToken = parentToken
  }

  /** @throws MirrorError `CONFIGURATION` if a CA file or the token file cannot be used */
  static async create(parts: OriginConnectionParts): Promise<OriginClientPool> {
    const tokenFile = parts.config.parent?.tokenFile
    const token = tokenFile === undefined ? undefined : await RotatingTokenFile.open(tokenFile, parts.log)
    return new OriginClientPool(parts, await readConfiguredCaFiles(parts.config), token)
  }

  get pem(): CaFileContents {
    return this.#pem
  }

  /** New clients trust `pem`. The current clients stay open for their running downloads. */
  retire(pem: CaFileContents): void {
    const retired = [...this.#open]
    setTimeout(() => void Promise.all(retired.map((client) => this.release(client))), RETIRE_MS).unref()
    this.#pem = pem
    this.#parent = undefined
  }

  /** The rules for an origin, a git host or a release site. */
  optionsFor(hostname: Hostname, settings: OriginConnectionSettings): OriginClientOptions {
    const { parent } = this.#parts.config
    return parent ? this.#parentOptions(parent) : this.#options(hostname, settings)
  }

  /** The client stays open until it is released or retired. */
  open(options: OriginClientOptions): OriginClient {
    return this.#parts.config.parent ? this.parent() : this.openSeparate(options)
  }

  /** Like `open`, but the client has exactly these options, even in a sidecar. */
  openSeparate(options: OriginClientOptions): OriginClient {
    return this.#track(createOriginClient(options))
  }

  /** A reload may replace the result. */
  parent(): ParentMirrorClient {
    const { parent } = this.#parts.config
    if (parent === undefined) throw new Error('this mirror has no parent')
    this.#parent ??= this.#track(
      new ParentMirrorClient(parent.url, createOriginClient(this.#parentOptions(parent)), this.#parentToken),
    )
    return this.#parent
  }

  /** Runs `work` with a guarded client for a host that is not a registry. `ca` are more PEM texts to trust. */
  async withClient<T>(
    hostname: Hostname,
    { ca, ...settings }: OriginConnectionSettings & { readonly ca: readonly string[] },
    work: (client: OriginClient) => Promise<T>,
  ): Promise<T> {
    const options = this.#options(hostname, settings)
    const client = this.#track(createOriginClient({ ...options, ca: [...ca, ...options.ca], hosts: new Map() }))
    return await work(client).finally(() => this.release(client))
  }

  /** Closes a client, unless other origins share it. */
  async release(client: OriginClient): Promise<void> {
    if (client !== this.#parent && this.#open.delete(client)) await client.close()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#open].map((client) => client.close()))
  }

  #track<Client extends OriginClient>(client: Client): Client {
    this.#open.add(client)
    return client
  }

  #options(hostname: Hostname, settings: OriginConnectionSettings): OriginClientOptions {
    return buildOriginClientOptions(hostname, settings, { ...this.#parts, pem: this.#pem })
  }

  /** No link or redirect can lead to another host. */
  #parentOptions(parent: NonNullable<Config['parent']>): OriginClientOptions {
    const settings = { ...parent, allowedHosts: [], allowHttp: false, allowPrivateAddresses: true }
    const options = this.#options(new URL(parent.url).host as Hostname, settings)
    return { ...options, hosts: new Map(), ...(this.#parentToken && { token: this.#parentToken.current }) }
  }
}
