import type { MirrorError } from '../../base/errors.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { Call } from './call.ts'

/** The versions that any replica of a fleet has cached, for lists. `server/fleet/shared-versions.ts` implements it. */
export interface FleetVersions<Address, Entry> {
  /** How long its results stay fresh. Milliseconds. */
  readonly freshForMs: number
  /** Those that the origin's list does not have: withdrawn ones, and newer ones. Does without a bucket that fails. */
  unlisted(address: Address, listed: readonly { version: Version }[], call: Call): Promise<Entry[]>
  /**
   * All of them, while no origin gives a list. With a `failure` of the bucket, they are those of its last complete listing.
   * `hasOwn`: this replica has cached a version itself.
   * @throws MirrorError `BUCKET_*` if the mirror is sealed and there is no such listing
   */
  all(address: Address, options: { call: Call; hasOwn: boolean }): Promise<{ entries: Entry[]; failure?: MirrorError }>
}
