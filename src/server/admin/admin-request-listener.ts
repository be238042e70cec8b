import type { RequestListener } from 'node:http'
import type { Hono } from 'hono'
import { MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../terraform/protocol/diagnostic-request.ts'
import {
  createRequestListener,
  findMaliciousRequestTargetError,
  type RequestListenerParts,
} from '../http/request-listener.ts'
import { getRequestLogContext } from '../http/requests/request-log-context.ts'
import { getRequestElapsedSeconds, logRequest } from '../http/requests/request-recorder.ts'
import type { AdminApiObserver } from '../metrics/admin-metrics.ts'
import type { AuditLog } from '../operations/audit/audit-log.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { getAuditClientAddress } from './audit-middleware.ts'
import type { AdminTokenDenial, OperatorAuthenticator } from './operators.ts'

export const ADMIN_API_BASE_PATH = '/admin/api/v1'

export interface AdminRequestListenerParts extends Pick<RequestListenerParts, 'proxies'> {
  readonly operators: OperatorAuthenticator
  readonly audit: AuditLog
  readonly observer: AdminApiObserver
  readonly log: Log
}

/**
 * Responds with 401 to every request without a valid token, whatever its method, path or content. The check runs here,
 * before anything else, so that no route can skip it.
 */
export function createAdminRequestListener(
  app: Pick<Hono<AdminHonoEnv>, 'fetch'>,
  { operators, audit, observer, proxies, log }: AdminRequestListenerParts,
): RequestListener {
  return createRequestListener(app, {
    recorder: createAdminRequestRecorder({ observer, log }),
    proxies,
    async findRejection(incoming) {
      const { id: requestId, fields } = getRequestLogContext(incoming)
      const caller = await operators.authenticate(incoming)
      if ('name' in caller && caller.name) fields.operator = caller.name
      if (!('refusal' in caller)) return findMaliciousRequestTargetError(withoutImportQuery(incoming.url ?? ''))
      const error = createUnauthorizedError(incoming.url ?? '', caller)
      // `doctor` checks that a token is required. It tries none, so that is no attempt to get in.
      if (caller.refusal === 'missing' && incoming.headers[DIAGNOSTIC_REQUEST_HEADER.toLowerCase()]) return error
      observer.tokenRejected(caller.refusal)
      const attempt = {
        client: getAuditClientAddress(incoming),
        requestId,
        ...('error' in caller && caller.name && { who: caller.name }),
      }
      void audit.recordUnauthorized(attempt, 'lacksRole' in caller ? 'ROLE_INSUFFICIENT' : 'UNAUTHORIZED')
      return error
    },
  })
}

/** A few RSA signatures exceed the length limit of URLs. The limit of headers still applies. */
function withoutImportQuery(url: string): string {
  return url.startsWith(`${ADMIN_API_BASE_PATH}/import?`) ? `${ADMIN_API_BASE_PATH}/import` : url
}

/** Logs and counts the requests of the admin listener. */
export function createAdminRequestRecorder({
  observer,
  log,
}: Pick<AdminRequestListenerParts, 'observer' | 'log'>): RequestListenerParts['recorder'] {
  return {
    end(logContext, ending) {
      observer.adminRequestEnded({
        route: logContext.route,
        status: ending.status,
        seconds: getRequestElapsedSeconds(logContext),
      })
      logRequest(log, logContext, ending)
    },
  }
}

function createUnauthorizedError(url: string, caller: AdminTokenDenial): Error {
  if ('error' in caller) return caller.error
  if (caller.refusal === 'expired') {
    const expiredAt = new Date(caller.expires).toISOString()
    const message = `the token of ${caller.name} expired at ${expiredAt}; ask for a new one`
    return new MirrorError('UNAUTHORIZED', message, { expiredAt })
  }
  const where =
    'use a token from admin.tokens, admin.token, TERRAMIRROR_ADMIN_TOKEN, or the file admin-token in stateDir'
  const fault =
    caller.refusal === 'missing'
      ? `the admin API needs its bearer token (Authorization: Bearer …): ${where}`
      : `the Authorization header does not contain the bearer token of the admin API: ${where}`
  const isForClients = !url.startsWith('/admin/')
  const hint = isForClients ? '. Terraform and OpenTofu connect to the port of listen.port, not to this one' : ''
  return new MirrorError('UNAUTHORIZED', fault + hint, {})
}
