import { isMirrorError, isNotFound, MirrorError } from '../../../base/errors.ts'
import { formatModuleAddress } from '../../../terraform/protocol/module-address.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import {
  ANY_VERSION,
  findExactVersion,
  newestMatching,
  newestMatchingModule,
} from '../../../terraform/protocol/versions/version-constraint.ts'
import { type CacheResult, originCall } from '../../mirror/call.ts'
import type { Modules } from '../../mirror/modules/modules.ts'
import { waitForOrigin } from '../../mirror/patience.ts'
import type { Providers } from '../../mirror/providers/providers.ts'
import { notCached, type Sources } from '../../mirror/upstreams.ts'
import type { View } from '../../mirror/view.ts'
import type { WantedModule } from './wanted-items.ts'
import { LATEST, type WantedVersion } from './wanted-version.ts'
import type { WarmWork } from './warm-work.ts'

/** How long a slow origin gets before its last list is used. */
const SLOW_MS = 5_000

type Work = Pick<WarmWork, 'signal' | 'coverage'>

export interface VersionChoiceParts {
  readonly providers: Pick<Providers, 'listVersions'>
  readonly modules: Pick<Modules, 'listVersions'>
  readonly view: View
  /** What clients see under the current global policy. */
  readonly clientView?: () => View | undefined
  readonly sources: Sources
  readonly now: () => number
}

/** Lists the versions that a view shows. */
type ListVersions = (view: View, listedSince?: number) => Promise<CacheResult<readonly Version[]>>

/**
 * Chooses the versions of one job as a client of this mirror would. A version that the global policy hides is chosen
 * only if no other one matches.
 */
export class VersionChoice {
  readonly #parts: VersionChoiceParts
  readonly #startedAt: number

  constructor(parts: VersionChoiceParts) {
    this.#parts = parts
    this.#startedAt = parts.now()
  }

  /**
   * The version of a provider that Terraform would choose.
   * @throws MirrorError `VERSION_NOT_FOUND`, whose message names the newest version; `NOT_CACHED` if sealed; as `Providers.listVersions`
   */
  async provider(address: ProviderAddress, wanted: WantedVersion, work: Work): Promise<Version> {
    const list: ListVersions = (view, listedSince = 0) =>
      this.#parts.providers.listVersions(view, address, { ...originCall(work.signal), listedSince })
    return await this.#choose(formatProviderAddress(address), list, wanted, newestMatching, work)
  }

  /** The same for a module. @throws MirrorError likewise; as `Modules.listVersions` */
  async module({ address, wanted }: WantedModule, work: Work): Promise<Version> {
    const list: ListVersions = (view, listedSince = 0) =>
      this.#parts.modules.listVersions(view, address, { ...originCall(work.signal), listedSince })
    return await this.#choose(formatModuleAddress(address), list, wanted, newestMatchingModule, work)
  }

  async #choose(
    name: string,
    list: ListVersions,
    wanted: WantedVersion,
    choose: typeof newestMatching,
    { signal, coverage }: Work,
  ): Promise<Version> {
    let listed = await list(this.#parts.view)
    const isSettled = findExactVersion(wanted.constraint) && choose(listed.value, wanted.constraint)
    // Even a fresh list can lack the release that the operator wants to export.
    if (!isSettled && listed.outcome !== 'miss') {
      const listAgain = async (): Promise<void> => {
        listed = await list(this.#parts.view, this.#startedAt)
        if (listed.reason?.is('UPSTREAM_TIMEOUT')) throw listed.reason
      }
      await waitForOrigin(listAgain, { rateLimitMs: 0, slowMs: SLOW_MS, signal }).catch(() => signal.throwIfAborted())
      if (isOutage(listed.reason)) coverage.addOutdated(`${name} ${wanted.text}`, listed.reason)
    }
    const versions = listed.value
    const chosen = choose(versions, wanted.constraint)
    if (chosen !== undefined) return choose(await this.#listForClients(list), wanted.constraint) ?? chosen
    // Only the origin knows whether such a version exists.
    if (this.#parts.sources.isSealed(name.slice(0, name.indexOf('/')))) throw notCached(`${name} ${wanted.text}`)
    const newest = choose(versions, ANY_VERSION) ?? versions.at(-1)
    const condition = wanted.text === LATEST.text ? 'that is not a pre-release' : `that matches ${wanted.text}`
    const message = `${name} has no version ${condition}${newest === undefined ? '' : `; the newest is ${newest}`}`
    throw new MirrorError('VERSION_NOT_FOUND', message, { address: name, version: wanted.text })
  }

  /** Empty if no policy is enforced, or if it hides everything. */
  async #listForClients(list: ListVersions): Promise<readonly Version[]> {
    const view = this.#parts.clientView?.()
    if (!view?.filter?.isEnforced) return []
    try {
      return (await list(view)).value
    } catch (error) {
      if (isNotFound(error) || (isMirrorError(error) && error.is('ORIGIN_NOT_ALLOWED', 'NOT_CACHED'))) return []
      throw error
    }
  }
}

function isOutage(reason: MirrorError | undefined): reason is MirrorError {
  return reason?.code.startsWith('UPSTREAM_') ?? false
}
