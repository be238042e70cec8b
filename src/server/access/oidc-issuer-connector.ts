import { hash } from 'node:crypto'
import { MirrorError } from '../../base/errors.ts'
import { readSettingText } from '../../base/files/text-file.ts'
import type { Log } from '../../base/log.ts'
import { getIdentityKeySource } from '../../config/auth-rules.ts'
import type { AuthConfig, OidcIdentityConfig } from '../../config/auth-schema.ts'
import { readPemCertificateFile } from '../../config/ca-files.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { RecordKey, RecordStore } from '../store/record-store.ts'
import type { OriginClient } from '../upstream/http-client.ts'
import {
  fetchIssuerKeys,
  fetchOidcLoginEndpoints,
  JsonWebKeySet,
  parseJsonWithSchema,
} from '../upstream/openid-issuer.ts'
import type { BrowserLogin, LoginServiceAdvertiser } from './caller-authenticator.ts'
import { IssuerKeyCache } from './issuer-key-cache.ts'
import { JwtVerifier, type OidcIdentityWithIssuerKeys } from './jwt-verifier.ts'
import { createLoginServiceAdvertiser } from './login-service-advertiser.ts'

const FETCH_TIMEOUT_MS = 20_000

type Connection = Awaited<ReturnType<typeof readConnection>>

interface Connections {
  withClient<T>(hostname: Hostname, connection: Connection, work: (client: OriginClient) => Promise<T>): Promise<T>
}

/** The keys that any replica fetched last. Neither method fails. */
export interface FleetIssuerKeys {
  find(key: RecordKey): Promise<JsonWebKeySet | undefined>
  share(key: RecordKey, keys: JsonWebKeySet): void
}

export interface OidcVerifierAndLoginFactoryParts {
  /** Undefined if the mirror is sealed. */
  readonly upstreams: Connections | undefined
  /** Keeps fetched keys, so that a mirror can restart while an issuer is down. */
  readonly records: Pick<RecordStore, 'get' | 'put'>
  readonly fleet: FleetIssuerKeys | undefined
  readonly now: () => number
  readonly log: Log
}

/** Connects identities with the keys of their issuers. Fetched keys outlive a reload. */
export class OidcVerifierAndLoginFactory {
  readonly #parts: OidcVerifierAndLoginFactoryParts
  readonly #fetched = new Map<string, IssuerKeyCache>()

  constructor(parts: OidcVerifierAndLoginFactoryParts) {
    this.#parts = parts
  }

  /**
   * Reads the key files of the identities, without connecting to any issuer.
   * @throws MirrorError `CONFIGURATION`, `STORAGE_FAILED`
   */
  async createVerifier(all: readonly OidcIdentityConfig[], isStrict = false): Promise<JwtVerifier> {
    const identities: OidcIdentityWithIssuerKeys[] = []
    for (const config of all) {
      const sibling = identities.find((each) => getIdentityKeySource(each.config) === getIdentityKeySource(config))
      identities.push({ config, keys: sibling?.keys ?? (await this.#getKeyCache(config, all)) })
    }
    return new JwtVerifier(identities, { ...this.#parts, isStrict })
  }

  /** The current keys of an identity's source. The connection settings of any identity of that source will do. */
  async loadKeys(config: OidcIdentityConfig, all: readonly OidcIdentityConfig[]): Promise<JsonWebKeySet> {
    const { records, fleet, log } = this.#parts
    const { issuer, keysUrl } = config
    if (config.keys !== undefined) return await readJwksFile(config.keys, `${formatSettingPath(config, all)}.keys`)
    const fetchKeys = (client: OriginClient) => fetchIssuerKeys(config, client, AbortSignal.timeout(FETCH_TIMEOUT_MS))
    const attempts = [...getDistinctConnections(config, all)].map(([, each]) =>
      this.#withClient(each, all, fetchKeys, keysUrl),
    )
    const keys = await Promise.any(attempts).catch(({ errors }: AggregateError) => Promise.reject(errors.at(-1)))
    fleet?.share(recordKey(config), keys)
    await records.put(recordKey(config), keys).catch((error: unknown) => {
      log.warn({ issuer, err: error }, 'could not store the keys of an issuer')
    })
    return keys
  }

  /** Undefined without `auth.login`. The issuer is contacted only when a client requests service discovery. */
  createLoginServiceAdvertiser({ login, identities }: AuthConfig): LoginServiceAdvertiser | undefined {
    const { now, log } = this.#parts
    const identity = identities.find(({ name }) => name === login?.identity)
    if (login === undefined || identity === undefined) return undefined
    const fetchEndpoints = () =>
      this.#withClient(identity, identities, (client) =>
        fetchOidcLoginEndpoints(identity.issuer, client, AbortSignal.timeout(FETCH_TIMEOUT_MS)),
      )
    return createLoginServiceAdvertiser(login, identity, { fetchEndpoints, now, log })
  }

  /** Undefined without `auth.login.browser`, and if the mirror is sealed. Makes no connection. */
  async createBrowserLogin(
    { login, identities }: AuthConfig,
    verifier: JwtVerifier,
  ): Promise<BrowserLogin | undefined> {
    const identity = identities.find(({ name }) => name === login?.identity)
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
      jwtVerifier: verifier,
      withClient: (work) => this.#withClient(identity, identities, work),
    })
  }

  /** The keys that were last fetched for an identity, which is one of `all`. */
  async findStoredKeys(
    config: OidcIdentityConfig,
    all: readonly OidcIdentityConfig[],
  ): Promise<JsonWebKeySet | undefined> {
    const { records } = this.#parts
    const { issuer, address } = config
    // Older records are named after the issuer alone, so they are used only if that name is unambiguous.
    const isUnambiguous = all.every((each) => each.issuer !== issuer || (each.address === address && !each.keysUrl))
    const stored =
      (await records.get(recordKey(config))) ?? (isUnambiguous && (await records.get(recordKey({ issuer }))))
    return JsonWebKeySet.safeParse(stored).data
  }

  async #withClient<T>(
    identity: OidcIdentityConfig,
    all: readonly OidcIdentityConfig[],
    work: (client: OriginClient) => Promise<T>,
    url = identity.issuer,
  ): Promise<T> {
    const { upstreams } = this.#parts
    if (upstreams === undefined) throw sealedMirrorError(formatSettingPath(identity, all))
    return await upstreams.withClient(new URL(url).host as Hostname, await readConnection(identity, all), work)
  }

  async #getKeyCache(config: OidcIdentityConfig, all: readonly OidcIdentityConfig[]): Promise<IssuerKeyCache> {
    const { upstreams, fleet, now, log } = this.#parts
    const parts = {
      issuer: config.issuer,
      load: () => this.loadKeys(config, all),
      isFile: false,
      findShared: undefined,
      now,
      log,
    }
    if (config.keys !== undefined) return new IssuerKeyCache({ ...parts, isFile: true, known: await parts.load() })
    if (upstreams === undefined) log.warn(sealedMirrorError(formatSettingPath(config, all)).message)
    const id = [getIdentityKeySource(config), ...getDistinctConnections(config, all).keys()].join()
    const known = await this.findStoredKeys(config, all)
    // A sealed mirror never gets newer keys, so the stored ones count as current, like those of a file.
    if (known && !upstreams) return new IssuerKeyCache({ ...parts, known, load: async () => known })
    // A sealed replica would never learn that a key was withdrawn.
    const findShared = async () => upstreams && (await fleet?.find(recordKey(config)))
    const keys = this.#fetched.get(id) ?? new IssuerKeyCache({ ...parts, known, findShared })
    this.#fetched.set(id, keys)
    return keys
  }
}

/** One identity for each way to connect to the source of `config`. */
function getDistinctConnections(
  config: OidcIdentityConfig,
  all: readonly OidcIdentityConfig[],
): Map<string, OidcIdentityConfig> {
  const siblings = all.filter((each) => getIdentityKeySource(each) === getIdentityKeySource(config))
  return new Map(siblings.map((each) => [`${each.caFile} ${each.tokenFile} ${each.allowPrivateAddresses}`, each]))
}

function formatSettingPath(config: OidcIdentityConfig, all: readonly OidcIdentityConfig[]): string {
  return `auth.identities[${all.indexOf(config)}]`
}

/** Read for each fetch: Kubernetes replaces the token of a pod every hour. */
async function readConnection(config: OidcIdentityConfig, all: readonly OidcIdentityConfig[]) {
  const { caFile, tokenFile, address, allowPrivateAddresses } = config
  const key = formatSettingPath(config, all)
  return {
    allowHttp: false,
    allowPrivateAddresses,
    ca: caFile === undefined ? [] : [await readPemCertificateFile(caFile, `${key}.caFile`)],
    ...(address === undefined ? {} : { address }),
    ...(tokenFile === undefined ? {} : { token: (await readSettingText(tokenFile, `${key}.tokenFile`)).trim() }),
  }
}

/** @throws MirrorError `CONFIGURATION` */
export async function readJwksFile(file: string, key: string): Promise<JsonWebKeySet> {
  const keys = parseJsonWithSchema(JsonWebKeySet, await readSettingText(file, key))
  if (keys !== undefined) return keys
  const message = `${key}: ${file} is not a JSON Web Key Set; save the key set from the issuer's jwks_uri`
  throw new MirrorError('CONFIGURATION', message, { key })
}

/** The issuer's name is not enough: by default, all Kubernetes clusters have the same one, each with its own keys. */
function recordKey({ issuer, keysUrl, address }: Pick<OidcIdentityConfig, 'issuer' | 'keysUrl' | 'address'>): string[] {
  return ['issuers', hash('sha256', [issuer, keysUrl, address].filter(Boolean).join(' '))]
}

function sealedMirrorError(key: string): MirrorError {
  const message = `${key}: a sealed mirror contacts no issuer, and knows only keys that it fetched earlier; set "keys" to a file`
  return new MirrorError('CONFIGURATION', message, { key })
}
