import { isDeepStrictEqual } from 'node:util'
import type { FleetIssuerKeys } from '../access/oidc-issuer-connector.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { JsonWebKeySet } from '../upstream/openid-issuer.ts'

/** Keeps the public keys of issuers in the bucket, so that a new replica can verify JWTs while their issuer is down. */
export function createSharedIssuerKeyStore({ records, retryPolicy }: FleetStore): FleetIssuerKeys {
  return {
    find: (key) => retryPolicy.retryWithin(() => records.read(key, JsonWebKeySet)).catch(() => undefined),
    share(key, keys) {
      const replace = (shared: JsonWebKeySet | undefined) => (isDeepStrictEqual(shared, keys) ? undefined : keys)
      // These keys come from the issuer itself, so they may replace an invalid record.
      retryPolicy.runInBackground(
        'share the keys of an issuer',
        records.update(key, JsonWebKeySet, replace, { repair: true }),
      )
    },
  }
}
