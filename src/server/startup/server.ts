import { settledWithin } from '../../base/concurrency/deadline.ts'
import { isProgramPresent } from '../../base/runtime/program-files.ts'
import { openTlsIdentity, type TlsIdentity } from '../../base/tls/tls-identity.ts'
import type { Lifecycle } from '../http/health-routes.ts'
import { createHandshakeLog } from '../listener/handshake-log.ts'
import { urlOf } from '../listener/listener.ts'
import { showLiveValues } from '../metrics/live-values.ts'
import { type AdminServer, type AdminServerParts, openAdminServer } from './admin-server.ts'
import { type AssembledMirror, assembleMirror } from './assemble-mirror.ts'
import { openPublicServer } from './public-server.ts'
import { createReload, type Reload, type ReloadResult } from './reload.ts'
import type { ServerParts } from './server-parts.ts'

/** How long a mirror that stops tries to save its history. */
const LAST_SAVE_MS = 2_000

/** A mirror that serves. The caller closes it. */
export interface RunningServer {
  /** Base URL as a client on this machine reaches it, or `publicUrl`; ends with `/`. */
  readonly url: string
  readonly port: number
  /** PEM file with our CA, for clients; undefined unless `tls: auto`. */
  readonly caFile: string | undefined
  /** The same with the public roots. */
  readonly caBundleFile: string | undefined
  /** Where commands on this machine reach the admin API; ends with `/`. `unix:PATH` for a socket, undefined for `off`. */
  readonly adminUrl: string | undefined
  readonly reload: Reload
  /** Whether a job is queued or running. */
  hasJobs(): boolean
  /** No new work; running downloads and answers get `graceMs`; then everything is closed. Safe to call twice. */
  close(graceMs: number): Promise<void>
}

/**
 * Opens a mirror and starts to serve.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`; nothing stays open then
 */
export async function startServer(parts: ServerParts): Promise<RunningServer> {
  const { config, version, now = Date.now, log } = parts
  await using opened = new AsyncDisposableStack()
  const mirror = opened.use(await assembleMirror(parts))
  const configure = await mirror.prepare(config)
  configure()
  await mirror.operations.recover()
  const identity = await openIdentity(parts)
  if (identity !== undefined) opened.use(identity)
  let lifecycle: Lifecycle = 'starting'
  const readLifecycle = (): Lifecycle => (lifecycle === 'ready' && !isProgramPresent() ? 'program-missing' : lifecycle)
  showState(mirror, { dataDir: config.dataDir, identity, isReady: () => readLifecycle() === 'ready' })
  const onHandshakeFailure = createHandshakeLog(log)
  let lastReload: ReloadResult | undefined
  const onResult = (result: ReloadResult): void => {
    lastReload = result
  }
  const resumed = Promise.withResolvers<void>()
  const admin = await openAdmin(
    parts,
    mirror,
    { identity, onHandshakeFailure, ready: resumed.promise },
    () => lastReload,
  )
  if (admin !== undefined) opened.defer(() => admin.close(0))
  const listener = await openPublicServer({
    config,
    version,
    mirror,
    lifecycle: readLifecycle,
    identity,
    onHandshakeFailure,
    log,
  })
  lifecycle = 'ready'
  void mirror.useCases.takeStock()
  void mirror.storage.space.watch()
  resumed.resolve(mirror.operations.resume())
  const resources = opened.move()
  let closing: Promise<void> | undefined
  return {
    url: config.publicUrl ?? urlOf(config.listen, { port: listener.port, secure: identity !== undefined }),
    port: listener.port,
    caFile: identity?.caFile,
    caBundleFile: identity?.caBundleFile,
    adminUrl: admin?.url,
    reload: createReload({ config, mirror, admin, onResult, now, log }),
    hasJobs: () => mirror.operations.hasJobs(),
    close(graceMs) {
      lifecycle = 'draining'
      closing ??= closeAll()
      return closing

      async function closeAll(): Promise<void> {
        await using _resources = resources
        mirror.drain()
        const end = performance.now() + graceMs
        await Promise.all([listener.close(graceMs), admin?.close(graceMs), mirror.operations.close()])
        await Promise.all([
          mirror.useCases.fleet?.drain(end - performance.now()),
          settledWithin(mirror.operations.activity.close(), LAST_SAVE_MS),
        ])
      }
    },
  }
}

function openIdentity({ config, log }: ServerParts): Promise<TlsIdentity | undefined> {
  const { listen, stateDir, dataDir, publicUrl } = config
  const names = { listenHost: listen.host, ...(publicUrl === undefined || listen.behindTlsProxy ? {} : { publicUrl }) }
  return openTlsIdentity({ tls: listen.tls, stateDir, dataDir, ...names, log })
}

/** Adds what is known only at the moment of reading to the metrics. */
function showState(
  { metrics, origins, useCases: { inventory } }: AssembledMirror,
  parts: { dataDir: string; identity: TlsIdentity | undefined; isReady: () => boolean },
): void {
  const { dataDir, identity, isReady } = parts
  showLiveValues(metrics, {
    isReady,
    origins: () => origins.list([]),
    countItems: (kind) => (inventory.isComplete ? inventory.count(kind) : undefined),
    certificates: () => ({ server: identity?.certificatePem(), authority: identity?.authorityPem?.() }),
    dataDir,
  })
}

/** Undefined if the admin API is off. */
async function openAdmin(
  { config: { admin, stateDir, defaultOrigin }, version, now = Date.now, log }: ServerParts,
  { storage: { state }, operations, metrics, useCases, catalog, access }: AssembledMirror,
  listening: Pick<AdminServerParts, 'identity' | 'onHandshakeFailure' | 'ready'>,
  lastReload: () => ReloadResult | undefined,
): Promise<AdminServer | undefined> {
  if (admin === 'off') return undefined
  const statistics = { read: async () => ({ ...(await operations.statistics.read()), reload: lastReload() }) }
  return await openAdminServer({
    config: admin,
    stateDir,
    state,
    operations: { ...operations, statistics },
    metrics,
    catalog,
    defaultOrigin,
    proxies: () => access.proxies,
    sessionKey: useCases.fleet?.sessionKey,
    onAudit: useCases.fleet?.audit,
    ...listening,
    version,
    now,
    log,
  })
}
