import type { IncomingMessage } from 'node:http'
import type { Context, MiddlewareHandler } from 'hono'
import { redactInput } from '../../base/redaction.ts'
import { replaceVersionAtSignWithSpace } from '../../terraform/protocol/item-address.ts'
import { getRequestLogContext } from '../http/requests/request-log-context.ts'
import { unmapIpv4 } from '../http/requests/trusted-proxies.ts'
import type { AuditLog } from '../operations/audit/audit-log.ts'
import { AuditedChange, toAuditCode } from '../operations/audit/audited-change.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { getRequestOperator } from './operators.ts'

/** The client of a Unix socket has no address. */
const SOCKET = 'socket'
const MAX_PREFIX_LENGTH = 600

/**
 * Gives each request an `AuditedChange`, and ends it before the response, even if the request was rejected or failed. A
 * change that cannot be recorded is reported as a failure, although it was made. An export continues, so that data can
 * be rescued from a full disk. `describe` returns no action for a request that needs no entry.
 */
export function createAuditMiddleware(
  audit: AuditLog,
  describe: (context: Context<AdminHonoEnv>) => { action: string | undefined; target: string },
): MiddlewareHandler<AdminHonoEnv> {
  return async (context, next) => {
    const { incoming } = context.env
    const request = getRequestLogContext(incoming)
    const { name: who, oidc } = getRequestOperator(incoming)
    const { action, target } = describe(context)
    const caller = { who, ...oidc, client: getAuditClientAddress(incoming), requestId: request.id }
    const change = new AuditedChange(audit, action, caller)
    change.target = target
    context.set('change', change)
    await next()
    const isExport = action?.startsWith('export')
    const { status } = context.res
    // An export ends with its stream.
    if (isExport && status < 400) return
    const result = getAuditResult(status, incoming)
    try {
      await change.end({ result, ...(request.error && { code: toAuditCode(request.error) }) })
    } catch (failure) {
      if (isExport) return
      // Otherwise Hono would copy the headers of the discarded response to the error response.
      context.res = undefined
      throw failure
    }
  }
}

/** An upload that is cut off gets status 400, although nothing was wrong with it, and it may have had effects. */
function getAuditResult(status: number, { complete, socket }: IncomingMessage): 'done' | 'refused' | 'failed' {
  if (status < 400) return 'done'
  const isCutOff = socket.destroyed && !complete
  return status >= 500 || isCutOff ? 'failed' : 'refused'
}

/** A name prefix for an entry: as the operator typed it, but without a password. */
export function redactPasswordInNamePrefix(prefix: string): string {
  return redactInput(replaceVersionAtSignWithSpace(prefix), MAX_PREFIX_LENGTH)
}

/** The caller's address in the audit log. */
export function getAuditClientAddress(incoming: IncomingMessage): string {
  return unmapIpv4(getRequestLogContext(incoming).client ?? SOCKET)
}
