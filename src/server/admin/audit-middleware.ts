import type { IncomingMessage } from 'node:http'
import type { MiddlewareHandler } from 'hono'
import { isMirrorError } from '../../base/errors.ts'
import { redactInput } from '../../base/redaction.ts'
import { replaceVersionAtSignWithSpace } from '../../terraform/protocol/item-address.ts'
import { stripPlatformFromName } from '../cache/inventory/import-times.ts'
import { getRequestLogContext } from '../http/requests/request-log-context.ts'
import { unmapIpv4 } from '../http/requests/trusted-proxies.ts'
import type { AdminApiObserver } from '../metrics/admin-metrics.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import type { AuditEntry, AuditLog } from './audit-log.ts'
import { getRequestOperator } from './operators.ts'

/** The client of a Unix socket has no address. */
const SOCKET = 'socket'
/** As many as `purge --unpinned` removes with one request. */
const MAX_VERSIONS = 200
const MAX_PREFIX_LENGTH = 600

export interface AuditMiddlewareParts {
  readonly audit: AuditLog
  readonly observer: AdminApiObserver
  /** Returns the operation ID for a method and path, or undefined if there is no such operation. */
  readonly findAction: (method: string, path: string) => string | undefined
}

/**
 * Writes one line for each change and each export before the response, even if the request was rejected or failed. A
 * change that cannot be recorded is reported as a failure, although it was made. An export continues, so that data can
 * be rescued from a full disk.
 */
export function createAuditMiddleware({
  audit,
  observer,
  findAction,
}: AuditMiddlewareParts): MiddlewareHandler<AdminHonoEnv> {
  return async (context, next) => {
    await next()
    const { incoming } = context.env
    const { change, route } = context.var
    const action = findAction(context.req.method, route)
    if (action === undefined || !(change.isChange || action.startsWith('export'))) return
    const { id, error } = getRequestLogContext(incoming)
    const code = error === undefined ? undefined : isMirrorError(error) ? error.code : 'UNEXPECTED'
    const { status } = context.res
    const { name, oidc } = getRequestOperator(incoming)
    try {
      await audit.record({
        who: name,
        ...oidc,
        client: getAuditClientAddress(incoming),
        action,
        target: change.target,
        ...listVersions(change.items),
        ...(change.signer !== undefined && { signer: change.signer }),
        result: status < 400 ? 'done' : status < 500 ? 'refused' : 'failed',
        ...(code === undefined ? {} : { code }),
        requestId: id,
      })
    } catch (failure) {
      observer.auditFailed()
      if (!change.isChange) return
      // Otherwise Hono would copy the headers of the discarded response to the error response.
      context.res = undefined
      throw failure
    }
  }
}

function listVersions(items: readonly string[] = []): Pick<AuditEntry, 'versions' | 'versionCount'> {
  const versions = [...new Set(items.map(stripPlatformFromName))]
  return versions.length === 0 ? {} : { versions: versions.slice(0, MAX_VERSIONS), versionCount: versions.length }
}

/** A name prefix for an entry's target: as the operator typed it, but without a password. */
export function redactPasswordInNamePrefix(prefix: string): string {
  return redactInput(replaceVersionAtSignWithSpace(prefix), MAX_PREFIX_LENGTH)
}

/** The caller's address in the audit log. */
export function getAuditClientAddress(incoming: IncomingMessage): string {
  return unmapIpv4(getRequestLogContext(incoming).client ?? SOCKET)
}
