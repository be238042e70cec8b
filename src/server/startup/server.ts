import { settledWithin } from '../../base/concurrency/deadline.ts'
import { areOwnCodeFilesPresent } from '../../base/runtime/own-code-files.ts'
import { openServerCertificateSource, type ServerCertificateSource } from '../../base/tls/server-certificate-source.ts'
import type { ReadinessState } from '../http/routes/health-routes.ts'
import { createTlsHandshakeErrorLogger } from '../listener/handshake-log.ts'
import { formatListenerUrl } from '../listener/listener.ts'
import { registerLiveMetrics } from '../metrics/live-metrics.ts'
import { SeedImporter } from '../seed/importer.ts'
import type { SeedParts } from '../seed/parts.ts'
import { createAdminOperations } from './admin-operations.ts'
import { openAdminServer } from './admin-server.ts'
import { type AssembledMirror, assembleMirror } from './assemble-mirror.ts'
import { populateClientConfigDir } from './client-files.ts'
import { assertFilesUsable } from './file-check.ts'
import { registerLastingFailureMetrics } from './lasting-failures.ts'
import { OutdatedFileWatcher } from './outdated-files.ts'
import { warnIfParentDenies } from './parent-check.ts'
import { openPublicServer } from './public-server.ts'
import { type ConfigReloader, type ConfigReloadResult, createConfigReloader } from './reload.ts'
import type { ServerOptions } from './server-options.ts'
import { auditChangedSettings } from './settings-audit.ts'

/** How long a stopping mirror tries to save its history. */
const LAST_SAVE_MS = 2_000

/** The caller closes it. */
export interface RunningServer {
  /** Base URL as a client on this machine reaches it, or `publicUrl`; ends with `/`. */
  readonly url: string
  readonly port: number
  /** PEM file with our CA, for clients; undefined unless `tls: auto`. */
  readonly caFile: string | undefined
  /** The certificate in `caFile` when the server started. */
  readonly caPem: string | undefined
  /** The admin API's local URL, ending with `/`. `unix:PATH` for a socket, and undefined for `off`. */
  readonly adminUrl: string | undefined
  readonly reload: ConfigReloader
  /** Whether a job is queued or running. */
  hasJobs(): boolean
  /** Logs a warning if this is a sidecar that its parent denies. Never rejects. */
  checkParent(): Promise<void>
  /** Stops accepting work, gives downloads and responses `graceMs`, then closes everything. Safe to call twice. */
  close(graceMs: number): Promise<void>
}

/**
 * Opens a mirror and starts serving. Nothing stays open after a failure.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`; the abort reason of `interrupt`
 */
export async function startServer(options: ServerOptions): Promise<RunningServer> {
  await assertFilesUsable(options.config, 'start', options.log)
  await using opened = new AsyncDisposableStack()
  const mirror = opened.use(await assembleMirror(options))
  const { config, inventory, log } = mirror
  let lastReload: ConfigReloadResult | undefined
  const operations = createAdminOperations(mirror, () => lastReload)
  const configure = await mirror.prepare(config)
  configure()
  await populateClientConfigDir(config)
  if (config.clientConfigDir !== undefined && config.archives.uncompressed)
    log.warn(
      'the files in clientConfigDir do not use archives.uncompressed, which needs a network_mirror block and https',
    )
  await auditChangedSettings(mirror, 'restart')
  await operations.recover()

  const identity = opened.use(await openIdentity(options))
  const watchCache = (): void =>
    void Promise.all([mirror.loadInventory(), mirror.space.watch(), mirror.pins.watch(mirror.shutdown)])
  const seed = createSeedImporter(mirror, operations.import)
  if (seed !== undefined) {
    watchCache()
    // No port is open yet, so no client or probe of any kind can take a half-seeded mirror for a ready one.
    await seed.import(options.interrupt)
  }
  let phase: ReadinessState = 'starting'
  const lifecycle = (): ReadinessState => (phase === 'ready' && !areOwnCodeFilesPresent() ? 'program-missing' : phase)
  registerLastingFailureMetrics(mirror)
  registerLiveMetrics(mirror.metrics, {
    isReady: () => lifecycle() === 'ready',
    origins: () => mirror.origins.list([]),
    countItems: (kind) => (inventory.isComplete ? inventory.count(kind) : undefined),
    certificates: () => ({ server: identity?.certificatePem(), authority: identity?.caPem?.() }),
    dataDir: config.dataDir,
  })
  const tls = { identity, onHandshakeFailure: createTlsHandshakeErrorLogger(log) }
  const resumed = Promise.withResolvers<void>()
  const getMirrorPort = (): number => listener.port
  const admin = await openAdminServer(mirror, { ...tls, operations, ready: resumed.promise, getMirrorPort })
  if (admin !== undefined) opened.defer(() => admin.close(0))
  const { activity, wanted } = operations
  const listener = await openPublicServer(mirror, { ...tls, activity, wanted, lifecycle })

  phase = 'ready'
  if (seed === undefined) watchCache()
  else void seed.watch()
  resumed.resolve(operations.resume())
  const outdatedFiles = opened.use(new OutdatedFileWatcher(options))
  void outdatedFiles.watch()

  const resources = opened.move()
  let closing: Promise<void> | undefined
  const close = async (graceMs: number): Promise<void> => {
    phase = 'draining'
    await using _resources = resources
    mirror.git?.updates.drain()
    const end = performance.now() + graceMs
    await Promise.all([listener.close(graceMs), admin?.close(graceMs), operations.close(), seed?.close()])
    await mirror.audit.settle(LAST_SAVE_MS)
    await Promise.all([
      mirror.fleet?.drain(end - performance.now()),
      settledWithin(Promise.all([activity.close(), wanted.close()]), LAST_SAVE_MS),
    ])
  }
  return {
    url: config.publicUrl ?? formatListenerUrl(config.listen, { port: listener.port, secure: identity !== undefined }),
    port: listener.port,
    caFile: identity?.caFile,
    caPem: identity?.caPem?.(),
    adminUrl: admin?.url,
    reload: createConfigReloader(mirror, admin, outdatedFiles, (result, cause) => {
      lastReload = result
      seed?.onReload(cause)
    }),
    hasJobs: operations.hasJobs,
    checkParent: () => warnIfParentDenies(mirror),
    close: (graceMs) => (closing ??= close(graceMs)),
  }
}

function createSeedImporter(mirror: AssembledMirror, imports: SeedParts['imports']): SeedImporter | undefined {
  const { config, dataDirectory, access } = mirror
  if (config.seed === undefined) return undefined
  const clientView = () => access.views.get(undefined)
  return new SeedImporter(config.seed, { ...mirror, records: dataDirectory.records, imports, clientView })
}

function openIdentity({ config, log }: ServerOptions): Promise<ServerCertificateSource | undefined> {
  const { listen, stateDir, dataDir, publicUrl } = config
  const names = { listenHost: listen.host, ...(publicUrl === undefined || listen.behindTlsProxy ? {} : { publicUrl }) }
  return openServerCertificateSource({ tls: listen.tls, stateDir, dataDir, ...names, log })
}
