import { isMirrorError, isNotFound, MirrorError } from '../../../base/errors.ts'
import { formatModuleAddress, type ModuleAddress } from '../../../terraform/protocol/module-address.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import {
  ANY_VERSION,
  newestMatching,
  newestMatchingModule,
} from '../../../terraform/protocol/versions/version-constraint.ts'
import { type CacheResult, originCall } from '../../mirror/call.ts'
import type { Modules } from '../../mirror/modules/modules.ts'
import type { Providers } from '../../mirror/providers/providers.ts'
import { notCached, type Sources } from '../../mirror/upstreams.ts'
import type { View } from '../../mirror/view.ts'
import { LATEST, type WantedVersion } from './wanted-version.ts'

export interface VersionChoiceParts {
  readonly providers: Pick<Providers, 'listVersions'>
  readonly modules: Pick<Modules, 'listVersions'>
  readonly view: View
  /** What clients see under the current global policy. */
  readonly clientView?: () => View | undefined
  readonly sources: Sources
}

/** Lists the versions that a view shows. */
type ListVersions = (view: View) => Promise<CacheResult<readonly Version[]>>

/**
 * Chooses versions as a client of this mirror would, from the same lists. A version that the global policy hides is chosen
 * only if no other one matches.
 */
export class VersionChoice {
  readonly #parts: VersionChoiceParts

  constructor(parts: VersionChoiceParts) {
    this.#parts = parts
  }

  /**
   * The version of a provider that Terraform would choose.
   * @throws MirrorError `VERSION_NOT_FOUND`, whose message names the newest version; `NOT_CACHED` if sealed; as `Providers.listVersions`
   */
  async provider(address: ProviderAddress, wanted: WantedVersion, signal: AbortSignal): Promise<Version> {
    const list: ListVersions = (view) => this.#parts.providers.listVersions(view, address, originCall(signal))
    return await this.#choose(formatProviderAddress(address), list, wanted, newestMatching)
  }

  /** The same for a module. @throws MirrorError likewise; as `Modules.listVersions` */
  async module(address: ModuleAddress, wanted: WantedVersion, signal: AbortSignal): Promise<Version> {
    const list: ListVersions = (view) => this.#parts.modules.listVersions(view, address, originCall(signal))
    return await this.#choose(formatModuleAddress(address), list, wanted, newestMatchingModule)
  }

  async #choose(
    name: string,
    list: ListVersions,
    wanted: WantedVersion,
    choose: typeof newestMatching,
  ): Promise<Version> {
    const { value: versions } = await list(this.#parts.view)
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
