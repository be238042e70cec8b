import { settledWithin } from '../base/concurrency/deadline.ts'
import { isMirrorError } from '../base/errors.ts'

const PAUSES_MS = [250, 500, 1_000, 2_000, 4_000]
/** No attempt starts later than this after the first failure, which matters if attempts time out. */
const RETRY_LIMIT_MS = 10_000
/** How long a caller with a valid token waits for the renewal. Terraform gives up on a registry after ten seconds. */
const MAX_RENEWAL_WAIT_MS = 2_000
/** The pause after a failed renewal, while the old token is still valid. */
export const TOKEN_RENEWAL_RETRY_MS = 30_000

/** A token that expires. Times are milliseconds since 1970 on this machine's clock. */
export interface RenewableClientToken {
  readonly token: string
  readonly renewAt: number
  readonly expiresAt: number
}

/** Returns a token. Given one that the mirror has `rejected`, it tries to renew it, regardless of the local clock. */
export type GetOrRenewToken = (rejected?: string) => Promise<string>

export interface RenewableTokenSource {
  readonly renew: (rejected: string | undefined) => Promise<RenewableClientToken>
  /** Called if the token has expired and cannot be renewed. Throws, or returns what to use instead. */
  readonly giveUp: (error: Error, expired: RenewableClientToken) => RenewableClientToken
}

/**
 * Returns a function that provides a valid token. A valid token bridges an outage of its source, so transient failures
 * are retried immediately only if there is none. Concurrent calls share a renewal.
 */
export function createRenewingTokenGetter(
  first: RenewableClientToken,
  { renew, giveUp }: RenewableTokenSource,
): GetOrRenewToken {
  let current = first
  let replaceAfter = 0
  let running: { readonly done: Promise<void>; readonly boundedWait: Promise<unknown> } | undefined
  const isValid = (): boolean => Date.now() < current.expiresAt
  const update = async (rejected: string | undefined): Promise<void> => {
    try {
      current = await (isValid() ? renew(rejected) : retryOidcTokenRequest(() => renew(rejected)))
    } catch (error) {
      const renewAt = Math.min(Date.now() + TOKEN_RENEWAL_RETRY_MS, current.expiresAt)
      current = isValid() ? { ...current, renewAt } : giveUp(error as Error, current)
    } finally {
      running = undefined
    }
  }
  return async (rejected) => {
    const isRejected = rejected === current.token
    if (running === undefined && Date.now() >= Math.min(current.renewAt, isRejected ? replaceAfter : Infinity)) {
      // The mirror may reject the next token too.
      if (isRejected) replaceAfter = Date.now() + TOKEN_RENEWAL_RETRY_MS
      const done = update(rejected)
      running = { done, boundedWait: settledWithin(done, MAX_RENEWAL_WAIT_MS) }
    }
    const renewal = running
    await renewal?.boundedWait
    if (isRejected || !isValid()) await renewal?.done
    return current.token
  }
}

/** Repeats a request to a token service for about eight seconds while the service is unreachable or overloaded. */
export async function retryOidcTokenRequest<T>(request: () => Promise<T>): Promise<T> {
  let limit: number | undefined
  for (const pauseMs of PAUSES_MS) {
    try {
      return await request()
    } catch (error) {
      limit ??= performance.now() + RETRY_LIMIT_MS
      if (!isTransientHttpError(error) || performance.now() + pauseMs > limit) throw error
    }
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
  }
  return await request()
}

/** Also looks at the causes of an error, where openid-client puts the response or the error of `fetch`. */
export function isTransientHttpError(error: unknown): boolean {
  if (isMirrorError(error) && !error.is('UPSTREAM_STATUS')) return error.is('UPSTREAM_UNREACHABLE')
  const { fields, status = fields?.upstreamStatus, cause } = Object(error)
  if (typeof status === 'number') return status >= 500 || status === 408 || status === 429
  return cause !== undefined && isTransientHttpError(cause)
}
