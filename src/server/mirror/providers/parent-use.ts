import { LRUCache } from 'lru-cache'
import { SingleFlight } from '../../../base/concurrency/single-flight.ts'
import { hasErrorCode } from '../../../base/errors.ts'
import { parseJsonObject } from '../../../base/json.ts'
import type { Log } from '../../../base/log.ts'
import { isFresh } from '../../../base/runtime/age.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import {
  findMirroredProgramByHost,
  PROGRAM_RELEASES_PATH,
  programArchiveName,
  programReleaseDirectory,
} from '../../../terraform/protocol/programs.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { stripPlatformFromName } from '../../cache/inventory/import-times.ts'
import { formatPackageId, type PackageId } from '../../cache/item-name.ts'
import type { ParentMirror } from '../../upstream/parent-upstream.ts'
import type { FreshnessSettingsLookup } from '../freshness.ts'
import { createInternalRequestContext, type RequestContext } from '../request-context.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import type { ProviderStore } from './provider-store.ts'
import type { ProviderReleaseCache } from './release-cache.ts'

interface ParentUseParts {
  readonly providerStore: ProviderStore
  readonly releases: ProviderReleaseCache
  readonly sources: AllowedUpstreamSources
  readonly freshness: FreshnessSettingsLookup
  readonly now: () => number
  readonly log: Log
}

/**
 * Sends a sidecar's parent the `download` request for a cache hit, so that the parent counts the use. The response
 * also shows whether the parent has replaced the package.
 */
export class ParentUseReporter {
  readonly #parts: ParentUseParts
  readonly #reports = new SingleFlight<void>()
  readonly #sentAt = new LRUCache<string, number>({ max: 1_000 })
  /** The parent's digest for which each package's release was last checked. */
  readonly #checked = new LRUCache<string, string>({ max: 1_000 })

  constructor(parts: ParentUseParts) {
    this.#parts = parts
  }

  /** Works in the background, at most once in the lifetime of a version list. */
  report(id: PackageId, { hops, isProbe }: Pick<RequestContext, 'hops' | 'isProbe'>): void {
    const { sources, freshness, now, log } = this.#parts
    const { hostname } = id.address
    const parent = sources.parentOf?.(hostname)
    if (parent === undefined || isProbe) return
    const item = formatPackageId(id)
    if (isFresh(now() - (this.#sentAt.get(item) ?? 0), freshness(hostname).lists?.freshForMs ?? 0)) return
    this.#sentAt.set(item, now())
    const { done } = this.#reports.run(item, () => this.#send(id, parent, { ...createInternalRequestContext(), hops }))
    done.catch((error: unknown) => {
      // With progressive delivery, the parent ignores a range, but it has counted the use.
      if (!hasErrorCode(error, 'UPSTREAM_TOO_LARGE'))
        log.warn({ item, err: error }, 'could not tell the parent that a package is in use')
    })
  }

  /** Waits until the parent has responded to the reports of the named releases. */
  whenReported(releases: ReadonlySet<string>): Promise<void> {
    return this.#reports.idle((item) => releases.has(stripPlatformFromName(item)))
  }

  async #send(id: PackageId, parent: ParentMirror, context: RequestContext): Promise<void> {
    const { providerStore, releases } = this.#parts
    const { address, version, platform } = id
    const request = { signal: context.deadline.signal, hops: context.hops }
    const program = findMirroredProgramByHost(address.hostname)
    if (program !== undefined) {
      // A program has no `download` request, so one byte of its archive stands for the use.
      const file = programReleaseDirectory(program, version) + programArchiveName(program, version, platform)
      return void (await parent.get(PROGRAM_RELEASES_PATH + program.site + file, { ...request, range: 'bytes=0-0' }))
    }
    const path = `v1/providers/${formatProviderAddress(address)}/${version}/download/${platform.os}/${platform.arch}`
    const body = await parent.get(encodeURI(path), request)
    const offered = parseJsonObject(body)?.shasum
    const held = (await providerStore.find(id)).release?.platforms[formatPlatform(platform)]?.digest
    if (typeof offered !== 'string' || offered === (this.#checked.get(formatPackageId(id)) ?? held)) return
    // This verifies the parent's release, and reports the change.
    const { reason } = await releases.refresh(id, context)
    if (reason === undefined) this.#checked.set(formatPackageId(id), offered)
  }
}
