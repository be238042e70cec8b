import type { AllowedResponseRules } from './allowed-responses.ts'
import type { ExpectedCacheModel } from './cache-model.ts'
import type { ChaosResponse } from './client.ts'
import type { MirrorFaultConditions } from './mirror-history.ts'
import type { ChaosRequest } from './request.ts'
import { parseJsonResponse, Violation } from './response-format.ts'
import type { TimeSpan } from './timeline.ts'

/** Checks that each error response has a cause, and that "not found" comes only from the origin. */
export class ErrorResponseChecker {
  readonly #allowed: AllowedResponseRules
  readonly #cacheModel: ExpectedCacheModel

  constructor(reasons: AllowedResponseRules, cacheModel: ExpectedCacheModel) {
    this.#allowed = reasons
    this.#cacheModel = cacheModel
  }

  /**
   * Checks an error status, and its body unless the request was HEAD.
   * @throws Violation
   */
  check(request: ChaosRequest, response: ChaosResponse, conditions: MirrorFaultConditions & { head: boolean }): void {
    if (!conditions.head) this.#checkBody(response)
    this.#checkStatus(request, response, conditions)
  }

  /** @throws Violation if the origin cannot have reported the item as missing */
  assertMayBeAbsent(request: ChaosRequest, { span }: ChaosResponse, conditions: MirrorFaultConditions): void {
    if (request.foreign || (request.route !== 'index' && request.version === undefined)) return
    this.#assertNotCached(request, span)
    if (conditions.sealed || conditions.disturbed || this.#allowed.mayBeAbsent(request, span)) return
    throw new Violation('told as absent, and the origin never said so')
  }

  #checkBody(response: ChaosResponse): void {
    const { status, headers } = response
    const { error, code, request_id: requestId, upstream_url: upstreamUrl = '' } = parseJsonResponse(response)
    if (
      typeof error !== 'string' ||
      error === '' ||
      typeof code !== 'string' ||
      requestId !== headers['x-request-id']
    ) {
      throw new Violation(`the body of a ${status} does not say what is wrong`)
    }
    if (code === 'UNEXPECTED') throw new Violation('an unexpected error')
    if (/[?#@]/.test(String(upstreamUrl))) throw new Violation(`upstream_url is ${upstreamUrl}`)
  }

  #checkStatus(request: ChaosRequest, response: ChaosResponse, conditions: MirrorFaultConditions): void {
    const { status, headers, span } = response
    if (status === 503 && !/^[123]$/.test(headers['retry-after'] ?? '')) {
      throw new Violation(`Retry-After is ${headers['retry-after']}`)
    }
    if (status === 404 && request.route !== 'document') {
      if (request.route === 'index') this.#cacheModel.loseList(request.provider)
      this.assertMayBeAbsent(request, response, conditions)
      return
    }
    if (conditions.unreadable && status === 500) return
    if (conditions.disturbed && status === 503) return
    if (request.foreign) throw new Violation(`a host that is not served got ${status}`)
    if (conditions.sealed && !conditions.disturbed) throw new Violation(`a sealed mirror answered ${status}`)
    this.#assertNotCached(request, span)
    if (request.route === 'index' && !this.#allowed.mayLackList(request, span)) {
      throw new Violation('a list is cached, and could be served stale')
    }
    if (!this.#allowed.getAllowedErrorStatuses(request, span, conditions).has(status))
      throw new Violation(`${status} without a reason`)
  }

  /** Once a client has received an item, requests for it must not fail. */
  #assertNotCached({ route, provider, version, platform }: ChaosRequest, { from }: TimeSpan): void {
    const cached = [...provider.versions.values()].filter((each) => this.#cacheModel.recorded(each, from).size > 0)
    if (route === 'index' && cached.length > 0) throw new Violation(`${cached[0]?.version} is cached`)
    if (version === undefined) return
    const documented = cached.includes(version) && !this.#cacheModel.mayLackRelease(version)
    if (route === 'document' && documented) throw new Violation('the release is cached')
    if (platform !== undefined && this.#cacheModel.cached(version, platform, from)) {
      throw new Violation('the archive is cached')
    }
  }
}
