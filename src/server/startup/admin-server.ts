import { Hono } from 'hono'
import type { Log } from '../../base/log.ts'
import type { TlsIdentity } from '../../base/tls/tls-identity.ts'
import type { AdminConfig } from '../../config/admin-schema.ts'
import type { AdminAppParts } from '../admin/admin-app.ts'
import { ADMIN_BASE } from '../admin/admin-base.ts'
import type { AdminEnv } from '../admin/admin-env.ts'
import { createAdminRequestListener } from '../admin/admin-request-listener.ts'
import { AuditLog } from '../admin/audit-log.ts'
import type { Operations } from '../admin/operations.ts'
import { Operators, operatorOf } from '../admin/operators.ts'
import type { HttpEnv } from '../http/exchange.ts'
import { sendMetrics } from '../http/health-routes.ts'
import type { TrustedProxies } from '../http/trusted-proxies.ts'
import { type ListenerOptions, openListener, urlOf } from '../listener/listener.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { StateStore } from '../store/state-store.ts'
import type { ConsoleParts } from '../ui/console/console-app.ts'
import { openAdminToken } from './admin-token.ts'
import { withConsole } from './console-listener.ts'

/** Name of the journal in the state store. */
const AUDIT_JOURNAL = 'audit'

/** The caller closes all of these. */
export interface AdminServerParts extends Pick<ConsoleParts, 'catalog' | 'sessionKey' | 'defaultOrigin'> {
  readonly config: Exclude<AdminConfig, 'off'>
  readonly stateDir: string
  readonly state: StateStore
  readonly operations: Operations
  readonly proxies: () => TrustedProxies
  /** Requests wait for this, so that no job of the previous process is reported as unknown. Must not reject. */
  readonly ready: Promise<void>
  /** Undefined for plain http. */
  readonly identity: TlsIdentity | undefined
  readonly onHandshakeFailure: ListenerOptions['onHandshakeFailure']
  /** Gets every line of the audit log too. */
  readonly onAudit?: ((line: object) => void) | undefined
  readonly metrics: Metrics
  /** The version of the program. */
  readonly version: string
  readonly now: () => number
  readonly log: Log
}

/** The running admin API. The caller closes it. */
export interface AdminServer {
  /** Where commands on this machine reach it; ends with `/`. `unix:PATH` for a socket. */
  readonly url: string
  /** Returns the function that applies the tokens of a configuration. @throws MirrorError as `openAdminToken` */
  prepare(config: AdminServerParts['config']): Promise<() => void>
  /** Ends event streams, gives running answers up to `graceMs`, then closes all connections. Safe to call twice. */
  close(graceMs: number): Promise<void>
}

/**
 * Serves the admin API on its own listener.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`; nothing stays open then
 */
export async function openAdminServer(parts: AdminServerParts): Promise<AdminServer> {
  const { config, stateDir, state, operations, identity, onHandshakeFailure, metrics, version, now, log } = parts
  await using opened = new AsyncDisposableStack()
  const token = await openAdminToken(config.token, stateDir)
  const operators = new Operators(token, now)
  operators.replace(config.tokens ?? {})
  const journal = opened.use(await state.journal(AUDIT_JOURNAL))
  const audit = await AuditLog.open({ journal, now, onLine: parts.onAudit })
  opened.defer(() => audit.idle())
  const stopping = new AbortController()
  const observer = metrics.admin
  const app = openLater({ ...operations, audit, observer, version, stopping: stopping.signal }, parts.ready)
  const api = createAdminRequestListener(withMetrics(app, metrics), { ...parts, operators, audit, observer })
  const isSocket = 'socket' in config.listen
  const listener = await openListener({
    address: config.listen,
    key: 'admin.listen',
    identity: isSocket ? undefined : withoutClientCertificates(identity),
    handle: withConsole(api, { ...parts, operators, audit, observer }),
    takesUploads: true,
    onHandshakeFailure,
  })
  const resources = opened.move()
  let configuredToken = config.token
  let closing: Promise<void> | undefined
  const url = urlOf(config.listen, { port: listener.port, secure: identity !== undefined })
  log.info({ url: isSocket ? url : `${url}${ADMIN_BASE.slice(1)}/`, token: token.name }, 'the admin API is served')
  return {
    url,
    async prepare(next) {
      // Opening the token may write a file, and a full disk must not delay a revocation.
      const main = next.token === configuredToken ? undefined : await openAdminToken(next.token, stateDir)
      return () => {
        configuredToken = next.token
        operators.replace(next.tokens ?? {}, main)
      }
    },
    close(graceMs) {
      closing ??= closeAll()
      return closing

      async function closeAll(): Promise<void> {
        await using _resources = resources
        stopping.abort()
        await listener.close(graceMs)
      }
    },
  }
}

/** `/metrics` is beside the API, so that scraping it does not load the app. */
function withMetrics(app: Pick<Hono<AdminEnv>, 'fetch'>, metrics: Metrics): Pick<Hono<AdminEnv>, 'fetch'> {
  const scrape = new Hono<HttpEnv>().get('/metrics', (context) => sendMetrics(context, metrics))
  const isScrape = ({ method, url }: Request): boolean => method === 'GET' && new URL(url).pathname === '/metrics'
  return {
    fetch(request, env) {
      const mayScrape = operatorOf((env as HttpEnv['Bindings']).incoming).role !== 'publish'
      return (mayScrape && isScrape(request) ? scrape : app).fetch(request, env)
    },
  }
}

/** Loads the app with the first authenticated request: most mirrors get few of them, and start faster without it. */
function openLater(parts: AdminAppParts, ready: Promise<void>): Pick<Hono<AdminEnv>, 'fetch'> {
  let app: Promise<Hono<AdminEnv>> | undefined
  return {
    async fetch(...request) {
      await ready
      app ??= import('../admin/admin-app.ts').then(({ createAdminApp }) => createAdminApp(parts))
      return (await app).fetch(...request)
    },
  }
}

/** The admin API requires its token, not a client certificate, which commands on the same machine do not have. */
function withoutClientCertificates(identity: TlsIdentity | undefined): ListenerOptions['identity'] {
  if (identity === undefined) return undefined
  return {
    onChange: (listener) => identity.onChange(listener),
    secureContext() {
      const { requestCert: _, rejectUnauthorized: __, ca: ___, ...own } = identity.secureContext()
      return own
    },
  }
}
