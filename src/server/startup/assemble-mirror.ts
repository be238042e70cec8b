import { MirrorError } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import { createLiveUsageKeyPredicate } from '../cache/inventory/import-times.ts'
import type { CliInstallerPackager } from '../installer/installer.ts'
import { AuditLog } from '../operations/audit/audit-log.ts'
import { Catalog } from '../operations/catalog/catalog.ts'
import { createModuleDocsReader } from '../operations/catalog/module-docs.ts'
import type { RepositoryOperations } from '../operations/kinds/repository/repository-operations.ts'
import { CachedItemLister } from '../operations/list/cached-item-lister.ts'
import { AccessControl } from './access-control.ts'
import { openBanServices } from './bans.ts'
import { type MirrorInfrastructure, openMirrorInfrastructure } from './infrastructure.ts'
import { startNewReleasePrefetch } from './prefetch.ts'
import { createGitRepositoryServices } from './repositories.ts'
import type { ServerOptions } from './server-options.ts'
import { createMirrorUseCases, type MirrorUseCases } from './use-cases.ts'

/** All components of a mirror except its listeners and admin operations. Disposing of it ends all running work. */
export type AssembledMirror = Awaited<ReturnType<typeof assembleMirror>>

/**
 * Opens the directories and puts the use cases together. The caller disposes of the result.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`; nothing stays open then
 */
export async function assembleMirror(options: ServerOptions) {
  await using opened = new AsyncDisposableStack()
  const controller = new AbortController()
  const infrastructure = await openMirrorInfrastructure(options, controller.signal, opened)
  const { config, fleetStore, inHouse, inventory, usage, itemRecords, state, metrics, shutdown } = infrastructure
  const useCases = await createMirrorUseCases(infrastructure, (...list) => access.observeList(...list))
  const bans = await openBanServices(infrastructure, useCases.fleet)
  const access: AccessControl = new AccessControl(infrastructure, { ...useCases, importedBans: bans.imported })
  const git =
    Object.keys(config.git).length === 0 ? undefined : createGitRepositoryServices(infrastructure, access, useCases)
  const parts = { ...infrastructure, ...useCases }
  const prefetch = await startNewReleasePrefetch(parts, access)
  const installer = openInstallerLazily(infrastructure, opened)
  const audit = await AuditLog.open({
    ...infrastructure,
    journal: opened.use(await state.journal('audit')),
    records: state.records,
    onLine: useCases.fleet?.audit,
    onFailure: () => metrics.admin.auditFailed(),
  })
  opened.defer(() => audit.settle(0))
  const resources = opened.move()

  async function closeCache(): Promise<void> {
    await Promise.all([useCases.providers.close(), useCases.uncompressed?.idle(), useCases.modules.idle()])
    await infrastructure.seedArchives?.idle()
    await inventory.close()
    await usage.close()
  }

  return {
    ...parts,
    access,
    bans,
    audit,
    /** Undefined if the configuration names no git host. */
    git,
    prefetch,
    installer,
    catalog: createCatalog(parts, git?.operations),
    listContents: (signal: AbortSignal) => listContents(parts, git?.operations, signal),
    /**
     * Runs every step of loading a configuration that can fail, and returns the function that applies it.
     * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`
     */
    async prepare(next: Config): Promise<() => void> {
      const steps = [await infrastructure.prepareOrigins(next), await access.prepare(next)]
      return () => {
        for (const step of steps) step()
      }
    },
    /** Loads the inventory and compares it with the records. Call it when clients are served. Never rejects. */
    async loadInventory(): Promise<void> {
      await Promise.all([usage.load(), inventory.start(itemRecords, shutdown)])
      if (shutdown.aborted) return
      usage.retain(createLiveUsageKeyPredicate(inventory))
      await infrastructure.derived
        .retain((original) => config.archives.uncompressed && infrastructure.holds.isUsed(original))
        .catch((err) => infrastructure.log.warn({ err }, 'could not delete unused uncompressed copies'))
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await using _resources = resources
      controller.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is stopping', {}))
      await fleetStore?.[Symbol.asyncDispose]()
      await prefetch?.stopped
      await Promise.all([closeCache(), access.idle(), inHouse.idle(), git?.updates.idle()])
      await useCases.onlyCopyMarks.flush()
    },
  }
}

/** The installer loads when the first client requests one of its files. `opened` closes it. */
function openInstallerLazily({ dataDirectory, shutdown }: MirrorInfrastructure, opened: AsyncDisposableStack) {
  let installer: Promise<CliInstallerPackager> | undefined
  opened.defer(async () => await (await installer)?.[Symbol.asyncDispose]())
  return () =>
    (installer ??= import('../installer/installer.ts').then(
      ({ CliInstallerPackager }) => new CliInstallerPackager({ blobs: dataDirectory.blobs, shutdown }),
    ))
}

/** All items and repositories of the data directory, or in a fleet of the bucket. */
async function listContents(
  { fleet, inventory }: MirrorInfrastructure & MirrorUseCases,
  repositories: RepositoryOperations | undefined,
  signal: AbortSignal,
) {
  if (fleet !== undefined) return await fleet.inventory.recentContents(signal)
  await inventory.whenComplete(signal)
  return { items: inventory.all(), copies: (await repositories?.all()) ?? [] }
}

/** Creates the catalog of the data directory, or in a fleet of the bucket. */
function createCatalog(
  parts: MirrorInfrastructure & MirrorUseCases,
  repositories: RepositoryOperations | undefined,
): Catalog {
  const { blobs, pins, moduleStore, moduleReader, sources, inHouse, kinds, fleet, now } = parts
  const listing = fleet?.inventory ?? new CachedItemLister(parts)
  const usage = fleet?.usage ?? parts.usage
  return new Catalog({
    contents: (signal) => listContents(parts, repositories, signal),
    list: (kind, query, signal) => listing.list(kind, query, signal),
    useOf: (name) => usage.of(name),
    isPinned: (name) => pins.isPinned(name),
    fleetLag: fleet && (() => fleet.inventory.lag()),
    async releaseTags(address) {
      const own = (await repositories?.servedReleaseTags(address)) ?? new Map<string, string>()
      // Without any tags, a slow bucket is worth waiting for.
      return own.size === 0 && fleet !== undefined ? await fleet.inventory.readReleaseTags(address) : own
    },
    listPublished: inHouse.listPublished,
    moduleDocs: createModuleDocsReader({
      moduleStore,
      blobs,
      moduleReader,
      upstreamFor: ({ address }) => inHouse.find(address.hostname)?.modules,
      obtain: fleet && (({ address, version }, signal) => kinds.module.at(address).restore({ version }, signal)),
    }),
    kinds,
    sources,
    now,
  })
}
