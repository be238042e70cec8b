import type { HonoNodeEnv } from '../http/requests/request-log-context.ts'

/** What a request changes, for the audit log. The handler fills it in as soon as it is known. */
export interface AuditedChange {
  /** A human-readable name of the affected item, job or pin set. */
  target: string
  /** False if nothing changes, as in a dry run. No audit line is written then. */
  isChange: boolean
  /** The names of the items that an import has added or a cleanup has removed. */
  items?: readonly string[]
  /** Who signed an import, once that is verified. */
  signer?: string
}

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
