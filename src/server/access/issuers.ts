import { hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { MirrorError } from '../../base/errors.ts'
import { describeErrno } from '../../base/files/storage-error.ts'
import { decodeText } from '../../base/files/text-file.ts'
import type { Log } from '../../base/log.ts'
import type { AuthConfig, IdentityConfig } from '../../config/auth-schema.ts'
import { readPem } from '../../config/ca-files.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { RecordKey, RecordStore } from '../store/record-store.ts'
import type { OriginClient } from '../upstream/http-client.ts'
import { fetchIssuerKeys, fetchLoginEndpoints, KeySet, parseJsonAs } from '../upstream/openid-issuer.ts'
import type { BrowserLogin, LoginOffer } from './gate.ts'
import { Identities, type Identity } from './identities.ts'
import { IssuerKeys } from './issuer-keys.ts'
import { createLoginOffer } from './login-offer.ts'

const FETCH_MS = 20_000

type Connection = Awaited<ReturnType<typeof readConnection>>

interface Connections {
  withClient<T>(hostname: Hostname, connection: Connection, work: (client: OriginClient) => Promise<T>): Promise<T>
}

/** The keys that any replica fetched last. Neither method fails. */
export interface FleetIssuerKeys {
  find(key: RecordKey): Promise<KeySet | undefined>
  share(key: RecordKey, keys: KeySet): void
}

export interface IssuersParts {
  /** Undefined if the mirror is sealed. */
  readonly upstreams: Connections | undefined
  /** Keeps fetched keys, so that a mirror can restart while an issuer is down. */
  readonly records: Pick<RecordStore, 'get' | 'put'>
  readonly fleet?: FleetIssuerKeys | undefined
  readonly now: () => number
  readonly log: Log
}

/** Connects identities with the keys of their issuers. Fetched keys outlive a reload. */
export class Issuers {
  readonly #parts: IssuersParts
  readonly #fetched = new Map<string, IssuerKeys>()

  constructor(parts: IssuersParts) {
    this.#parts = parts
  }

  /** Reads the files that the identities name, and makes no connection. @throws MirrorError `CONFIGURATION`, `STORAGE_FAILED` */
  async open(configs: readonly IdentityConfig[]): Promise<Identities> {
    const identities: Identity[] = []
    for (const [index, config] of configs.entries()) {
      identities.push({ config, keys: await this.#keysOf(config, `auth.identities[${index}]`, configs) })
    }
    return new Identities(identities, this.#parts.now, this.#parts.log)
  }

  /** The current keys of an identity, from its file or its issuer. `key` is its place in the configuration. */
  loadKeys(config: IdentityConfig, key: string): Promise<KeySet> {
    return config.keys === undefined ? this.#fetch(config, key) : readKeyFile(config.keys, `${key}.keys`)
  }

  /** Undefined without `auth.login`. The issuer is contacted only when a client requests service discovery. */
  offerLogin({ login, identities }: AuthConfig): LoginOffer | undefined {
    const { now, log } = this.#parts
    const index = identities.findIndex(({ name }) => name === login?.identity)
    const identity = identities[index]
    if (login === undefined || identity === undefined) return undefined
    const fetchEndpoints = () =>
      this.#withClient(identity, index, (client) =>
        fetchLoginEndpoints(identity.issuer, client, AbortSignal.timeout(FETCH_MS)),
      )
    return createLoginOffer(login, identity, { fetchEndpoints, now, log })
  }

  /** Undefined without `auth.login.browser`, and if the mirror is sealed. Makes no connection. @throws as `open` */
  async openBrowserLogin({ login, identities }: AuthConfig, opened: Identities): Promise<BrowserLogin | undefined> {
    const index = identities.findIndex(({ name }) => name === login?.identity)
    const identity = identities[index]
    if (login?.browser === undefined || identity === undefined) return undefined
    if (this.#parts.upstreams === undefined) {
      this.#parts.log.warn(
        'auth.login.browser: a sealed mirror contacts no issuer, so browsers need a token to sign in',
      )
      return undefined
    }
    const { clientId: id = login.clientId, clientSecret } = login.browser
    const client = { id, secret: clientSecret ?? (id === login.clientId ? login.publicClientSecret : undefined) }
    const { OidcBrowserLogin } = await import('./browser-login.ts')
    return new OidcBrowserLogin({
      login,
      client,
      identity,
      candidates: identities.filter(({ issuer }) => issuer === identity.issuer),
      accessTokens: opened,
      // An ID token is always issued for the client that requested it.
      idTokens: await this.open(
        identities.map((each) => (each.audience === identity.audience ? { ...each, audience: client.id } : each)),
      ),
      withClient: (work) => this.#withClient(identity, index, work),
    })
  }

  /** The keys that were last fetched for an identity, which is one of `all`. */
  async findStoredKeys(config: IdentityConfig, all: readonly IdentityConfig[]): Promise<KeySet | undefined> {
    const { records } = this.#parts
    const { issuer, address } = config
    // Older records are named after the issuer alone, so they count only if it is clear whose keys they have.
    const isClear = all.every((each) => each.issuer !== issuer || (each.address === address && !each.keysUrl))
    const stored = (await records.get(recordKey(config))) ?? (isClear && (await records.get(recordKey({ issuer }))))
    return KeySet.safeParse(stored).data
  }

  async #withClient<T>(
    identity: IdentityConfig,
    index: number,
    work: (client: OriginClient) => Promise<T>,
  ): Promise<T> {
    const { upstreams } = this.#parts
    if (upstreams === undefined) throw new MirrorError('CONFIGURATION', 'a sealed mirror contacts no issuer', {})
    const connection = await readConnection(identity, `auth.identities[${index}]`)
    return await upstreams.withClient(new URL(identity.issuer).host as Hostname, connection, work)
  }

  async #keysOf(config: IdentityConfig, key: string, all: readonly IdentityConfig[]): Promise<IssuerKeys> {
    const { upstreams, fleet, now, log } = this.#parts
    const { issuer, keys: file, keysUrl, caFile, tokenFile, address, allowPrivateAddresses } = config
    const load = () => this.loadKeys(config, key)
    if (file !== undefined) return new IssuerKeys({ issuer, known: await load(), load, now, log })
    if (upstreams === undefined) log.warn(sealed(key).message)
    await readConnection(config, key)
    const id = JSON.stringify([issuer, keysUrl, caFile, tokenFile, address, allowPrivateAddresses])
    const known = await this.findStoredKeys(config, all)
    // A sealed replica would never learn that a key was withdrawn.
    const findShared = async () => upstreams && (await fleet?.find(recordKey(config)))
    const keys = this.#fetched.get(id) ?? new IssuerKeys({ issuer, known, load, findShared, now, log })
    this.#fetched.set(id, keys)
    return keys
  }

  async #fetch(config: IdentityConfig, key: string): Promise<KeySet> {
    const { upstreams, records, fleet, log } = this.#parts
    const { issuer, keysUrl } = config
    if (upstreams === undefined) throw sealed(key)
    const keys = await upstreams.withClient(
      new URL(keysUrl ?? issuer).host as Hostname,
      await readConnection(config, key),
      (client) => fetchIssuerKeys(config, client, AbortSignal.timeout(FETCH_MS)),
    )
    fleet?.share(recordKey(config), keys)
    await records.put(recordKey(config), keys).catch((error: unknown) => {
      log.warn({ issuer, err: error }, 'could not store the keys of an issuer')
    })
    return keys
  }
}

/** Read for each fetch: Kubernetes replaces the token of a pod every hour. */
async function readConnection({ caFile, tokenFile, address, allowPrivateAddresses }: IdentityConfig, key: string) {
  return {
    allowHttp: false,
    allowPrivateAddresses,
    ca: caFile === undefined ? [] : [await readPem(caFile, `${key}.caFile`)],
    ...(address === undefined ? {} : { address }),
    ...(tokenFile === undefined ? {} : { token: (await readText(tokenFile, `${key}.tokenFile`)).trim() }),
  }
}

async function readKeyFile(file: string, key: string): Promise<KeySet> {
  const keys = parseJsonAs(KeySet, await readText(file, key))
  if (keys !== undefined) return keys
  const message = `${key}: ${file} is not a JSON Web Key Set; save the key set from the issuer's jwks_uri`
  throw new MirrorError('CONFIGURATION', message, { key })
}

async function readText(file: string, key: string): Promise<string> {
  const decoded = await readFile(file).then(decodeText, (error) => ({
    problem: `cannot be read (${describeErrno(error)})`,
  }))
  if ('problem' in decoded) throw new MirrorError('CONFIGURATION', `${key}: ${file} ${decoded.problem}`, { key })
  return decoded.text
}

/** The issuer's name is not enough: by default, all Kubernetes clusters have the same one, each with its own keys. */
function recordKey({ issuer, keysUrl, address }: Pick<IdentityConfig, 'issuer' | 'keysUrl' | 'address'>): string[] {
  return ['issuers', hash('sha256', [issuer, keysUrl, address].filter(Boolean).join(' '))]
}

function sealed(key: string): MirrorError {
  const message = `${key}: a sealed mirror contacts no issuer, and knows only keys that it fetched earlier; set "keys" to a file`
  return new MirrorError('CONFIGURATION', message, { key })
}
