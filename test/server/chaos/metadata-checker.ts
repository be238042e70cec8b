import type { AllowedResponseRules } from './allowed-responses.ts'
import type { ExpectedCacheModel } from './cache-model.ts'
import type { ChaosResponse } from './client.ts'
import type { ServedDigestChecker } from './digest-checker.ts'
import type { ErrorResponseChecker } from './error-checker.ts'
import type { MirrorFaultConditions } from './mirror-history.ts'
import type { ChaosRequest } from './request.ts'
import {
  assertArchiveLink,
  assertHostIsServed,
  isEmptyObject,
  isPlainObject,
  parseArchiveEntry,
  parseJsonResponse,
  Violation,
} from './response-format.ts'

/** Compares index.json and VERSION.json with what the origin has published. */
export class MetadataResponseChecker {
  readonly #allowed: AllowedResponseRules
  readonly #cacheModel: ExpectedCacheModel
  readonly #contents: ServedDigestChecker
  readonly #failures: ErrorResponseChecker

  constructor(parts: {
    reasons: AllowedResponseRules
    cacheModel: ExpectedCacheModel
    contents: ServedDigestChecker
    failures: ErrorResponseChecker
  }) {
    this.#allowed = parts.reasons
    this.#cacheModel = parts.cacheModel
    this.#contents = parts.contents
    this.#failures = parts.failures
  }

  /**
   * Checks an index.json, and records which list the mirror has.
   * @throws Violation
   */
  checkIndex(request: ChaosRequest, response: ChaosResponse, conditions: MirrorFaultConditions): void {
    const { provider } = request
    const { versions } = parseJsonResponse(response)
    if (!isPlainObject(versions) || Object.values(versions).some((value) => !isEmptyObject(value))) {
      throw new Violation('index.json is not { "versions": { VERSION: {} } }')
    }
    assertHostIsServed(request)
    this.#assertOutcome(request, response, conditions)
    const seen = this.#allowed.getListFetchSpans(request, response)
    for (const version of Object.keys(versions)) {
      const published = provider.versions.get(version)
      if (published === undefined) throw new Violation(`the origin never listed ${version}`)
      const listed = published.listed.some(({ from, to }) => seen.some((span) => from <= span.to && span.from <= to))
      if (!listed && !this.#cacheModel.wasRequested(published))
        throw new Violation(`${version} was not listed at that time`)
      if (conditions.sealed && !conditions.disturbed && !this.#cacheModel.wasRequested(published))
        throw new Violation(`${version} is not cached`)
    }
    const garbled = [response.span, ...seen].some((span) => this.#allowed.mayBeGarbled(request, span))
    if (
      !conditions.disturbed &&
      !conditions.unwritable &&
      !garbled &&
      response.headers['terramirror-cache'] === 'miss'
    ) {
      this.#cacheModel.recordListServed(provider, response.span.from)
    }
    for (const published of provider.versions.values()) {
      if (published.version in versions) continue
      if (this.#cacheModel.recorded(published, response.span.from).size > 0)
        throw new Violation(`${published.version} is cached, but missing`)
      if (conditions.sealed || conditions.disturbed || garbled) continue
      if (!published.mayBeUnlisted(seen))
        throw new Violation(`${published.version} was listed all that time, and is left out`)
    }
  }

  /**
   * Checks a VERSION.json, and records what the mirror knows of the release.
   * @throws Violation
   */
  checkVersion(request: ChaosRequest, response: ChaosResponse, conditions: MirrorFaultConditions): void {
    const { version } = request
    const { archives } = parseJsonResponse(response)
    if (!isPlainObject(archives)) throw new Violation('VERSION.json is not { "archives": { … } }')
    if (Object.keys(archives).length === 0) {
      this.#failures.assertMayBeAbsent(request, response, conditions)
      return
    }
    assertHostIsServed(request)
    this.#assertOutcome(request, response, conditions)
    const hashes = new Map(
      Object.entries(archives).map(([platform, entry]) => [platform, parseArchiveEntry(platform, entry)]),
    )
    if (version === undefined) throw new Violation('archives of something that is no version')
    for (const [platform, { url }] of hashes) assertArchiveLink(url, version, platform)
    const content = this.#contents.find(version, hashes, { span: response.span, asArchive: false })
    for (const [platform, { h1 }] of hashes) {
      const published = content.archives.get(platform)?.h1
      if (h1.length > 1 || (h1[0] !== undefined && h1[0] !== published)) {
        throw new Violation(`${platform} has ${h1.join(', ')}, and the archive has ${published}`)
      }
    }
    for (const [platform, { digest }] of this.#cacheModel.recorded(version, response.span.from)) {
      if (this.#cacheModel.mayLackRelease(version)) continue
      if (hashes.get(platform)?.digest !== digest)
        throw new Violation(`${platform} is cached, but listed with other hashes`)
    }
    const complete = !conditions.sealed && !conditions.disturbed && response.headers['terramirror-cache'] !== 'stale'
    for (const platform of complete ? this.#allowed.getRequiredPlatforms(request, response.span) : []) {
      if (!hashes.has(platform)) throw new Violation(`${platform} is published, and left out`)
    }
    const signed = version.editions.some((edition) => edition.content === content && edition.signed)
    const unsigned = version.editions.some((edition) => edition.content === content && !edition.signed)
    const fresh = response.headers['terramirror-cache'] === 'miss' && !conditions.unwritable && !conditions.disturbed
    if (signed && !unsigned && fresh) this.#cacheModel.recordSigned(version.provider, conditions.life)
    if (fresh) this.#cacheModel.recordReleaseServed(version, conditions.life)
  }

  /** A stale response must have a cause. */
  #assertOutcome(request: ChaosRequest, { headers, span }: ChaosResponse, conditions: MirrorFaultConditions): void {
    const outcome = String(headers['terramirror-cache'])
    if (!['hit', 'miss', 'coalesced', 'stale', 'negative'].includes(outcome)) throw new Violation(`outcome ${outcome}`)
    if (outcome !== 'stale' || conditions.disturbed || this.#allowed.mayBeStale(request, span)) return
    throw new Violation('stale without a reason')
  }
}
