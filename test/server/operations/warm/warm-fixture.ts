import { createHash } from 'node:crypto'
import { MirrorError } from '../../../../src/base/errors.ts'
import { ForegroundOriginFetchCounter } from '../../../../src/server/mirror/client-fetch-tracker.ts'
import { ModuleArchiveCache } from '../../../../src/server/mirror/modules/module-archive-cache.ts'
import { ModuleCallsReader } from '../../../../src/server/mirror/modules/module-calls-reader.ts'
import { ModuleFetcher } from '../../../../src/server/mirror/modules/module-fetcher.ts'
import { ModuleRecorder } from '../../../../src/server/mirror/modules/module-recorder.ts'
import { ModuleService } from '../../../../src/server/mirror/modules/module-service.ts'
import { ModuleStore } from '../../../../src/server/mirror/modules/module-store.ts'
import { ModuleVersionLister } from '../../../../src/server/mirror/modules/module-version-lister.ts'
import { NO_OP_FLEET } from '../../../../src/server/mirror/no-op-fleet.ts'
import type { CallerAccessView } from '../../../../src/server/mirror/view.ts'
import { BackgroundJobService } from '../../../../src/server/operations/jobs/background-job-service.ts'
import type { ReadonlyJob, ReadonlyJobItem } from '../../../../src/server/operations/jobs/job.ts'
import { CacheWarmer, type CacheWarmerParts } from '../../../../src/server/operations/warm/warm.ts'
import type { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { createModuleReader } from '../../../../src/server/startup/module-reader.ts'
import type { ModuleFileTree, ModuleUpstream } from '../../../../src/server/upstream/module-upstream.ts'
import type {
  ProviderUpstream,
  UpstreamProviderReleaseQuery,
  UpstreamRequestContext,
} from '../../../../src/server/upstream/provider-upstream.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { formatModuleAddress, type ModuleAddress } from '../../../../src/terraform/protocol/module-address.ts'
import type { ModuleDownloadLocation } from '../../../../src/terraform/protocol/module-location.ts'
import { parseRemoteModuleSource } from '../../../../src/terraform/protocol/module-source.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../../src/terraform/protocol/provider-address.ts'
import { parseVersionOrThrow } from '../../../../src/terraform/protocol/versions/version.ts'
import {
  createProviderTestParts,
  createUpstreamAvailability,
  type ProviderTestOptions,
  testFreshness,
} from '../../mirror/parts-fixture.ts'
import {
  providerNotFoundError,
  ScriptedProviderUpstream,
  type ScriptedReleaseOptions,
} from '../../mirror/scripted-upstream.ts'
import { MemoryMetadataCache } from '../../store/memory/memory-metadata-cache.ts'
import { MemoryStateStore } from '../../store/memory/memory-state-store.ts'
import {
  loadStubJobSecrets,
  STUB_CACHE_PARTS,
  STUB_JOB_OBSERVER,
  STUB_VERSION_LIST_PARTS,
  STUB_WARMER_PARTS,
} from '../../stub-parts.ts'
import { waitForJobEnd } from '../jobs/jobs-fixture.ts'

const HOST = 'registry.example.test'

/** An upstream for any number of providers. */
export class InMemoryProviderRegistry implements ProviderUpstream {
  readonly #providers = new Map<string, ScriptedProviderUpstream>()

  /** `provider` is a full address, or `acme/widget` for the default test host. */
  async publish(
    provider: string,
    version: string,
    publication: ScriptedReleaseOptions = {},
  ): Promise<ScriptedProviderUpstream> {
    const name = provider.split('/').length === 2 ? `${HOST}/${provider}` : provider
    const upstream = this.#providers.get(name) ?? new ScriptedProviderUpstream()
    this.#providers.set(name, upstream)
    const bytes = (platform: string): Buffer => Buffer.from(`${name} ${version} ${platform}`)
    await upstream.publish(version, { bytes, ...publication, link: `?of=${name}` })
    return upstream
  }

  /** The requests for all providers. */
  get requests(): string[] {
    return [...this.#providers.values()].flatMap(({ requests }) => requests)
  }

  get archiveRequestCount(): number {
    return this.requests.filter((each) => each.startsWith('archive')).length
  }

  async versions(address: ProviderAddress, request: UpstreamRequestContext) {
    return await this.#of(address).versions(address, request)
  }

  async details(address: ProviderAddress, spelling: string) {
    return await this.#of(address).details(address, spelling)
  }

  async release(query: UpstreamProviderReleaseQuery, request: UpstreamRequestContext) {
    return await this.#of(query.address).release(query, request)
  }

  async openArchive(published: { readonly archiveUrl: string }, request: UpstreamRequestContext) {
    const upstream = this.#providers.get(new URL(published.archiveUrl).searchParams.get('of') ?? '')
    if (upstream === undefined) throw new Error(`nobody has ${published.archiveUrl}`)
    return await upstream.openArchive(published, request)
  }

  #of(address: ProviderAddress): ScriptedProviderUpstream {
    const upstream = this.#providers.get(formatProviderAddress(address))
    if (upstream === undefined) throw providerNotFoundError(address)
    return upstream
  }
}

/** An upstream for any number of modules. Each version is a set of files by path. */
export class InMemoryModuleRegistry implements ModuleUpstream {
  readonly requests: string[] = []
  readonly #modules = new Map<string, Map<string, Record<string, string>>>()

  /** `module` is a full address, or `acme/net/aws` for the default test host. */
  publish(module: string, version: string, files: Record<string, string>): void {
    const name = module.split('/').length === 3 ? `${HOST}/${module}` : module
    const versions = this.#modules.get(name) ?? new Map()
    this.#modules.set(name, versions.set(version, files))
  }

  async versions(address: ModuleAddress) {
    const name = formatModuleAddress(address)
    this.requests.push(`versions ${name}`)
    const versions = this.#modules.get(name)
    if (versions === undefined) throw new MirrorError('MODULE_NOT_FOUND', `${name}: 404`, { address: name })
    const listed = Array.from(versions.keys(), (spelling) => ({ version: parseVersionOrThrow(spelling), spelling }))
    return { versions: listed, problems: [] }
  }

  async locate(address: ModuleAddress, spelling: string): Promise<ModuleDownloadLocation> {
    const source = parseRemoteModuleSource(`https://files.example.test/${formatModuleAddress(address)}/${spelling}.zip`)
    return { source, withOriginToken: false, isArchive: true }
  }

  async open({ source }: ModuleDownloadLocation): Promise<ModuleFileTree> {
    const [, ...parts] = source.url.pathname.replace(/\.zip$/, '').split('/')
    const version = parts.pop() ?? ''
    this.requests.push(`files ${parts.join('/')} ${version}`)
    const files = this.#modules.get(parts.join('/'))?.get(version) ?? {}
    const entries = Object.entries(files).sort(([a], [b]) => (a < b ? -1 : 1))
    return {
      revision: { kind: 'archive', digest: createHash('sha256').update(JSON.stringify(entries)).digest('hex') },
      files: new Map(entries.map(([path, text]) => [path, moduleFile(text)])),
      notes: [],
      [Symbol.asyncDispose]: async () => undefined,
    }
  }

  async details() {
    return {}
  }

  async currentCommit() {
    return undefined
  }
}

function moduleFile(text: string) {
  const bytes = Buffer.from(text)
  const read = async function* () {
    yield bytes
  }
  return { size: bytes.length, executable: false, read }
}

export interface WarmFixtureOptions extends Pick<ProviderTestOptions, 'hasher' | 'records' | 'blobs'> {
  readonly sealed?: boolean
  readonly planLimitMs?: number
  readonly view?: CallerAccessView
  readonly isOwnHost?: (host: string) => boolean
  /** Simulates the eviction of an item after it was fetched. */
  readonly isGone?: (name: string) => boolean
  readonly store?: MemoryStateStore
  readonly pinSets?: CacheWarmerParts['pinSets']
  readonly findHiddenReason?: CacheWarmerParts['findHiddenReason']
}

/** Builds an in-memory warmer, with upstreams to which tests publish providers and modules. */
export function createWarmFixture(options: WarmFixtureOptions = {}) {
  const providersUpstream = new InMemoryProviderRegistry()
  const modulesUpstream = new InMemoryModuleRegistry()
  const { sealed = false, view = { id: 'test', allowsOrigin: (host) => host === HOST } } = options
  const parts = createProviderTestParts({ ...options, upstreamFor: () => (sealed ? undefined : providersUpstream) })
  const { records, blobs, providers, log, lines, clock, shutdown } = parts
  const { now } = clock
  const moduleStore = new ModuleStore(parts)
  const upstreamFor = () => (sealed ? undefined : modulesUpstream)
  const cache = new MemoryMetadataCache()
  const single = { ...STUB_CACHE_PARTS, sources: createUpstreamAvailability(upstreamFor), fleet: NO_OP_FLEET.modules }
  const lists = new ModuleVersionLister({
    ...STUB_VERSION_LIST_PARTS,
    ...single,
    fleet: NO_OP_FLEET.moduleVersions,
    moduleStore,
    upstreamFor,
    cache,
    freshness: () => testFreshness,
    shutdown: shutdown.signal,
    now,
    log,
  })
  const observer = { verificationEnded: () => undefined, releaseChanged: () => undefined, downloading: () => undefined }
  const common = { moduleStore, lists, blobs, upstreamFor, observer, shutdown: shutdown.signal, now, log }
  const recorder = new ModuleRecorder({ ...single, ...common, holds: parts.holds })
  const fetcher = new ModuleFetcher({ ...single, ...common, recorder, freshness: () => testFreshness })
  const archives = new ModuleArchiveCache({
    ...single,
    ...common,
    fetcher,
    clientWork: new ForegroundOriginFetchCounter(),
    freshness: () => testFreshness,
  })
  const modules = new ModuleService({ ...single, lists, archives, usage: { touch: () => undefined } })
  const moduleReader = createModuleReader(shutdown.signal, log)
  const calls = new ModuleCallsReader({ records, blobs, moduleReader, shutdown: shutdown.signal, now: Date.now, log })
  const warm = new CacheWarmer({
    ...STUB_WARMER_PARTS,
    sources: single.sources,
    providers,
    releases: parts.releases,
    modules,
    moduleArchives: archives,
    onlyCopies: { isWithdrawn: async () => false },
    view,
    log,
    now,
    ...(options.findHiddenReason && { findHiddenReason: options.findHiddenReason }),
    ...(options.pinSets && { pinSets: options.pinSets }),
    ...(options.isOwnHost && { isOwnHost: options.isOwnHost }),
    ...(options.planLimitMs === undefined ? {} : { planLimitMs: options.planLimitMs }),
    inventory: {
      has: (name) => options.isGone?.(name) !== true,
      isReconciled: true,
      whenReconciled: async () => undefined,
    },
    usage: { touch: () => undefined, flush: async () => undefined },
    calls,
    holds: parts.holds,
    defaultOrigin: parseHostname(HOST),
  })
  const store = options.store ?? new MemoryStateStore()
  const jobs = new BackgroundJobService({
    loadSecrets: loadStubJobSecrets,
    observer: STUB_JOB_OBSERVER,
    store,
    clientWork: new ForegroundOriginFetchCounter(),
    now,
    log,
  })
  jobs.register(warm.jobHandler)
  return {
    providersUpstream,
    modulesUpstream,
    warm,
    jobs,
    providers,
    modules,
    view,
    store,
    records,
    blobs,
    lines,
    clock,
  }
}

export type WarmFixture = ReturnType<typeof createWarmFixture>

/** Fills in the defaults, as the admin API does. */
export function buildWarmJobRequest(parts: Partial<WarmJobRequest>): WarmJobRequest {
  return {
    providers: [],
    modules: [],
    lockFiles: [],
    configuration: {},
    platforms: [],
    followModules: true,
    ...parts,
  }
}

/** Runs a job to its end, and returns the outcome of each item. */
export async function runWarmJob(
  { jobs, warm }: WarmFixture,
  parts: Partial<WarmJobRequest>,
): Promise<{ job: ReadonlyJob; items: readonly ReadonlyJobItem[]; outcomes: Record<string, string> }> {
  const { id } = await jobs.start(warm.jobHandler, buildWarmJobRequest(parts))
  const job = await waitForJobEnd(jobs, id)
  const { items } = await jobs.items(id, { limit: 100_000 })
  return { job, items, outcomes: Object.fromEntries(items.map(({ item, outcome }) => [item, String(outcome)])) }
}

/** The outcome of each item of a dry run. */
export async function runWarmDryRun({ warm }: WarmFixture, parts: Partial<WarmJobRequest>) {
  const plan = await warm.plan(buildWarmJobRequest(parts), AbortSignal.timeout(20_000))
  return { plan, outcomes: Object.fromEntries(plan.items.map(({ item, outcome }) => [item, outcome])) }
}
