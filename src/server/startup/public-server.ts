import type { TlsIdentity } from '../../base/tls/tls-identity.ts'
import { ConnectionFront } from '../http/connection-front.ts'
import { createFrontPath } from '../http/front-path.ts'
import type { Lifecycle } from '../http/health-routes.ts'
import { HotDocuments } from '../http/hot-documents.ts'
import { findOwnOrigin } from '../http/own-origin.ts'
import { createDenialApp } from '../http/page-routes.ts'
import { createPublicApp } from '../http/public-app.ts'
import { createPublicListener } from '../http/public-listener.ts'
import { RequestAccount } from '../http/request-account.ts'
import { createRequestHistory } from '../http/request-activity.ts'
import { findPublicRefusal } from '../http/request-listener.ts'
import { fitOpenFiles } from '../listener/connections.ts'
import { KEEP_ALIVE_MS, type Listener, type ListenerOptions, openListener } from '../listener/listener.ts'
import type { AssembledMirror } from './assemble-mirror.ts'
import { allowsDirectDownload, createClientProfile } from './client-profile.ts'
import { createPageParts } from './page-parts.ts'
import type { ServerParts } from './server-parts.ts'

/** The caller closes all of these. */
export interface PublicServerParts extends Pick<ServerParts, 'config' | 'version' | 'log'> {
  readonly mirror: AssembledMirror
  readonly lifecycle: () => Lifecycle
  /** Undefined: plain http. */
  readonly identity: TlsIdentity | undefined
  readonly onHandshakeFailure: ListenerOptions['onHandshakeFailure']
}

/** Serves clients. The caller closes the result. @throws MirrorError `CONFIGURATION` if the address cannot be used */
export async function openPublicServer(parts: PublicServerParts): Promise<Listener> {
  const { config, version, mirror, lifecycle, identity, onHandshakeFailure, log } = parts
  const { useCases, metrics, view, access, instanceId } = mirror
  const gate = () => access.gate
  const proxies = () => access.proxies
  const { providers, modules } = useCases
  const isIdentity = (caller: string) => config.auth?.identities.some(({ name }) => name === caller) === true
  const account = new RequestAccount({
    log,
    metrics,
    history: createRequestHistory(mirror.operations.activity, isIdentity),
  })
  const documents = new HotDocuments(account)
  const front = new ConnectionFront({ documents, gate, proxies, idleMs: KEEP_ALIVE_MS })
  const page = await createPageParts({ config, version, mirror, identity })
  // Loaded only if git repositories are served.
  const git = mirror.repositories === undefined ? undefined : await import('../http/git-routes.ts')
  const ownOrigin = {
    origins: () => config.origins,
    defaultOrigin: config.defaultOrigin,
    publicUrl: config.publicUrl,
    proxies,
  }
  const app = createPublicApp({
    git: git && mirror.repositories && { base: git.GIT_BASE, routes: git.createGitRoutes(mirror.repositories) },
    ...page,
    providers,
    modules,
    everything: view,
    profileOf: (callerView) => createClientProfile(config, callerView),
    allowsDirectDownload: (callerView, item) => allowsDirectDownload(callerView, item, { config, ...useCases }),
    login: () => access.login,
    instanceId,
    delivery: config.archives.delivery,
    documents,
    lifecycle,
    metrics,
    originOf: (incoming) => findOwnOrigin(incoming, ownOrigin),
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
      account,
      publicUrl: config.publicUrl,
      denialApp: createDenialApp(page),
      serveHot: createFrontPath(documents),
      front,
      // The other connections stay available for health checks, repeated documents and a quick 503.
      maxRequests: Math.floor(maxConnections / 2),
      findRefusal: (incoming) => findPublicRefusal(incoming, git?.isGitRequest),
    }),
    accept: (socket, handOver) => front.accept(socket, handOver),
    onHandshakeFailure,
    takesJwts: () => access.takesJwts,
    onOversizedHeaders: (message) => log.warn({ status: 431 }, message),
  })
}
