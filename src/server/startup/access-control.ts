import { LRUCache } from 'lru-cache'
import type { AuthConfig } from '../../config/auth-schema.ts'
import { listUnprotectedSources } from '../../config/open-access.ts'
import type { Config } from '../../config/schema.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { BrowserLogin, CallerAuthenticator, LoginServiceAdvertiser } from '../access/caller-authenticator.ts'
import { CredentialAuthenticator } from '../access/credential-authenticator.ts'
import type { JwtVerifier } from '../access/jwt-verifier.ts'
import type { OidcVerifierAndLoginFactory } from '../access/oidc-issuer-connector.ts'
import { getApplicablePolicies, getImportedBanPolicies } from '../access/policies.ts'
import { LinkSigner } from '../access/signed-links.ts'
import { SessionCookieSigner } from '../http/requests/sessions.ts'
import { TrustedProxies } from '../http/requests/trusted-proxies.ts'
import { NO_OP_FLEET } from '../mirror/no-op-fleet.ts'
import type { RequestContext } from '../mirror/request-context.ts'
import type { OriginVersionList } from '../mirror/version-list-cache.ts'
import type { CallerAccessView } from '../mirror/view.ts'
import { PolicyFilter } from '../mirror/visibility/policy-filter.ts'
import { VersionDateAndSignerLookup } from '../mirror/visibility/version-date-and-signer-lookup.ts'
import { VersionDateStore } from '../mirror/visibility/version-date-store.ts'
import { PolicyViolationReporter } from '../mirror/visibility/violation-reporter.ts'
import type { ImportedBanStore } from '../operations/bans/imported-bans.ts'
import type { OperationsByItemKind } from '../operations/kinds/kind.ts'
import type { Policy } from '../policy/policy.ts'
import { isOriginVisibleUnderPolicies } from '../policy/visible-origin.ts'
import type { FleetServices } from './fleet.ts'
import type { MirrorInfrastructure } from './infrastructure.ts'

/** A view whose filter can also explain why it hides an item. */
export interface CallerPolicyView extends CallerAccessView {
  readonly filter?: PolicyFilter
}

/** The view of each named policy. The key `undefined` has the view of callers without a named policy. */
type Views = ReadonlyMap<string | undefined, CallerPolicyView>

/** How callers are identified under one version of the configuration. */
interface Callers {
  readonly gate: CallerAuthenticator
  readonly identities?: JwtVerifier | undefined
  readonly browserLogin?: BrowserLogin | undefined
  readonly sessionKeys?: readonly string[]
}

type CallersFactory = (getPolicyView: (name: string | undefined) => CallerAccessView) => Callers

function admitAnonymousCallers(config: Config): CallersFactory {
  const isLocalOnly = listUnprotectedSources(config).length > 0
  return (getPolicyView) => ({ gate: { anonymous: { fields: {}, view: getPolicyView(undefined) }, isLocalOnly } })
}

interface AccessControlParts {
  readonly kinds: OperationsByItemKind
  readonly fleet: FleetServices | undefined
  readonly importedBans: ImportedBanStore | undefined
}

/**
 * Authentication and policies, according to the current configuration and the imported bans. Version dates survive a
 * reload.
 */
export class AccessControl {
  /** The sessions of the catalog and the manual. The console has its own. */
  readonly sessions: SessionCookieSigner
  readonly #infrastructure: MirrorInfrastructure
  readonly #fleet: FleetServices | undefined
  /** For times that one replica writes and another one reads. */
  readonly #sharedNow: () => number
  readonly #versionDates: VersionDateStore
  readonly #provenance: VersionDateAndSignerLookup
  readonly #violations: PolicyViolationReporter
  readonly #importedBans: ImportedBanStore | undefined
  #views: Views = new Map()
  #proxies = new TrustedProxies([])
  #login: LoginServiceAdvertiser | undefined
  #callers: Callers | undefined
  #hasMinimumAge = false
  #sessionLifetimeMs = 0
  #generation = 0
  #issuers: OidcVerifierAndLoginFactory | undefined

  /** Denies everyone until a configuration is applied. */
  constructor(infrastructure: MirrorInfrastructure, { kinds, fleet, importedBans }: AccessControlParts) {
    const { dataDirectory, sources, metrics, shutdown, log } = infrastructure
    const now = fleet?.now ?? infrastructure.now
    const sharedHistory = () => (this.#hasMinimumAge && fleet ? fleet : NO_OP_FLEET).history
    this.#infrastructure = infrastructure
    this.#fleet = fleet
    this.#importedBans = importedBans
    this.#sharedNow = now
    this.sessions = new SessionCookieSigner({
      keys: () => this.#callers?.sessionKeys ?? [],
      lifetimeMs: () => this.#sessionLifetimeMs,
      now,
    })
    this.#versionDates = new VersionDateStore({ records: dataDirectory.records, fleet: sharedHistory, now, log })
    this.#provenance = new VersionDateAndSignerLookup({ history: this.#versionDates, kinds, sources, shutdown, now })
    this.#violations = new PolicyViolationReporter({ observer: metrics.access, now, log })
  }

  get gate(): CallerAuthenticator {
    return this.#callers?.gate ?? { anonymous: undefined }
  }

  get proxies(): TrustedProxies {
    return this.#proxies
  }

  get identities(): JwtVerifier | undefined {
    return this.#callers?.identities
  }

  get browserLogin(): BrowserLogin | undefined {
    return this.#callers?.browserLogin
  }

  get login(): LoginServiceAdvertiser | undefined {
    return this.#login
  }

  get views(): Views {
    return this.#views
  }

  /**
   * Runs every step of loading a configuration that can fail, and returns the function that applies it.
   * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async prepare(config: Config): Promise<() => void> {
    const { auth, policy, policies } = config
    const createCallers = auth ? await this.#openAuth(auth, config) : admitAnonymousCallers(config)
    const applyPolicies = (): void => {
      const views = this.#createViews(config)
      this.#views = views
      this.#callers = createCallers((name) => {
        const view = views.get(name)
        if (view === undefined) throw new Error(`there is no policy ${name}`)
        return view
      })
    }
    const hasMinimumAge = [policy, ...Object.values(policies)].some(
      (each) => each !== undefined && (each.minimumAge > 0 || each.minimumAgeFor.some(({ age }) => age > 0)),
    )
    const proxies = new TrustedProxies(config.listen.trustedProxies)
    const login = auth?.login && (await this.#loadIssuers()).createLoginServiceAdvertiser(auth)
    return () => {
      applyPolicies()
      if (this.#importedBans !== undefined) this.#importedBans.onChange = applyPolicies
      this.#login = login
      this.#sessionLifetimeMs = config.sessionLifetime
      this.#proxies = proxies
      this.#hasMinimumAge = hasMinimumAge
    }
  }

  /**
   * Records when versions appear, if a policy has a minimum age.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async observeList(
    address: string,
    list: OriginVersionList,
    findBefore: () => Promise<OriginVersionList | undefined>,
  ): Promise<void> {
    if (!this.#hasMinimumAge) return
    await this.#versionDates.observe(address, list, await findBefore())
    // The dates of an in-house origin are those of its files, which a restore or a new checkout resets.
    const isInHouse = this.#infrastructure.inHouse.has(address.slice(0, address.indexOf('/')))
    if (isInHouse) await this.#versionDates.keepFirstDates(address, list)
  }

  /** The date from which an item's age counts. Without a minimum age policy, only the registry's date is reliable. */
  async findReleaseDate(id: ItemVersion): Promise<number | undefined> {
    if (!this.#hasMinimumAge) return await this.#provenance.findPublished(id)
    return (await this.#provenance.find(id, [id.version]))[0]?.releasedAt || undefined
  }

  /**
   * Fetches a version's date if any policy needs it, so that its callers do not need the origin for it later.
   * @throws the same errors as `VersionDateAndSignerLookup.get`
   */
  async fetchReleaseDate(id: ItemVersion, context: RequestContext): Promise<void> {
    if (!this.#hasMinimumAge) return
    const age = Math.max(...Array.from(this.#views.values(), ({ filter }) => filter?.getMinimumAge(id) ?? 0))
    if (age > 0) await this.#provenance.get(id, { age, firstSeen: false, signers: false }, context)
  }

  /** True if a policy has a minimum age, but this mirror has no date for the item and cannot request one. */
  async lacksReleaseDate(id: ItemVersion): Promise<boolean> {
    const isSealed = this.#infrastructure.sources.isSealed(id.address.hostname)
    return this.#hasMinimumAge && isSealed && (await this.findReleaseDate(id)) === undefined
  }

  /**
   * Records a date from another mirror, unless the version has a date.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async recordReleaseDate(address: string, version: Version, at: number): Promise<void> {
    const history = this.#versionDates
    if (!(await history.get(address)).published[version]) await history.setPublished(address, version, at)
  }

  /** The items requested in violation of a policy since startup, each with the time of the last request. */
  listViolatingRequests(): Iterable<readonly [string, number]> {
    return this.#violations.listRequested()
  }

  /** Waits until no origin is being queried for dates. */
  async idle(): Promise<void> {
    await this.#provenance.idle()
  }

  #createViews(config: Config): Views {
    const generation = ++this.#generation
    const { allowsOrigin, servesPrograms } = this.#infrastructure.view
    const views = new Map<string | undefined, CallerPolicyView>()
    const bans = getImportedBanPolicies(config, this.#importedBans?.lists ?? [])
    for (const name of [undefined, ...Object.keys(config.policies)]) {
      const view = { id: `${generation}/${name ?? ''}`, allowsOrigin, servesPrograms }
      const policies = [...getApplicablePolicies(config, name), ...bans]
      views.set(name, policies.length === 0 ? view : this.#narrow(view, policies))
    }
    return views
  }

  /** Restricts a view by the policies. An origin that they deny entirely counts as not configured. */
  #narrow({ id, allowsOrigin, servesPrograms }: CallerAccessView, policies: readonly Policy[]): CallerPolicyView {
    const shown = new LRUCache<string, boolean>({
      max: 1_000,
      memoMethod: (host) => isOriginVisibleUnderPolicies(policies, host),
    })
    const { sources, isBuiltIn } = this.#infrastructure
    const filter = new PolicyFilter(policies, {
      provenance: this.#provenance,
      report: this.#violations,
      sources,
      now: this.#sharedNow,
    })
    const isShown = (hostname: Hostname) => shown.memo(hostname) && allowsOrigin(hostname)
    return { id, servesPrograms, allowsOrigin: isShown, filter, revealsBans: isBuiltIn }
  }

  async #openAuth(auth: AuthConfig, config: Config): Promise<CallersFactory> {
    const { linkKeyFile, now, log } = this.#infrastructure
    const { strictAccess: isStrict } = config
    const jwtVerifier =
      auth.identities.length === 0
        ? undefined
        : await (await this.#loadIssuers()).createVerifier(auth.identities, isStrict)
    const keys = auth.linkKey ?? this.#fleet?.linkKeys ?? ([await linkKeyFile.load()] as const)
    const links = new LinkSigner({ keys, validForMs: auth.linksValidFor, now: this.#sharedNow })
    const browserLogin = jwtVerifier && (await (await this.#loadIssuers()).createBrowserLogin(auth, jwtVerifier))
    const findSession = (cookie: string) => this.sessions.find(cookie, browserLogin?.accounts ?? [])
    const parts = { auth, isStrict, links, jwtVerifier, findSession, now, log }
    // Mirrors that serve one name share the key of their links, and it survives a restart.
    const sessionKeys = keys.map((key) => `sessions ${key}`)
    return (getPolicyView) => {
      const gate = new CredentialAuthenticator({ ...parts, getPolicyView })
      return { gate, identities: jwtVerifier, browserLogin, sessionKeys }
    }
  }

  /** Only a mirror with OIDC identities loads jose. */
  async #loadIssuers(): Promise<OidcVerifierAndLoginFactory> {
    const { upstreams, state, now, log } = this.#infrastructure
    const { OidcVerifierAndLoginFactory } = await import('../access/oidc-issuer-connector.ts')
    this.#issuers ??= new OidcVerifierAndLoginFactory({
      upstreams,
      records: state.records,
      fleet: this.#fleet?.issuerKeys,
      now,
      log,
    })
    return this.#issuers
  }
}
