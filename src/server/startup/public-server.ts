import { PROJECT_ROOT_URL } from '../../base/runtime/project-root.ts'
import type { ServerCertificateSource } from '../../base/tls/server-certificate-source.ts'
import { createCallerAccessProfile, mayClientFallBackToOrigin } from '../access/client-profile.ts'
import { createPublicApp, type PublicAppParts } from '../http/public-app.ts'
import { createPublicRequestHandler } from '../http/public-request-handler.ts'
import { createRequestFastPath } from '../http/request-fast-path.ts'
import { findBadMethodOrUrlError } from '../http/request-listener.ts'
import { resolveOriginFromRequestHost } from '../http/requests/implicit-origin.ts'
import { createRequestHistorySink } from '../http/requests/request-activity.ts'
import { RequestLogAndMetricsRecorder } from '../http/requests/request-recorder.ts'
import { withWantedListRecording } from '../http/requests/wanted-list-recording.ts'
import { HotResponseCache } from '../http/responses/hot-response-cache.ts'
import { isGitUploadPackPost } from '../http/routes/git-routes.ts'
import type { ReadinessState } from '../http/routes/health-routes.ts'
import { InstalledManual } from '../http/routes/manual.ts'
import {
  createAccessDeniedPageApp,
  type PublicPageRouteParts,
  type PublicSitePageRenderers,
} from '../http/routes/page-routes.ts'
import { SocketFastPath } from '../http/socket-fast-path.ts'
import { capConnectionsToUlimit } from '../listener/connections.ts'
import {
  HTTP_KEEP_ALIVE_TIMEOUT_MS,
  type HttpListener,
  type HttpListenerOptions,
  openHttpListener,
} from '../listener/listener.ts'
import type { ActivityRecorder } from '../operations/activity/activity-recorder.ts'
import type { WantedListTracker } from '../operations/wanted/wanted.ts'
import type { AssembledMirror } from './assemble-mirror.ts'
import { openTransparentServer } from './transparent-server.ts'

interface PublicServerOptions extends Pick<HttpListenerOptions, 'onHandshakeFailure'> {
  readonly activity: ActivityRecorder
  readonly wanted: WantedListTracker
  readonly lifecycle: () => ReadinessState
  /** Undefined for plain http. */
  readonly identity: ServerCertificateSource | undefined
}

/**
 * Serves clients, also under `transparent.hosts`. The caller closes the result.
 * @throws MirrorError `CONFIGURATION` if an address cannot be used; `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function openPublicServer(mirror: AssembledMirror, options: PublicServerOptions): Promise<HttpListener> {
  const { config, providers, modules, moduleStore, git, fleet, access, metrics, view, instanceId, log } = mirror
  const { activity, wanted, lifecycle, identity, onHandshakeFailure } = options
  const authenticator = () => access.gate
  const proxies = () => access.proxies
  const history = withWantedListRecording(createRequestHistorySink(activity), wanted, mirror.sources)
  const recorder = new RequestLogAndMetricsRecorder({
    log,
    metrics,
    history,
    isInHouse: (host) => mirror.inHouse.has(host),
    countDownloads: (item) => mirror.usage.of(item).hits,
  })
  const responseCache = new HotResponseCache(recorder, instanceId)
  const socketFastPath = new SocketFastPath({
    responseCache,
    authenticator,
    proxies,
    idleMs: HTTP_KEEP_ALIVE_TIMEOUT_MS,
  })
  const page = await createPageParts(mirror, identity)
  const ownOrigin = {
    origins: () => config.origins,
    defaultOrigin: config.defaultOrigin,
    publicUrl: config.publicUrl,
    proxies,
  }
  const appParts: PublicAppParts = {
    repositories: git?.repositories,
    repositoryFiles: git?.operations,
    ...page,
    isSidecar: config.clientConfigDir !== undefined,
    isTransparent: false,
    behindTlsProxy: config.listen.behindTlsProxy === true,
    installer: () => (config.installer.enabled ? mirror.installer() : undefined),
    providers,
    uncompressed: mirror.uncompressed,
    modules,
    sources: mirror.sources,
    unrestrictedView: view,
    programKeys: mirror.programKeys,
    getClientProfile: (callerView) => createCallerAccessProfile(config, callerView),
    allowsDirectDownload: (callerView, item) =>
      mayClientFallBackToOrigin(callerView, item, { config, moduleStore, fleet: fleet?.modules }),
    login: () => access.login,
    sessions: access.sessions,
    instanceId,
    deadlineMs: () => config.upstream.metadataTimeout,
    delivery: config.archives.delivery,
    responseCache,
    lifecycle,
    metrics,
    getImplicitOrigin: (incoming) => resolveOriginFromRequestHost(incoming, ownOrigin),
  }
  const listeners = config.transparent ? 2 : 1
  const maxConnections = Math.floor(capConnectionsToUlimit(listeners * config.listen.maxConnections, log) / listeners)
  // The other connections stay available for health checks, repeated metadata requests and a quick 503.
  const handlerParts = { authenticator, proxies, recorder, maxRequests: Math.floor(maxConnections / 2) }
  // This opens first, so that a probe of the main listener covers both.
  const transparent =
    config.transparent &&
    (await openTransparentServer(mirror, { ...config.transparent, appParts, handlerParts, maxConnections }))
  const listener = await openHttpListener({
    maxConnections,
    address: config.listen,
    key: 'listen',
    identity,
    handle: createPublicRequestHandler(createPublicApp(appParts), {
      ...handlerParts,
      publicUrl: config.publicUrl,
      denialApp: createAccessDeniedPageApp(page),
      requestFastPath: createRequestFastPath(responseCache),
      socketFastPath,
      findRejection: (incoming) => findBadMethodOrUrlError(incoming, git && isGitUploadPackPost),
    }),
    accept: (socket, handOver) => socketFastPath.accept(socket, handOver),
    onHandshakeFailure,
    takesJwts: () => access.identities !== undefined,
    onOversizedHeaders: (message) => log.warn({ status: 431 }, message),
  }).catch(async (error: unknown) => {
    await transparent?.close(0)
    throw error
  })
  return {
    port: listener.port,
    close: async (graceMs) => void (await Promise.all([listener.close(graceMs), transparent?.close(graceMs)])),
  }
}

/** The pages, and the Markdown library with them, load when the first one is requested. */
async function createPageParts(
  mirror: AssembledMirror,
  identity: ServerCertificateSource | undefined,
): Promise<PublicPageRouteParts> {
  const manual = await InstalledManual.open(PROJECT_ROOT_URL)
  let pages: Promise<PublicSitePageRenderers> | undefined
  return {
    pages: () =>
      (pages ??= import('./pages.ts').then(({ createPublicPages }) => createPublicPages(mirror, identity, manual))),
    manual,
    browserLogin: () => mirror.access.browserLogin,
    caPem: () => identity?.caPem?.(),
    readCaBundle: async () => identity?.readCaBundle?.(),
    publicUrl: mirror.config.publicUrl,
  }
}
