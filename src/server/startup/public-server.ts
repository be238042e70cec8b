import { PROJECT_FOLDER } from '../../base/runtime/project-folder.ts'
import type { TlsIdentity } from '../../base/tls/tls-identity.ts'
import { allowsDirectDownload, createClientProfile } from '../access/client-profile.ts'
import { ConnectionFront } from '../http/connection-front.ts'
import { createFrontPath } from '../http/front-path.ts'
import { createPublicApp } from '../http/public-app.ts'
import { createPublicListener } from '../http/public-listener.ts'
import { findPublicRefusal } from '../http/request-listener.ts'
import { findOwnOrigin } from '../http/requests/own-origin.ts'
import { RequestAccount } from '../http/requests/request-account.ts'
import { createRequestHistory } from '../http/requests/request-activity.ts'
import { withWants } from '../http/requests/request-wants.ts'
import { HotDocuments } from '../http/responses/hot-documents.ts'
import { isGitRequest } from '../http/routes/git-routes.ts'
import type { Lifecycle } from '../http/routes/health-routes.ts'
import { Manual } from '../http/routes/manual.ts'
import { createDenialApp, type PageParts, type Pages } from '../http/routes/page-routes.ts'
import { fitOpenFiles } from '../listener/connections.ts'
import { KEEP_ALIVE_MS, type Listener, type ListenerOptions, openListener } from '../listener/listener.ts'
import type { Activity } from '../operations/activity/activity.ts'
import type { Wanted } from '../operations/wanted/wanted.ts'
import type { Mirror } from './assemble-mirror.ts'

interface PublicServerOptions extends Pick<ListenerOptions, 'onHandshakeFailure'> {
  readonly activity: Activity
  readonly wanted: Wanted
  readonly lifecycle: () => Lifecycle
  /** Undefined for plain http. */
  readonly identity: TlsIdentity | undefined
}

/** Serves clients. The caller closes the result. @throws MirrorError `CONFIGURATION` if the address cannot be used */
export async function openPublicServer(mirror: Mirror, options: PublicServerOptions): Promise<Listener> {
  const { config, providers, modules, moduleStore, git, fleet, access, metrics, view, instanceId, log } = mirror
  const { activity, wanted, lifecycle, identity, onHandshakeFailure } = options
  const gate = () => access.gate
  const proxies = () => access.proxies
  const isIdentity = (caller: string) => config.auth?.identities.some(({ name }) => name === caller) === true
  const history = withWants(createRequestHistory(activity, isIdentity), wanted, mirror.sources)
  const recorder = new RequestAccount({ log, metrics, history })
  const responseCache = new HotDocuments(recorder)
  const socketFastPath = new ConnectionFront({ responseCache, gate, proxies, idleMs: KEEP_ALIVE_MS })
  const page = await createPageParts(mirror, identity)
  const ownOrigin = {
    origins: () => config.origins,
    defaultOrigin: config.defaultOrigin,
    publicUrl: config.publicUrl,
    proxies,
  }
  const app = createPublicApp({
    repositories: git?.repositories,
    repositoryFiles: git?.operations,
    ...page,
    installer: () => (config.installer.enabled ? mirror.installer() : undefined),
    providers,
    uncompressed: mirror.uncompressed,
    modules,
    sources: mirror.sources,
    unrestrictedView: view,
    programKeys: mirror.programKeys,
    getClientProfile: (callerView) => createClientProfile(config, callerView),
    allowsDirectDownload: (callerView, item) =>
      allowsDirectDownload(callerView, item, { config, moduleStore, fleet: fleet?.modules }),
    login: () => access.login,
    sessions: access.sessions,
    instanceId,
    delivery: config.archives.delivery,
    responseCache,
    lifecycle,
    metrics,
    getImplicitOrigin: (incoming) => findOwnOrigin(incoming, ownOrigin),
  })
  const maxConnections = fitOpenFiles(config.listen.maxConnections, log)
  return await openListener({
    maxConnections,
    address: config.listen,
    key: 'listen',
    identity,
    handle: createPublicListener(app, {
      gate,
      proxies,
      recorder,
      publicUrl: config.publicUrl,
      denialApp: createDenialApp(page),
      requestFastPath: createFrontPath(responseCache),
      socketFastPath,
      // The other connections stay available for health checks, repeated metadata requests and a quick 503.
      maxRequests: Math.floor(maxConnections / 2),
      findRejection: (incoming) => findPublicRefusal(incoming, git && isGitRequest),
    }),
    accept: (socket, handOver) => socketFastPath.accept(socket, handOver),
    onHandshakeFailure,
    takesJwts: () => access.identities !== undefined,
    onOversizedHeaders: (message) => log.warn({ status: 431 }, message),
  })
}

/** The pages, and the Markdown library with them, load when the first one is requested. */
async function createPageParts(mirror: Mirror, identity: TlsIdentity | undefined): Promise<PageParts> {
  const manual = await Manual.open(PROJECT_FOLDER)
  let pages: Promise<Pages> | undefined
  return {
    pages: () => (pages ??= import('./pages.ts').then(({ createPages }) => createPages(mirror, identity, manual))),
    manual,
    browserLogin: () => mirror.access.browserLogin,
    caPem: () => identity?.caPem?.(),
    readCaBundle: async () => identity?.readCaBundle?.(),
    publicUrl: mirror.config.publicUrl,
  }
}
