import type { MirrorError } from '../../base/errors.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { RequestContext } from './request-context.ts'

export interface FleetVersions<Entry> {
  readonly entries: Entry[]
  /** Set if the bucket has failed. The entries are then from its last listing. */
  readonly failure?: MirrorError | undefined
}

/** The versions that any replica of a fleet has cached, for lists. `server/fleet/shared-versions.ts` implements it. */
export interface FleetVersionSource<Address, Entry> {
  /** When `unlisted` will query the bucket again, as a `performance.now()` time. */
  freshUntil(address: Address): number
  /** The cached versions that the origin's list lacks, because they are withdrawn or newer. */
  unlisted(
    address: Address,
    listed: readonly { version: Version }[],
    context: RequestContext,
  ): Promise<FleetVersions<Entry>>
  /**
   * All cached versions, for when the origin provides no list. `hasOwn` means that this replica has cached a
   * version itself.
   * @throws MirrorError `BUCKET_*` if the mirror is sealed and there is no such listing
   */
  all(address: Address, options: { context: RequestContext; hasOwn: boolean }): Promise<FleetVersions<Entry>>
}
