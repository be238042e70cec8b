import { randomUUID } from 'node:crypto'
import { MirrorError } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import { findOriginKey } from '../../terraform/protocol/origin-key.ts'
import type { RepositoryAddress } from '../../terraform/protocol/repository-address.ts'
import { Metrics } from '../metrics/metrics.ts'
import type { Repositories } from '../mirror/repositories/repositories.ts'
import type { View } from '../mirror/view.ts'
import type { Catalog } from '../operations/catalog/catalog.ts'
import { OriginStates } from '../upstream/origin-states.ts'
import { createOperations, type RunningOperations } from './admin-operations.ts'
import { ConfiguredAccess } from './configured-access.ts'
import { InHouseOrigins } from './in-house-origins.ts'
import { OriginUpstreams } from './origin-upstreams.ts'
import type { ServerParts } from './server-parts.ts'
import { createSources } from './sources.ts'
import { openStorage, type Storage } from './storage.ts'
import { createUseCases, type UseCases } from './use-cases.ts'

/** Everything of a mirror except its listeners. Disposing of it ends all running work. */
export interface AssembledMirror extends AsyncDisposable {
  readonly metrics: Metrics
  readonly storage: Storage
  readonly origins: OriginStates
  readonly useCases: UseCases
  readonly operations: RunningOperations
  /** Undefined if the configuration names no git host. */
  readonly repositories: Repositories | undefined
  /** All configured origins, as operators see them. */
  readonly view: View
  /** What is cached, for pages. Loads its code at the first call. */
  catalog(): Promise<Catalog>
  isRepositoryServed(address: RepositoryAddress): boolean
  readonly now: () => number
  readonly access: ConfiguredAccess
  /** The name of this mirror in the hop header. */
  readonly instanceId: string
  /**
   * Does everything for a configuration that can fail, and returns the function that applies it.
   * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`
   */
  prepare(config: Config): Promise<() => void>
  /** Ends work that would delay a stop without helping any client. */
  drain(): void
}

/**
 * Opens the directories and puts the use cases together. The caller disposes of the result.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`; nothing stays open then
 */
export async function assembleMirror(parts: ServerParts): Promise<AssembledMirror> {
  const { config, version, wrapBlobs, graceMs, onFatal, now = Date.now, log } = parts
  await using opened = new AsyncDisposableStack()
  const controller = new AbortController()
  const shutdown = controller.signal
  const instanceId = randomUUID()
  let originKeys = Object.keys(config.origins)
  const view: View = { id: 'everything', allowsOrigin: (hostname) => findOriginKey(originKeys, hostname) !== undefined }
  const metrics = new Metrics({ origins: originKeys, ...config.metrics })
  metrics.instance.describe({ version, sealed: config.mode === 'sealed' })
  const onLost = (error: MirrorError): void => onFatal?.(error)
  const storage = opened.use(await openStorage({ config, metrics, wrapBlobs, onLost, shutdown, now, log }))
  const { folder, state, blobs, checked, space, workspaces, pins } = storage
  const sharedStore = opened.use(
    config.shared &&
      (await (
        await import('./open-shared-store.ts')
      ).openSharedStore(config.shared, { config, storage, metrics, shutdown, log })),
  )
  const keyOf = (hostname: string): string | undefined => findOriginKey(originKeys, hostname)
  const keyStateOf = (hostname: string) => inHouse.find(hostname)?.keys.describe()
  const origins: OriginStates = new OriginStates({ origins: config.origins, keyOf, keyStateOf, now })
  const upstreams =
    config.mode === 'sealed'
      ? undefined
      : opened.use(await openUpstreams(parts, { storage, metrics, origins, instanceId }))
  const inHouse: InHouseOrigins = new InHouseOrigins({
    config,
    records: state.records,
    workspaces,
    sharedStore,
    states: origins,
    shutdown,
    log,
  })
  const sources = createSources(upstreams, { hasBucket: sharedStore !== undefined, inHouse })
  const stored = { folder, state, blobs, checked, space, workspaces, pins, sharedStore }
  const shared = { ...stored, config, upstreams, sources, origins, metrics, shutdown, now, graceMs, log }
  const useCases = await createUseCases(shared, (...list) => access.observeList(...list))
  const access: ConfiguredAccess = new ConfiguredAccess(shared, useCases, view)
  const git =
    Object.keys(config.git).length === 0
      ? undefined
      : await (await import('./repository-use-cases.ts')).createRepositories({
          ...shared,
          usage: useCases.usage,
          access,
        })
  const prefetch =
    config.prefetch === undefined || config.mode === 'sealed'
      ? undefined
      : await (await import('./start-prefetch.ts')).startPrefetch(config.prefetch, { ...shared, useCases, access })
  const operations = createOperations({
    ...shared,
    useCases,
    repositories: git?.operations,
    prefetch,
    access,
    inHouse,
    view,
  })
  const resources = opened.move()
  let catalog: Promise<Catalog> | undefined
  return {
    metrics,
    storage,
    origins,
    useCases,
    operations,
    repositories: git?.repositories,
    catalog() {
      const catalogParts = { ...shared, useCases, inHouse, repositories: git?.operations }
      catalog ??= import('./catalog.ts').then(({ createCatalog }) => createCatalog(catalogParts))
      return catalog
    },
    isRepositoryServed: (address) => git?.operations.isAllowed(address) === true,
    now,
    drain: () => git?.updates.drain(),
    view,
    access,
    instanceId,
    async prepare(next) {
      const steps = [await upstreams?.prepare(next), await inHouse.prepare(next), await access.prepare(next)]
      return () => {
        originKeys = Object.keys(next.origins)
        origins.configure(next.origins)
        metrics.upstream.configure(originKeys)
        for (const step of steps) step?.()
      }
    },
    async [Symbol.asyncDispose]() {
      await using _resources = resources
      controller.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is stopping', {}))
      await sharedStore?.[Symbol.asyncDispose]()
      await prefetch?.stopped
      await Promise.all([useCases.close(), access.idle(), inHouse.idle(), git?.updates.idle()])
    },
  }
}

function openUpstreams(
  { config, version, now = Date.now, log }: ServerParts,
  parts: { storage: Storage; metrics: Metrics; origins: OriginStates; instanceId: string },
): Promise<OriginUpstreams> {
  const { storage, metrics, origins, instanceId } = parts
  return OriginUpstreams.create({
    config,
    memory: storage.folder.metadata,
    workspaces: storage.workspaces,
    observer: metrics.upstream,
    states: origins,
    instanceId,
    userAgent: `Terramirror/${version}`,
    now,
    log,
  })
}
