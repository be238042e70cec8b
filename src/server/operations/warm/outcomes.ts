import { isMirrorError, isNotFound } from '../../../base/errors.ts'
import type { JobResult } from '../jobs/job.ts'

/** Why an item could not be cached. */
export type Refusal = JobResult & { readonly outcome: 'notPublished' | 'refused' | 'failed' }

/** `notPublished` if the origin says so, `refused` if the rules of this mirror forbid it, else `failed`. */
export function refusalOf(error: unknown): Refusal {
  // The message of an unexpected error may contain secrets, so only the log shows it.
  if (!isMirrorError(error)) return { outcome: 'failed', reason: 'unexpected error; see the log of the mirror' }
  const { code, message: reason } = error
  if (isNotFound(error)) return { outcome: 'notPublished', reason, code }
  const refused = error.is(
    'ORIGIN_NOT_ALLOWED',
    'NOT_CACHED',
    'MODULE_SOURCE_REFUSED',
    'UPSTREAM_REFUSED',
    'VERSION_EXISTS',
  )
  return { outcome: refused ? 'refused' : 'failed', reason, code }
}

/** For a source outside of registries, which clients fetch directly. */
export function notMirrored(what: string): Refusal {
  return { outcome: 'refused', reason: `not mirrored: ${what}`, code: 'MODULE_SOURCE_REFUSED' }
}
