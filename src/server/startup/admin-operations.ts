import { readLockFile } from '../../terraform/hcl/lock-file.ts'
import { isRepositoryName, parseRepositoryName } from '../../terraform/protocol/repository-address.ts'
import type { Operations } from '../admin/operations.ts'
import type { Activity } from '../operations/activity/activity.ts'
import { isFinal } from '../operations/jobs/job.ts'
import { Jobs } from '../operations/jobs/jobs.ts'
import { Explain } from '../operations/maintenance/explain.ts'
import { Purge } from '../operations/maintenance/purge.ts'
import { Refresh } from '../operations/maintenance/refresh.ts'
import { Restoration } from '../operations/maintenance/restoration.ts'
import { Verify } from '../operations/maintenance/verify.ts'
import { VerifySchedule } from '../operations/maintenance/verify-schedule.ts'
import { Pins } from '../operations/pins.ts'
import type { PolicyReview } from '../operations/policy-review.ts'
import { pageWithPublished } from '../operations/published.ts'
import { NO_REPOSITORIES } from '../operations/repositories/no-repositories.ts'
import { Statistics } from '../operations/statistics.ts'
import { Stock } from '../operations/stock.ts'
import { Warm } from '../operations/warm/warm.ts'
import { startActivity } from './activity.ts'
import type { OperationsParts } from './operations-parts.ts'
import { describeSource } from './sources.ts'
import { createExport, createImport } from './transfer-operations.ts'
import type { createUnpublishing } from './unpublishing.ts'

/** How long a listing waits for an in-house origin. Commands wait a minute. */
const LIST_WAIT_MS = 10_000

/** What operators can do, and the jobs that run in the background. */
export interface RunningOperations extends Operations {
  /** The caller closes it when no more requests are served. */
  readonly activity: Activity
  /**
   * Finishes replacements that a crash interrupted, and drops versions that were unpublished meanwhile. Call it before anything
   * is served. @throws MirrorError `STORAGE_FAILED`
   */
  recover(): Promise<void>
  /**
   * Resumes the jobs of the previous process, and starts to verify at regular intervals. Resolves when `jobs` knows those jobs.
   * Call it when clients are served. Never rejects.
   */
  resume(): Promise<void>
  hasJobs(): boolean
  /** Interrupts running jobs; the next start resumes them. */
  close(): Promise<void>
}

/** Creates the use cases of operators. */
export function createOperations(parts: OperationsParts): RunningOperations {
  const { config, useCases, state, origins, inHouse, metrics, view, now, log } = parts
  const { inventory, clientWork, replacement, fleet } = useCases
  const jobs = fleet?.jobs ?? new Jobs({ store: state, clientWork, observer: metrics.jobs, now, log })
  const common = { ...parts, ...useCases, defaultHost: config.defaultOrigin }
  const restoration = new Restoration(common)
  const warm = createWarm(parts)
  const localRefresh = new Refresh(common)
  const refresh = fleet?.shareRefresh(localRefresh) ?? localRefresh
  const localPurge = new Purge(common)
  const stock = new Stock(common)
  const verify = createVerify(parts, restoration)
  const explain = new Explain({
    ...common,
    freshForMs: () => config.freshness.versions,
    describeSource: (host) => describeSource(config, host),
  })
  const repositories = parts.repositories ?? NO_REPOSITORIES
  const activity = startActivity(parts)
  let unpublishing: Promise<ReturnType<typeof createUnpublishing>> | undefined
  const loadUnpublishing = () => {
    unpublishing ??= import('./unpublishing.ts').then(({ createUnpublishing }) => createUnpublishing(parts, activity))
    return unpublishing
  }
  jobs.register(warm.kind)
  jobs.register(verify)
  return {
    replica: fleet?.replica,
    fleet: fleet?.stock,
    jobs,
    warm: {
      plan: (request, signal) => warm.plan(request, signal),
      start: ({ dryRun: _, ...request }) => jobs.start(warm.kind, request),
    },
    verify: { start: (request) => jobs.start(verify, request) },
    stock: {
      listPackages: (...query) => stock.list('provider', ...query),
      listModules: (...query) => stock.list('module', ...query),
    },
    async withPublished(page, query) {
      const { items: published, warnings } = await inHouse.listPublished({ waitMs: LIST_WAIT_MS })
      return { ...pageWithPublished(page, query, { published, pinsOf: (name) => parts.pins.setsOf(name) }), warnings }
    },
    repositories,
    statistics: createStatistics(parts),
    activity,
    origins: { list: () => origins.list(inventory.all()) },
    pins: new Pins({
      sets: parts.pins,
      inventory,
      repositories: parts.repositories,
      fleet: fleet?.pins,
      jobs,
      defaultHost: config.defaultOrigin,
      readLockFile,
    }),
    purge: fleet?.sharePurge(localPurge) ?? localPurge,
    refresh: {
      refresh: (request, options) =>
        isRepositoryName(request.address) ? repositories.refresh(request, options) : refresh.refresh(request, options),
    },
    export: createExport(parts, restoration),
    // Created for each import, because a reload changes its limits.
    import: { take: (...request) => createImport(parts).take(...request) },
    publish: async (...request) => (await import('./publish-operation.ts')).createPublish(parts)(...request),
    unpublish: {
      preview: async (item) => (await loadUnpublishing()).preview(item),
      run: async (item, options) => (await loadUnpublishing()).run(item, options),
    },
    explain: {
      async explain(address, version, policy) {
        const explanation = await (isRepositoryName(address)
          ? repositories.explain(parseRepositoryName(address), version)
          : explain.explain(view, address, version))
        return await (await loadPolicyReview(parts)).explain(explanation, policy)
      },
    },
    policy: { listHidden: async (query) => (await loadPolicyReview(parts)).listHidden(query) },
    async recover() {
      await replacement.resume()
      if (inHouse.all().size > 0) await (await loadUnpublishing()).recover()
    },
    async resume() {
      inHouse.runInBackground(async () => (await loadUnpublishing()).keepFollowing())
      fleet?.follow()
      try {
        await jobs.resumeAll()
      } catch (error) {
        log.error({ err: error }, 'could not resume jobs from the previous run')
      }
      void keepVerifying(() => jobs.start(verify, { prefix: '', repair: true }), parts)
    },
    hasJobs: () => jobs instanceof Jobs && jobs.list({ limit: 100 }).items.some(({ state }) => !isFinal(state)),
    close: () => jobs.close(),
  }
}

/** Verifies everything at the configured interval until the process stops. Never rejects. */
async function keepVerifying(
  begin: () => Promise<unknown>,
  { config, state, shutdown, now, log }: OperationsParts,
): Promise<void> {
  const { every } = config.verify
  if (every === 'off') return
  await new VerifySchedule({ records: state.records, every, begin, shutdown, now, log }).run()
}

async function loadPolicyReview(parts: OperationsParts): Promise<PolicyReview> {
  return (await import('./policy-review.ts')).createPolicyReview(parts)
}

function createWarm(parts: OperationsParts): Warm {
  const { config, useCases, repositories, view, log } = parts
  const { providers, modules, inventory, calls } = useCases
  return new Warm({
    providers,
    modules,
    repositories,
    // In a fleet, an item that is not in this directory is still in the bucket.
    inventory: useCases.fleet === undefined ? inventory : { has: () => true, whenReconciled: async () => undefined },
    calls,
    defaultOrigin: config.defaultOrigin,
    isOwnHost: (written) => {
      const inHouse = Object.entries(config.origins).flatMap(([name, { filesystem }]) =>
        filesystem ? `https://${name}` : [],
      )
      const nameOf = (url: unknown) => URL.parse(String(url))?.hostname
      return [...inHouse, config.publicUrl].some((url) => url && nameOf(url) === nameOf(`https://${written}`))
    },
    view,
    clientView: () => parts.access.views.get(undefined),
    findHiding: async (name, how) => config.policy && (await loadPolicyReview(parts)).findHiding(name, how),
    sources: parts.sources,
    log,
  })
}

function createVerify(parts: OperationsParts, restoration: Restoration): Verify {
  const { config, useCases, folder, blobs, checked, space, metrics, now, log } = parts
  const { itemRecords, inventory, removal } = useCases
  return new Verify({
    itemRecords,
    inventory,
    removal,
    records: folder.records,
    blobs,
    checked,
    leases: space.leases,
    restoration,
    repositories: parts.repositories,
    fleet: useCases.fleet,
    rate: () => config.verify.rate,
    observer: metrics.storage,
    now,
    log,
  })
}

function createStatistics({
  prefetch,
  config,
  useCases,
  repositories,
  folder,
  space,
  metrics,
  now,
}: OperationsParts): Statistics {
  const { inventory, usage } = useCases
  return new Statistics({
    mode: config.mode,
    startedAt: now(),
    inventory,
    repositories,
    usage,
    traffic: () => metrics.totals(),
    space: async () => ({ ...(await space.figures()), evictions: (await metrics.totals()).evictions }),
    quarantine: () => folder.measureQuarantine(),
    prefetch: prefetch?.figures,
  })
}
