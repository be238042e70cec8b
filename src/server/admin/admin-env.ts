import type { HonoNodeEnv } from '../http/requests/request-log-context.ts'
import type { AuditedChange } from '../operations/audit/audited-change.ts'

/** The environment of the admin app and its routes. */
export interface AdminHonoEnv extends HonoNodeEnv {
  Variables: {
    change: AuditedChange
    /** The path template, or `*` if no route matches. */
    route: string
    /** Set by a handler that waits for its work. The result replaces the handler's response. */
    finish: (() => Promise<Response>) | undefined
  }
}
