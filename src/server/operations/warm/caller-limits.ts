import type { JobOwner } from '../../../admin-api/jobs.ts'
import { MirrorError } from '../../../base/errors.ts'
import { matchesGlob } from '../../../terraform/protocol/glob.ts'
import type { RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { CallerAccessView } from '../../mirror/view.ts'
import type { PolicyFilter } from '../../mirror/visibility/policy-filter.ts'
import { isViolationEnforced, type PolicyViolation } from '../../policy/policy.ts'
import { findViolations } from '../explain/policy-explainer.ts'
import type { LimitedWarmCaller } from './warm-request.ts'

const ADDRESS_RULES: readonly PolicyViolation['rule'][] = ['providers', 'modules', 'git', 'programs']

type PolicyView = CallerAccessView & { readonly filter?: PolicyFilter }

/** Both functions read the current configuration. */
export interface WarmCallerLimitsParts {
  /** Undefined if the token or identity does not have the role `warm`. `pins` has the owner's claims filled in. */
  readonly findWarmRole: (
    owner: JobOwner,
  ) => { readonly pins: readonly string[]; readonly policy: string | undefined } | undefined
  /** Undefined if there is no such policy. */
  readonly findPolicyView: (policy: string | undefined) => PolicyView | undefined
}

/**
 * What one request of a caller with the role `warm` may fetch. Every use reads the current configuration, and throws
 * MirrorError `ROLE_INSUFFICIENT` once that no longer gives the caller its role, policy and pin set.
 */
export class WarmCallerLimits {
  /** What a client with the caller's policy sees. */
  readonly view: CallerAccessView
  readonly #caller: LimitedWarmCaller
  readonly #pin: string | undefined
  readonly #parts: WarmCallerLimitsParts

  constructor(caller: LimitedWarmCaller, pin: string | undefined, parts: WarmCallerLimitsParts) {
    this.#caller = caller
    this.#pin = pin
    this.#parts = parts
    const current = () => this.#getCurrentView()
    this.view = {
      get id() {
        return current().id
      },
      get filter() {
        return current().filter
      },
      allowsOrigin: (hostname) => current().allowsOrigin(hostname),
      servesPrograms: () => current().servesPrograms?.() === true,
    }
  }

  assertStillGranted(): void {
    this.#getCurrentView()
  }

  /** `name` is a full address, perhaps with a version and a platform. Contacts no origin. */
  async hides(name: string): Promise<boolean> {
    return (await this.#listViolations(name)).length > 0
  }

  /** Reports nothing. */
  hidesRepository(address: RepositoryAddress): boolean {
    return this.#getCurrentView().filter?.evaluateRepository(address).some(isViolationEnforced) === true
  }

  /**
   * Tells the caller of a ban that applies to everyone, unless its own policy hides the whole address. Only the name
   * decides, so this does not reveal whether the item exists.
   * @throws MirrorError `ITEM_BANNED`
   */
  async assertNotBanned(name: string): Promise<void> {
    const violations = await this.#listViolations(name)
    const isOwn = ({ policy }: PolicyViolation) => policy.startsWith('policies.')
    const isOutsideOwnPolicy = violations.some((each) => isOwn(each) && ADDRESS_RULES.includes(each.rule))
    const isBanned = violations.some((each) => each.isBan && !isOwn(each))
    if (isBanned && !isOutsideOwnPolicy)
      throw new MirrorError('ITEM_BANNED', `${name} is banned at this mirror`, { item: name })
  }

  async #listViolations(name: string): Promise<PolicyViolation[]> {
    const { filter } = this.#getCurrentView()
    return filter === undefined ? [] : (await findViolations(filter, name)).filter(isViolationEnforced)
  }

  #getCurrentView(): PolicyView {
    const { owner, policy } = this.#caller
    const role = this.#parts.findWarmRole(owner)
    if (role === undefined) throw noLongerGrantedError(owner, 'has the role warm')
    const view = this.#parts.findPolicyView(policy)
    if (view === undefined || role.policy !== policy) throw noLongerGrantedError(owner, 'has the same policy')
    const pin = this.#pin
    if (pin !== undefined && !role.pins.some((pattern) => matchesGlob(pattern, pin)))
      throw noLongerGrantedError(owner, `has the pin set ${pin}`)
    return view
  }
}

function noLongerGrantedError({ token, identity }: JobOwner, lost: string): MirrorError<'ROLE_INSUFFICIENT'> {
  const message = `the configuration changed after this warm was requested, and ${token ?? identity} no longer ${lost}; run warm again`
  return new MirrorError('ROLE_INSUFFICIENT', message, {})
}
