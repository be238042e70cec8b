import { isDeepStrictEqual } from 'node:util'
import type { FleetIssuerKeys } from '../access/issuers.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'
import { KeySet } from '../upstream/openid-issuer.ts'

/** Keeps the public keys of issuers in the bucket, so that a new replica can verify JWTs while their issuer is down. */
export function shareIssuerKeys({ records, waits }: SharedStore): FleetIssuerKeys {
  return {
    find: (key) => waits.retryWithin(() => records.read(key, KeySet)).catch(() => undefined),
    share(key, keys) {
      const replace = (shared: KeySet | undefined) => (isDeepStrictEqual(shared, keys) ? undefined : keys)
      // These keys come from the issuer itself, so they may replace an invalid record.
      waits.runInBackground('share the keys of an issuer', records.update(key, KeySet, replace, { repair: true }))
    },
  }
}
