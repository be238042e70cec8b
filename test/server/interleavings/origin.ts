import { MirrorError } from '../../../src/base/errors.ts'
import type { InHouseOrigin } from '../../../src/server/in-house/origin.ts'
import { PublishedItemIndex } from '../../../src/server/in-house/published-index.ts'
import {
  InHouseTombstoneCache,
  type InHouseTombstoneStore,
  type InHouseVersionTombstone,
} from '../../../src/server/in-house/tombstones.ts'
import type { ModuleUpstream } from '../../../src/server/upstream/module-upstream.ts'
import type { ProviderUpstream } from '../../../src/server/upstream/provider-upstream.ts'
import { widgetProviderAddress } from '../mirror/parts-fixture.ts'
import { ScriptedModuleUpstream } from '../mirror/scripted-module-upstream.ts'
import { ScriptedProviderUpstream } from '../mirror/scripted-upstream.ts'

export const ORIGIN_HOST = widgetProviderAddress.hostname
export const VERSION_UNDER_TEST = '1.0.0'
/** A version with the same bytes as `VERSION_UNDER_TEST`, so that both share their blobs. */
export const SAME_CONTENT_VERSION = '2.0.0'

export type MethodInterceptor = <T extends object>(label: string, target: T, methods: readonly (keyof T)[]) => T

/** One provider and one module, either at a registry or in an in-house directory. */
export class InMemoryOrigin {
  generation = 0
  readonly tombstones = new Map<string, InHouseVersionTombstone>()
  readonly #providers = new ScriptedProviderUpstream()
  readonly #modules = new ScriptedModuleUpstream()
  /** True once `unpublish` has deleted the files of `VERSION_UNDER_TEST`. */
  isDeleted = false

  constructor() {
    this.#providers.transformRelease = withLinks
  }

  /** Publishes both versions, with other bytes each time. */
  async publish(): Promise<void> {
    const generation = ++this.generation
    const bytes = (platform: string) => Buffer.from(`${platform} of generation ${generation}`)
    for (const version of [VERSION_UNDER_TEST, SAME_CONTENT_VERSION]) {
      await this.#providers.publish(version, { platforms: ['linux_amd64', 'linux_arm64'], bytes })
    }
    this.#modules.text = `# generation ${generation}\n`
  }

  asRegistry(
    watch: MethodInterceptor,
    isHidden = async () => false,
  ): { providers: ProviderUpstream; modules: ModuleUpstream } {
    const [providers, modules] = [this.#providers, this.#modules]
    const list = async <T extends { versions: readonly { version: string }[] }>(all: T): Promise<T> =>
      (await isHidden())
        ? { ...all, versions: all.versions.filter(({ version }) => version !== VERSION_UNDER_TEST) }
        : all
    const unlessHidden = async <T>(name: string, read: () => Promise<T>): Promise<T> => {
      if (!name.includes(VERSION_UNDER_TEST) || !(await isHidden())) return await read()
      throw new MirrorError('VERSION_NOT_FOUND', 'it is not published', {
        address: ORIGIN_HOST,
        version: VERSION_UNDER_TEST,
      })
    }
    const provider: ProviderUpstream = {
      versions: async (...request) => list(await providers.versions(...request)),
      details: async () => ({}),
      release: (query, request) => unlessHidden(query.spelling, () => providers.release(query, request)),
      openArchive: (file, request) => unlessHidden(file.archiveUrl, () => providers.openArchive(file, request)),
    }
    const module: ModuleUpstream = {
      versions: async (...request) => list(await modules.versions(...request)),
      details: async () => ({}),
      locate(address, spelling, request) {
        modules.location = `https://files.example.test/${spelling}.tar.gz//sub`
        return modules.locate(address, spelling, request)
      },
      open: (location, request) => unlessHidden(String(location.source.url), () => modules.open(location, request)),
      currentCommit: async () => undefined,
    }
    return {
      providers: watch('origin', provider, ['versions', 'release', 'openArchive']),
      modules: watch('origin', module, ['versions', 'locate', 'open']),
    }
  }

  asInHouse(watch: MethodInterceptor): InHouseOrigin {
    const store: InHouseTombstoneStore = {
      list: async () => [...this.tombstones.values()],
      put: async (tombstone) => void this.tombstones.set(tombstone.item, tombstone),
      delete: async ({ item }) => void this.tombstones.delete(item),
    }
    const tombstones = new InHouseTombstoneCache(watch('tombstones', store, ['list', 'put', 'delete']))
    const files = {
      find: async () => ({ places: this.isDeleted ? [] : [VERSION_UNDER_TEST], digests: [] }),
      remove: async () => {
        this.isDeleted = true
        return { removed: [], remaining: [] }
      },
    }
    return {
      ...this.asRegistry(watch, async () => this.isDeleted || (await tombstones.recent()).size > 0),
      moduleHosts: [ORIGIN_HOST],
      directoryHosts: [ORIGIN_HOST],
      index: new PublishedItemIndex(async () => ({ items: [], warnings: [] })),
      tombstones,
      removers: [watch('files', files, ['find', 'remove'])],
      keys: { describe: () => undefined },
      assertMounted: async () => undefined,
      publish: () => Promise.reject(new Error('these tests publish at the origin')),
      start: async () => undefined,
    }
  }
}

/** An export needs the complete download metadata. */
const withLinks: ScriptedProviderUpstream['transformRelease'] = ({ platforms, checksums }) => ({
  checksums,
  platforms: platforms.map((each) => {
    if (each.kind !== 'published') return each
    const links = { download_url: each.archiveUrl, shasums_url: checksums[0]?.sumsUrl ?? '' }
    return { ...each, document: { ...each.document, ...links, shasum: each.shasum ?? '', protocols: ['5.0'] } }
  }),
})
