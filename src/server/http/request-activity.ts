import { DENIALS, isMirrorError, type MirrorError } from '../../base/errors.ts'
import { nameOf, type TokenHolder } from '../../base/token-holder.ts'
import { HiddenByPolicy } from '../mirror/visibility/absence.ts'
import type { Activity } from '../operations/activity/activity.ts'
import { isGit } from './client-program.ts'
import type { Exchange } from './exchange.ts'
import type { Ending, RepeatedResponse, RequestHistory } from './request-account.ts'

type Fields = Readonly<Record<string, string>>

/**
 * Turns requests into the history that operators see. A fetch is the download of an archive. Jobs with an OIDC token are the
 * exception: their download links name only the identity, so their request for the version's metadata counts instead.
 */
export function createRequestHistory(activity: Activity, isIdentity: (caller: string) => boolean): RequestHistory {
  const requestOf = (fields: Fields, client = '') => ({
    item: itemOf(fields),
    caller: fields.caller ?? client,
    project: nameOf(fields),
  })
  const isFetch = ({ route, fields }: Pick<Exchange, 'route' | 'fields'>): boolean => {
    if (fields.repository !== undefined) return route.endsWith('/git-upload-pack')
    if (fields.subject !== undefined) return fields.version !== undefined
    return route.endsWith('/:filename') && !route.includes('/checksums/') && !isIdentity(fields.caller ?? '')
  }
  return {
    ended(exchange, ending) {
      const { error, fields, client, outcome, id: requestId } = exchange
      const isServed = ending.status >= 200 && ending.status < 400 && outcome !== 'negative'
      if (isServed && ending.complete && ending.incoming.method !== 'HEAD' && isFetch(exchange))
        activity.fetched(requestOf(fields, client))
      // An error with a complete response only says why that was stale.
      if (!isMirrorError(error) || (isServed && ending.complete) || !isNotable(error, fields, ending)) return
      const { caller, holder } = error.fields as { caller?: string; holder?: TokenHolder }
      const request = requestOf({ ...(caller && { caller }), ...holder, ...fields }, client)
      activity.rejected({ ...request, code: error.code, ...causeOf(error), requestId })
    },
    repeated({ fields, outcome }: RepeatedResponse) {
      if (fields.subject !== undefined && fields.version !== undefined && outcome !== 'negative')
        activity.fetched(requestOf(fields))
    },
  }
}

function itemOf({ provider, module, program, repository, version }: Fields): string {
  if (repository !== undefined) return `git::https://${repository}`
  return [provider ?? module ?? program, version].filter(Boolean).join(' ')
}

/** False for scanners, for clients that left, and for the first request of git and browsers, which never has credentials. */
function isNotable(error: MirrorError, fields: Fields, { incoming: { headers }, status }: Ending): boolean {
  if (error.code === 'CREDENTIALS_MISSING')
    return !isGit(headers['user-agent']) && !headers.accept?.includes('text/html')
  return status !== 0 && (itemOf(fields) !== '' || error.is(...DENIALS, 'OVERLOADED'))
}

/** Operators may know what callers are not told: the rule that hides an item. */
function causeOf({ message, cause }: MirrorError): { message: string; rule?: string } {
  return cause instanceof HiddenByPolicy ? { message: `it is ${cause.message}`, rule: cause.rule } : { message }
}
