import { distance } from 'fastest-levenshtein'
import { createDeadline } from '../../../base/concurrency/deadline.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { forAddress, type ItemKind, parseFullAddress, SYNTAX } from '../../../terraform/protocol/item-address.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import {
  isRepositoryName,
  parseRepositoryName,
  type RepositoryAddress,
} from '../../../terraform/protocol/repository-address.ts'
import { sortVersions, type Version } from '../../../terraform/protocol/version.ts'
import type { Use } from '../../cache/inventory/usage.ts'
import type { ModuleId } from '../../cache/item-name.ts'
import type { ListPage } from '../../cache/list-page.ts'
import { showAuthentication } from '../../mirror/providers/shown-authentication.ts'
import type { Sources } from '../../mirror/upstreams.ts'
import type { PolicyFilter } from '../../mirror/visibility/policy-filter.ts'
import type { Objection } from '../../policy/policy.ts'
import type { Kinds, Rows } from '../kinds/kind.ts'
import { type ListPublished, withPublished } from '../published.ts'
import type { StockQuery } from '../stock.ts'
import type { FleetContents } from '../transfer/export.ts'
import {
  type CachedAddress,
  type CatalogItem,
  type CatalogKind,
  groupByAddress,
  isCached,
  matchesWords,
  platformOf,
  sumUp,
  versionOf,
} from './cached-address.ts'
import type { ModuleDocs } from './module-docs.ts'
import { Verdicts } from './verdicts.ts'

export const PAGE_SIZE = 50
/** After this time, a page says that the cache is still being counted. */
const COUNT_WAIT_MS = 3_000
/** A cache with this many items is grouped at most once in `REUSE_MS`. */
const LARGE_CACHE = 5_000
const REUSE_MS = 5_000
const DETAILS_WAIT_MS = 10_000
const MAX_TYPOS = 2

/** Who is browsing. What a viewer may not see is treated as not cached. */
export interface Viewer {
  readonly allowsOrigin: (hostname: Hostname) => boolean
  readonly allowsRepository: (address: RepositoryAddress) => boolean
  readonly filter?: PolicyFilter | undefined
}

/** Operators see everything that is cached, even if its origin is no longer configured. */
export const OPERATOR: Viewer = { allowsOrigin: () => true, allowsRepository: () => true }

/** Sort keys, ascending. */
const ORDERS = {
  used: ({ lastUsedAt }: CachedAddress) => -lastUsedAt,
  unused: ({ lastUsedAt }: CachedAddress) => lastUsedAt,
  size: ({ size }: CachedAddress) => -size,
}

export interface CatalogQuery {
  readonly kind: CatalogKind
  /** Words, each a part of the name, a version or a platform. */
  readonly q: string
  /** Empty for all. */
  readonly origin: string
  readonly order: keyof typeof ORDERS
  /** `next` or `previous` of another page; empty for the first page. */
  readonly cursor: string
}

export interface CatalogPage {
  readonly rows: readonly CachedAddress[]
  readonly next: string | undefined
  readonly previous: string | undefined
  /** How many match. Undefined under an enforced policy, where counting would take too long. */
  readonly total: number | undefined
  readonly origins: readonly string[]
  /** If nothing matches: an address that differs only by a typo. */
  readonly suggestion: CachedAddress | undefined
  /** True if an in-house origin could not be listed. */
  readonly isIncomplete: boolean
}

/** A version that is cached or in-house, or that the origin listed last. */
export interface CatalogVersion {
  readonly version: Version
  readonly items: readonly CatalogItem[]
  /** What the origin's list names. Empty if that is unknown. */
  readonly platforms: readonly string[]
  readonly publishedAt: number | undefined
  /** Set while the version is hidden only by its age. */
  readonly availableAt: number | undefined
}

/** The data directory, or in a fleet the bucket. */
export interface CatalogParts {
  readonly contents: (signal: AbortSignal) => Promise<FleetContents>
  readonly list: <K extends ItemKind>(kind: K, query: StockQuery, signal: AbortSignal) => Promise<ListPage<Rows[K]>>
  readonly useOf: (name: string) => Use
  readonly isPinned: (name: string) => boolean
  readonly releaseTags: (address: RepositoryAddress) => Promise<ReadonlyMap<string, string>>
  readonly listPublished: ListPublished
  readonly moduleDocs: (id: ModuleId, publishedAt?: number) => Promise<ModuleDocs | undefined>
  readonly kinds: Kinds
  readonly sources: Sources
  readonly now: () => number
}

type Groups = Readonly<Record<CatalogKind, readonly CachedAddress[]>> & { readonly isIncomplete: boolean }

/**
 * What is cached or published in-house, by address, for people. It contacts no other origin, and caches no archive of an
 * in-house origin. Methods throw MirrorError `STORAGE_*` and `BUCKET_*`.
 */
export class Catalog {
  readonly #parts: CatalogParts
  readonly #verdicts: Verdicts
  #recent: Groups | undefined

  constructor(parts: CatalogParts) {
    this.#parts = parts
    this.#verdicts = new Verdicts(parts.now)
  }

  /** One page of addresses, or `counting` shortly after a start, and while a policy is applied to a large cache for the first time. */
  async list(viewer: Viewer, query: CatalogQuery): Promise<CatalogPage | 'counting'> {
    const groups = await this.#groups()
    if (groups === undefined) return 'counting'
    const words = query.q.toLowerCase().split(/\s+/).filter(Boolean)
    const served = groups[query.kind].filter((group) => isServed(viewer, group))
    const keyOf = ORDERS[query.order]
    const sorted = served
      .filter((group) => [group.origin, ''].includes(query.origin) && matchesWords(group, words))
      .sort((a, b) => keyOf(a) - keyOf(b) || (a.address < b.address ? -1 : 1))
    const [, direction, key = '', address = ''] = /^([<>])(-?\d+) (.+)$/.exec(query.cursor) ?? []
    const side = (group: CachedAddress) =>
      Math.sign(keyOf(group) - Number(key)) || (group.address === address ? 0 : group.address < address ? -1 : 1)
    const isBack = direction === '<'
    const candidates = direction === undefined ? sorted : sorted.filter((group) => side(group) === (isBack ? -1 : 1))
    const found: { row: CachedAddress; position: string }[] = []
    const deadline = createDeadline(COUNT_WAIT_MS)
    for (const group of isBack ? candidates.toReversed() : candidates) {
      if (deadline.remainingMs() === 0) return 'counting'
      const row = await this.#narrow(viewer, group)
      if (row === undefined || !matchesWords(row, words)) continue
      if (found.push({ row, position: `${keyOf(group)} ${group.address}` }) > PAGE_SIZE) break
    }
    const hasMore = found.splice(PAGE_SIZE).length > 0
    if (isBack) found.reverse()
    const rows = found.map(({ row }) => row)
    const isEnforced = viewer.filter?.isEnforced === true
    return {
      rows,
      next: found.length > 0 && (isBack || hasMore) ? `>${found.at(-1)?.position}` : undefined,
      previous: found.length > 0 && (isBack ? hasMore : direction) ? `<${found[0]?.position}` : undefined,
      total: isEnforced ? undefined : sorted.length,
      origins: [...new Set((isEnforced ? rows : served).map(({ origin }) => origin))].sort(),
      suggestion: rows.length === 0 ? await this.#suggest(viewer, served, words.join('/')) : undefined,
      isIncomplete: groups.isIncomplete,
    }
  }

  /** What a viewer may see of a full address. Undefined if that is nothing. */
  async find(viewer: Viewer, kind: CatalogKind, address: string): Promise<CachedAddress | 'counting' | undefined> {
    const groups = await this.#groups()
    if (groups === undefined) return 'counting'
    // An in-house origin serves a module in every spelling, and lists it in lowercase.
    const group =
      groups[kind].find((each) => each.address === address) ??
      groups[kind].find((each) => each.address === address.toLowerCase() && !each.items.every(isCached))
    return group && isServed(viewer, group) ? await this.#narrow(viewer, group, { isCurrent: true }) : undefined
  }

  /** The versions of a provider or module that `find` returned for this viewer, newest first. */
  async versions(viewer: Viewer, { address, items }: CachedAddress): Promise<CatalogVersion[]> {
    const { kinds, sources } = this.#parts
    const item = parseFullAddress(address)
    const isSealed = sources.isSealed(item.address.hostname)
    const found = isSealed ? undefined : (await forAddress(kinds, item).rememberedList()).found
    const listed = new Map((found && 'list' in found ? found.list.versions : []).map((each) => [each.version, each]))
    const cached = Map.groupBy(items, versionOf)
    const versions = sortVersions(new Set([...cached.keys(), ...listed.keys()])).reverse()
    const judged = await viewer.filter?.judgeVersions(item, versions)
    return versions.flatMap((version) => {
      const ends = (judged?.get(version) ?? []).filter(isEnforced).map(({ until }) => until ?? Number.POSITIVE_INFINITY)
      if (ends.includes(Number.POSITIVE_INFINITY)) return []
      const { platforms = [], publishedAt } = listed.get(version) ?? {}
      const availableAt = ends.length === 0 ? undefined : Math.max(...ends)
      return {
        version,
        items: cached.get(version) ?? [],
        platforms: platforms.map(formatPlatform),
        publishedAt,
        availableAt,
      }
    })
  }

  /** The details of up to `limit` cached items of one version. */
  async details<K extends ItemKind>(
    kind: K,
    address: string,
    version: Version,
    limit = 100,
  ): Promise<readonly Rows[K][]> {
    const segments = address.split('/')
    const query = Object.fromEntries(SYNTAX[kind].segments.map((name, index) => [name, segments[index]]))
    return (await this.#parts.list(kind, { ...query, version, limit }, AbortSignal.timeout(DETAILS_WAIT_MS))).items
  }

  /** The packages of one version of a provider, cached or in-house. */
  async packages({ address, items }: CachedAddress, version: Version) {
    const rows: Pick<Rows['provider'], 'platform' | 'digest' | 'size' | 'authentication'>[] = [
      ...(await this.details('provider', address, version)),
    ]
    const uncached = items.filter((item) => !isCached(item) && versionOf(item) === version)
    if (uncached.length === 0) return rows
    const call = { deadline: createDeadline(DETAILS_WAIT_MS), hops: [] }
    const release = await forAddress(this.#parts.kinds, parseFullAddress(address)).getRelease?.(version, call)
    for (const item of uncached) {
      const platform = platformOf(item)
      const found = release?.platforms[platform]
      if (found === undefined) continue
      rows.push({
        platform,
        digest: found.digest,
        size: item.size,
        authentication: showAuthentication(found.authentication),
      })
    }
    return rows.sort((a, b) => (a.platform < b.platform ? -1 : 1))
  }

  /** The totals of some items of an address. */
  sumUp(address: string, items: readonly CatalogItem[]): CachedAddress {
    return sumUp(address, items, this.#parts.useOf)
  }

  isPinned({ name }: CatalogItem): boolean {
    return this.#parts.isPinned(name)
  }

  /** True if nothing can be fetched from its origin. An in-house origin is never sealed. */
  isSealed({ origin }: CachedAddress): boolean {
    return this.#parts.sources.isSealed(origin)
  }

  /** The commit of each release tag of a repository. */
  releaseTags(address: string): Promise<ReadonlyMap<string, string>> {
    return this.#parts.releaseTags(parseRepositoryName(address))
  }

  /** The README, inputs and outputs of a module version. Undefined if it was removed meanwhile. */
  async moduleDocs({ address, items }: CachedAddress, version: Version): Promise<ModuleDocs | undefined> {
    const item = items.find((each) => versionOf(each) === version)
    const publishedAt = item === undefined || isCached(item) ? undefined : item.publishedAt
    return await this.#parts.moduleDocs({ address: SYNTAX.module.parse(address), version }, publishedAt)
  }

  async #groups(): Promise<Groups | undefined> {
    if (this.#recent !== undefined) return this.#recent
    const { contents, listPublished, useOf } = this.#parts
    const signal = AbortSignal.timeout(COUNT_WAIT_MS)
    const listing = listPublished({ waitMs: COUNT_WAIT_MS })
    const all = await contents(signal).catch((error: unknown) => (signal.aborted ? undefined : Promise.reject(error)))
    if (all === undefined) return undefined
    const copies = all.copies.map(({ name, bytes, changedAt }) => ({ name, size: bytes, cachedAt: changedAt }))
    const published = await listing
    const items = withPublished(all.items, published.items)
    const ofKind = (wanted: ItemKind) =>
      groupByAddress(
        items.filter(({ kind }) => kind === wanted),
        useOf,
      )
    const groups = {
      provider: ofKind('provider'),
      module: ofKind('module'),
      repository: groupByAddress(copies, useOf),
      isIncomplete: published.warnings.length > 0,
    }
    // Otherwise each lookup of one page would wait for an origin that hangs.
    if (items.length >= LARGE_CACHE || groups.isIncomplete) {
      this.#recent = groups
      setTimeout(() => {
        this.#recent = undefined
      }, REUSE_MS).unref()
    }
    return groups
  }

  /** Leaves out the versions that policies hide. Without `isCurrent`, an earlier verdict may be used. */
  async #narrow(
    { filter }: Viewer,
    group: CachedAddress,
    { isCurrent = false } = {},
  ): Promise<CachedAddress | undefined> {
    if (!filter?.isEnforced) return group
    if (isRepositoryName(group.address))
      return filter.judgeRepository(parseRepositoryName(group.address)).some(isEnforced) ? undefined : group
    const item = parseFullAddress(group.address)
    if (filter.judgeAddress(item).some(isEnforced)) return undefined
    const known = isCurrent ? undefined : this.#verdicts.find(filter, group)
    const hidden = known ?? (await this.#verdicts.judge(filter, group))
    if (hidden.size === 0) return group
    const items = group.items.filter((each) => !hidden.has(versionOf(each)))
    return items.length === 0 ? undefined : this.sumUp(group.address, items)
  }

  async #suggest(viewer: Viewer, groups: readonly CachedAddress[], text: string): Promise<CachedAddress | undefined> {
    if (text.length <= 2 * MAX_TYPOS) return undefined
    for (const group of groups) {
      const isNear = [group.path, ...group.path.split('/')].some((name) => distance(name, text) <= MAX_TYPOS)
      const visible = isNear ? await this.#narrow(viewer, group) : undefined
      if (visible !== undefined) return visible
    }
    return undefined
  }
}

function isServed(viewer: Viewer, { address, origin, path }: CachedAddress): boolean {
  return isRepositoryName(address)
    ? viewer.allowsRepository({ host: origin, path })
    : viewer.allowsOrigin(origin as Hostname)
}

function isEnforced({ enforced }: Objection): boolean {
  return enforced
}
