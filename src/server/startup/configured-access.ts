import type { AuthConfig } from '../../config/auth-schema.ts'
import type { Config } from '../../config/schema.ts'
import type { ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { Version } from '../../terraform/protocol/version.ts'
import type { Gate } from '../access/gate.ts'
import type { LoginOffer } from '../http/service-discovery-routes.ts'
import { TrustedProxies } from '../http/trusted-proxies.ts'
import type { OriginList } from '../mirror/origin-lists.ts'
import type { View } from '../mirror/view.ts'
import type { Issuers } from './issuers.ts'
import { openLinkKey } from './link-key.ts'
import { policiesOf } from './policies.ts'
import type { PolicyView, PolicyViews } from './policy-views.ts'
import type { UseCaseParts } from './use-case-parts.ts'
import type { UseCases } from './use-cases.ts'

/** The view of each named policy, and under `undefined` that of callers without one. */
export type Views = ReadonlyMap<string | undefined, PolicyView>

/** Who may ask and what they see, by the current configuration. Code for what is not configured is not loaded. */
export class ConfiguredAccess {
  readonly #parts: UseCaseParts
  readonly #useCases: UseCases
  readonly #everything: View
  #gate: Gate = { anonymous: undefined }
  #views: Views = new Map()
  #proxies = new TrustedProxies([])
  #login: LoginOffer | undefined
  #countsAge = false
  #takesJwts = false
  #generation = 0
  #policyViews: PolicyViews | undefined
  #issuers: Issuers | undefined

  /** Lets nobody in before a configuration is applied. `everything` is the view of all configured origins. */
  constructor(parts: UseCaseParts, useCases: UseCases, everything: View) {
    this.#parts = parts
    this.#useCases = useCases
    this.#everything = everything
  }

  get gate(): Gate {
    return this.#gate
  }

  get proxies(): TrustedProxies {
    return this.#proxies
  }

  get takesJwts(): boolean {
    return this.#takesJwts
  }

  get login(): LoginOffer | undefined {
    return this.#login
  }

  get views(): Views {
    return this.#views
  }

  /**
   * Does everything for a configuration that can fail, and returns the function that applies it.
   * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async prepare(config: Config): Promise<() => void> {
    const { auth, policy, policies, stateDir } = config
    const views = await this.#createViews(config)
    const viewOf = (name: string | undefined): View => {
      const view = views.get(name)
      if (view === undefined) throw new Error(`there is no policy ${name}`)
      return view
    }
    const gate = auth
      ? await this.#createGate(auth, stateDir, viewOf)
      : { anonymous: { fields: {}, view: viewOf(undefined) } }
    const countsAge = [policy, ...Object.values(policies)].some(
      (each) => each !== undefined && (each.minimumAge > 0 || each.minimumAgeFor.some(({ age }) => age > 0)),
    )
    const proxies = new TrustedProxies(config.listen.trustedProxies)
    const login = auth?.login && (await this.#loadIssuers()).offerLogin(auth)
    return () => {
      this.#gate = gate
      this.#login = login
      this.#views = views
      this.#proxies = proxies
      this.#countsAge = countsAge
      this.#takesJwts = (auth?.identities.length ?? 0) > 0
    }
  }

  /** Notes when versions appear, if a policy has a minimum age. @throws MirrorError `STORAGE_FAILED` */
  async observeList(
    address: string,
    list: OriginList,
    findBefore: () => Promise<OriginList | undefined>,
  ): Promise<void> {
    if (this.#countsAge) await this.#policyViews?.history.observe(address, list, await findBefore())
  }

  /** From when the age of an item counts. Undefined without any date, and unless a policy has a minimum age. */
  async findReleaseDate(id: ItemVersion): Promise<number | undefined> {
    const facts = this.#countsAge ? await this.#policyViews?.research.find(id, [id.version]) : undefined
    return facts?.[0]?.releasedAt || undefined
  }

  /** Takes a date from another mirror, unless the version has one. @throws MirrorError `STORAGE_FAILED` */
  async noteReleaseDate(address: string, version: Version, at: number): Promise<void> {
    const { history } = await this.#loadPolicyViews()
    if (!(await history.get(address)).published[version]) await history.setPublished(address, version, at)
  }

  /** What callers asked for against a policy since the start, each with the last time. */
  listObjected(): Iterable<readonly [string, number]> {
    return this.#policyViews?.report.listRequested() ?? []
  }

  /** Waits until no origin is being asked for dates. */
  async idle(): Promise<void> {
    await this.#policyViews?.idle()
  }

  async #createViews(config: Config): Promise<Views> {
    const generation = ++this.#generation
    const views = new Map<string | undefined, PolicyView>()
    for (const name of [undefined, ...Object.keys(config.policies)]) {
      const view = { id: `${generation}/${name ?? ''}`, allowsOrigin: this.#everything.allowsOrigin }
      const policies = policiesOf(config, name)
      views.set(name, policies.length === 0 ? view : (await this.#loadPolicyViews()).narrow(view, policies))
    }
    return views
  }

  async #createGate(auth: AuthConfig, stateDir: string, viewOf: (name: string | undefined) => View): Promise<Gate> {
    const { now } = this.#parts
    const { AuthGate } = await import('../access/auth-gate.ts')
    const { SignedLinks } = await import('../access/signed-links.ts')
    const identities =
      auth.identities.length === 0 ? undefined : await (await this.#loadIssuers()).open(auth.identities)
    const keys = auth.linkKey ?? this.#useCases.fleet?.linkKeys ?? ([await openLinkKey(stateDir)] as const)
    const links = new SignedLinks({ keys, validForMs: auth.linksValidFor, now: this.#commonClock() })
    return new AuthGate({ auth, viewOf, links, identities, now, log: this.#parts.log })
  }

  /** For times that one replica writes and another one reads. */
  #commonClock(): () => number {
    return this.#useCases.fleet?.now ?? this.#parts.now
  }

  async #loadPolicyViews(): Promise<PolicyViews> {
    const { PolicyViews } = await import('./policy-views.ts')
    this.#policyViews ??= new PolicyViews(
      { ...this.#parts, now: this.#commonClock() },
      this.#useCases,
      () => this.#countsAge,
    )
    return this.#policyViews
  }

  async #loadIssuers(): Promise<Issuers> {
    const { upstreams, state, now, log } = this.#parts
    const { Issuers } = await import('./issuers.ts')
    this.#issuers ??= new Issuers({ upstreams, records: state.records, now, log })
    return this.#issuers
  }
}
