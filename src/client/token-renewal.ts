import { settledWithin } from '../base/concurrency/deadline.ts'
import { isMirrorError } from '../base/errors.ts'

const PAUSES_MS = [250, 500, 1_000, 2_000, 4_000]
/** No attempt starts later than this after the first failure, which matters if attempts time out. */
const RETRY_LIMIT_MS = 10_000
/** How long a valid token waits for its successor. Terraform gives up on a registry after ten seconds. */
const PATIENCE_MS = 2_000
/** The pause after a failed renewal, while the old token is still valid. */
export const RENEW_AGAIN_MS = 30_000

/** A token that expires. Times are milliseconds since 1970 on this machine's clock. */
export interface Lease {
  readonly token: string
  readonly renewAt: number
  readonly expiresAt: number
}

/** Gives a token. With a token that the mirror has `rejected`, it tries to get another, whatever this machine's clock says. */
export type GetToken = (rejected?: string) => Promise<string>

export interface TokenSource {
  readonly renew: (rejected: string | undefined) => Promise<Lease>
  /** Called if the token has expired and cannot be renewed. Throws, or returns what to use instead. */
  readonly giveUp: (error: Error, expired: Lease) => Lease
}

/**
 * Returns a function that gives a valid token. A valid token bridges an outage of its source. Only without one are
 * transient failures retried at once. Concurrent calls share a renewal.
 */
export function keepValid(first: Lease, { renew, giveUp }: TokenSource): GetToken {
  let lease = first
  let replaceAfter = 0
  let running: { readonly done: Promise<void>; readonly patience: Promise<unknown> } | undefined
  const isValid = (): boolean => Date.now() < lease.expiresAt
  const update = async (rejected: string | undefined): Promise<void> => {
    try {
      lease = await (isValid() ? renew(rejected) : retryTransient(() => renew(rejected)))
    } catch (error) {
      const renewAt = Math.min(Date.now() + RENEW_AGAIN_MS, lease.expiresAt)
      lease = isValid() ? { ...lease, renewAt } : giveUp(error as Error, lease)
    } finally {
      running = undefined
    }
  }
  return async (rejected) => {
    const isRejected = rejected === lease.token
    if (running === undefined && Date.now() >= Math.min(lease.renewAt, isRejected ? replaceAfter : Infinity)) {
      // The mirror may reject the next token too.
      if (isRejected) replaceAfter = Date.now() + RENEW_AGAIN_MS
      const done = update(rejected)
      running = { done, patience: settledWithin(done, PATIENCE_MS) }
    }
    const renewal = running
    await renewal?.patience
    if (isRejected || !isValid()) await renewal?.done
    return lease.token
  }
}

/** Repeats a request to a token service for about eight seconds while the service is unreachable or overloaded. */
export async function retryTransient<T>(request: () => Promise<T>): Promise<T> {
  let limit: number | undefined
  for (const pauseMs of PAUSES_MS) {
    try {
      return await request()
    } catch (error) {
      limit ??= performance.now() + RETRY_LIMIT_MS
      if (!isTransient(error) || performance.now() + pauseMs > limit) throw error
    }
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
  }
  return await request()
}

/** Also looks at the causes of an error, where openid-client puts the response or the error of `fetch`. */
export function isTransient(error: unknown): boolean {
  if (isMirrorError(error) && !error.is('UPSTREAM_STATUS')) return error.is('UPSTREAM_UNREACHABLE')
  const { fields, status = fields?.upstreamStatus, cause } = Object(error)
  if (typeof status === 'number') return status >= 500 || status === 408 || status === 429
  return cause !== undefined && isTransient(cause)
}
