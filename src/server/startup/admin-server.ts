import type { IncomingMessage } from 'node:http'
import { Hono } from 'hono'
import { MirrorError } from '../../base/errors.ts'
import { PROJECT_ROOT_URL } from '../../base/runtime/project-root.ts'
import { isWildcardBindAddress } from '../../base/tls/certificate-names.ts'
import type { ServerCertificateSource } from '../../base/tls/server-certificate-source.ts'
import type { AdminConfig } from '../../config/admin-schema.ts'
import type { Config } from '../../config/schema.ts'
import type { AdminHonoEnv } from '../admin/admin-env.ts'
import {
  ADMIN_API_BASE_PATH,
  createAdminRequestListener,
  createAdminRequestRecorder,
} from '../admin/admin-request-listener.ts'
import type { AdminOperations } from '../admin/operations.ts'
import { getRequestOperator, OperatorAuthenticator } from '../admin/operators.ts'
import { createRequestListener, findMaliciousRequestTargetError } from '../http/request-listener.ts'
import type { HonoNodeEnv } from '../http/requests/request-log-context.ts'
import { sendMetrics } from '../http/routes/health-routes.ts'
import { InstalledManual } from '../http/routes/manual.ts'
import { formatListenerUrl, type HttpListenerOptions, openHttpListener } from '../listener/listener.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { loadOrCreateAdminToken } from './admin-token.ts'
import type { AssembledMirror } from './assemble-mirror.ts'

interface AdminServerOptions extends Pick<HttpListenerOptions, 'onHandshakeFailure'> {
  readonly operations: AdminOperations
  /** Requests wait for this, so that no job of the previous process is reported as unknown. Must not reject. */
  readonly ready: Promise<void>
  /** Undefined for plain http. */
  readonly identity: ServerCertificateSource | undefined
  /** The port of the listener for clients. It is known once `ready` has resolved. */
  readonly getMirrorPort: () => number
}

type App = Pick<Hono<AdminHonoEnv>, 'fetch'>

/** The running admin API. The caller closes it. */
export interface AdminServer {
  /** Where commands on this machine reach it; ends with `/`. `unix:PATH` for a socket. */
  readonly url: string
  /**
   * Returns the function that applies the tokens of a configuration.
   * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`
   */
  prepare(config: Exclude<AdminConfig, 'off'>): Promise<() => void>
  /** Ends event streams, gives running responses up to `graceMs`, then closes all connections. Safe to call twice. */
  close(graceMs: number): Promise<void>
}

/**
 * Serves the admin API and the console on their own listener. Undefined if the admin API is off.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`; nothing stays open then
 */
export async function openAdminServer(
  mirror: AssembledMirror,
  options: AdminServerOptions,
): Promise<AdminServer | undefined> {
  const { admin: config, stateDir, defaultOrigin } = mirror.config
  if (config === 'off') return undefined
  const { audit, catalog, access, fleet, metrics, version, now, log } = mirror
  const { operations, ready, identity, onHandshakeFailure } = options
  const token = await loadOrCreateAdminToken(config.token, stateDir)
  const operators = new OperatorAuthenticator(token, now, (jwt, required) => access.identities?.verify(jwt, required))
  operators.replace(config.tokens ?? {})
  const stopping = new AbortController()
  const parts = { operators, audit, observer: metrics.admin, proxies: () => access.proxies, version, now, log }
  const app = loadOnFirstRequest(ready, async () => {
    const { createAdminApp } = await import('../admin/admin-app.ts')
    return createAdminApp({ ...operations, ...parts, stopping: stopping.signal })
  })
  const consoleApp = loadOnFirstRequest(ready, async () => {
    const { createConsoleApp } = await import('../ui/console/console-app.ts')
    const { readKnownErrors } = await import('../ui/console/known-errors.ts')
    const knownErrors = await readKnownErrors(await InstalledManual.open(PROJECT_ROOT_URL))
    const signIn = {
      browserLogin: () => access.browserLogin,
      sessionKeys: fleet?.sessionKeys,
      sessionLifetimeMs: access.sessions.lifetimeMs,
    }
    const mirrorListener = { port: options.getMirrorPort(), secure: identity !== undefined }
    const findMirrorUrl = (hostname: string) => findMirrorUrlForBrowser(mirror.config, mirrorListener, hostname)
    return createConsoleApp({ ...parts, ...signIn, operations, catalog, knownErrors, defaultOrigin, findMirrorUrl })
  })
  // They are separate apps, so a console session never grants access to the API.
  const api = createAdminRequestListener(withMetrics(app, metrics), parts)
  const pages = createRequestListener<AdminHonoEnv>(consoleApp, {
    recorder: createAdminRequestRecorder(parts),
    proxies: parts.proxies,
    findRejection: ({ url = '' }) => findMaliciousRequestTargetError(url),
  })
  const isSocket = 'socket' in config.listen
  const listener = await openHttpListener({
    address: config.listen,
    key: 'admin.listen',
    identity: isSocket ? undefined : withoutClientCertificates(identity),
    handle: (incoming, outgoing) => (isForConsole(incoming) ? pages : api)(incoming, outgoing),
    takesUploads: true,
    takesSignatures: true,
    takesJwts: () => access.identities !== undefined,
    onHandshakeFailure,
  })
  let configuredToken = config.token
  let closing: Promise<void> | undefined
  const close = async (graceMs: number): Promise<void> => {
    stopping.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is stopping', {}))
    await listener.close(graceMs)
  }
  const url = formatListenerUrl(config.listen, { port: listener.port, secure: identity !== undefined })
  log.info(
    { url: isSocket ? url : `${url}${ADMIN_API_BASE_PATH.slice(1)}/`, token: token.name },
    'the admin API is served',
  )
  return {
    url,
    async prepare(next) {
      // Opening the token may write a file, and a full disk must not delay a revocation.
      const main = next.token === configuredToken ? undefined : await loadOrCreateAdminToken(next.token, stateDir)
      return () => {
        configuredToken = next.token
        operators.replace(next.tokens ?? {}, main)
      }
    },
    close: (graceMs) => (closing ??= close(graceMs)),
  }
}

/** A mirror that listens on every address is also at `hostname`, under which the browser has reached the console. */
function findMirrorUrlForBrowser(
  { publicUrl, listen }: Config,
  listener: { port: number; secure: boolean },
  hostname: string,
): string {
  if (publicUrl !== undefined) return publicUrl
  const url = new URL(formatListenerUrl(listen, listener))
  if (isWildcardBindAddress(listen.host)) url.hostname = hostname
  return url.href
}

/** `/metrics` is beside the API, so that scraping it does not load the app. */
function withMetrics(app: App, metrics: Metrics): App {
  const scrape = new Hono<HonoNodeEnv>().get('/metrics', (context) => sendMetrics(context, metrics))
  const isScrape = ({ method, url }: Request): boolean => method === 'GET' && new URL(url).pathname === '/metrics'
  return {
    fetch(request, env) {
      const { role } = getRequestOperator((env as HonoNodeEnv['Bindings']).incoming)
      const mayScrape = role === 'metrics' || role === 'read' || role === 'write'
      return (mayScrape && isScrape(request) ? scrape : app).fetch(request, env)
    },
  }
}

/** Most mirrors get few requests from operators, and start faster without the code for them. */
function loadOnFirstRequest(ready: Promise<void>, load: () => Promise<App>): App {
  let app: Promise<App> | undefined
  return {
    async fetch(...request) {
      await ready
      app ??= load()
      return (await app).fetch(...request)
    },
  }
}

function isForConsole({ url = '', method, headers }: IncomingMessage): boolean {
  if (url === '/') return method === 'GET' && headers.accept?.includes('text/html') === true
  return /^\/console(?:\/(?:[a-z-]+\/?)?)?(?:\?|$)/.test(url)
}

/** The admin API requires its token, not a client certificate, which commands on the same machine do not have. */
function withoutClientCertificates(identity: ServerCertificateSource | undefined): HttpListenerOptions['identity'] {
  if (identity?.secureContext().requestCert !== true) return identity
  return {
    onChange: (listener) => identity.onChange(listener),
    secureContext() {
      const { requestCert: _, rejectUnauthorized: __, ca: ___, ...own } = identity.secureContext()
      return own
    },
  }
}
