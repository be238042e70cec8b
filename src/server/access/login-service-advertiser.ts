import { settledWithin } from '../../base/concurrency/deadline.ts'
import type { Log } from '../../base/log.ts'
import { isFresh } from '../../base/runtime/age.ts'
import type { OidcIdentityConfig } from '../../config/auth-schema.ts'
import {
  buildLoginDiscoveryEntry,
  type OidcLoginEndpoints,
  type OidcLoginSettings,
} from '../../terraform/protocol/login.ts'
import type { LoginServiceAdvertiser } from './caller-authenticator.ts'

const FRESH_MS = 3_600_000
/** Anyone can request service discovery, so a failing issuer gets at most one request in this time. */
const RETRY_MS = 60_000
/** Service discovery also serves `init`, which must not fail because the issuer is slow. */
const WAIT_MS = 3_000

export interface LoginServiceAdvertiserParts {
  readonly fetchEndpoints: () => Promise<OidcLoginEndpoints>
  readonly now: () => number
  readonly log: Log
}

/** Advertises how to sign in as an identity. The last known endpoints stay in use while its issuer is unreachable. */
export function createLoginServiceAdvertiser(
  login: Omit<OidcLoginSettings, 'issuer' | 'audience'>,
  { issuer, audience }: OidcIdentityConfig,
  { fetchEndpoints, now, log }: LoginServiceAdvertiserParts,
): LoginServiceAdvertiser {
  // Anyone can read these settings, so they are picked explicitly.
  const { clientId, publicClientSecret, scopes, parameters, ports } = login
  const settings = { issuer, audience, clientId, publicClientSecret, scopes, parameters, ports }
  let endpoints: OidcLoginEndpoints | undefined
  let fetching: Promise<unknown> | undefined
  let fetchedAt = 0
  const refresh = async (): Promise<void> => {
    fetchedAt = now()
    try {
      endpoints = await fetchEndpoints()
    } catch (error) {
      log.warn({ issuer, err: error }, 'could not load the endpoints of the issuer, which "terraform login" needs')
    }
  }
  return {
    settings,
    async findService() {
      if (!isFresh(now() - fetchedAt, endpoints ? FRESH_MS : RETRY_MS)) fetching = settledWithin(refresh(), WAIT_MS)
      if (endpoints === undefined) await fetching
      return endpoints && buildLoginDiscoveryEntry(settings, endpoints)
    },
  }
}
