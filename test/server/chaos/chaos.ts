import type { ExpectedCacheModel } from './cache-model.ts'
import type { ChaosMirrorProcess } from './chaos-mirror.ts'
import type { ChaosRequestOptions, ChaosResponse } from './client.ts'
import type { OriginVersionModel } from './origin-model.ts'
import type { SeededRandom } from './random.ts'
import { type ChaosRequest, toRequestPath } from './request.ts'
import type { ChaosResponseChecker } from './response-checker.ts'
import { Violation } from './response-format.ts'
import type { ChaosOriginModel } from './world.ts'

/** Requests that may run during the following steps. */
const MAX_PENDING = 12

/** Everything that a step works on. */
export interface ChaosRunParts {
  readonly random: SeededRandom
  readonly world: ChaosOriginModel
  readonly mirror: ChaosMirrorProcess
  readonly cacheModel: ExpectedCacheModel
  readonly checker: ChaosResponseChecker
}

export interface CheckedRequestOptions extends ChaosRequestOptions {
  /** Does not wait for the response, so the following steps overlap with the request. */
  readonly background?: boolean
  /** Overrides the request's usual path. */
  readonly path?: string
}

/** The state of a chaos test: its parts, the pending requests, and the first violation. */
export class ChaosRun {
  readonly random: SeededRandom
  readonly world: ChaosOriginModel
  readonly mirror: ChaosMirrorProcess
  readonly cacheModel: ExpectedCacheModel
  readonly checker: ChaosResponseChecker
  /** What was done, a line each. */
  readonly trail: string[] = []
  /** Response counts by route and status. */
  readonly responseCounts: Record<string, number> = {}
  /** Blobs that were damaged on purpose. They may stay on disk until the mirror detects the damage. */
  readonly damagedDigests = new Set<string>()
  violation: string | undefined
  /** Search terms for the mirror's log lines about the violation. */
  subject: readonly string[] | undefined
  step = 0
  readonly #pending = new Set<Promise<unknown>>()

  constructor(parts: ChaosRunParts) {
    this.random = parts.random
    this.world = parts.world
    this.mirror = parts.mirror
    this.cacheModel = parts.cacheModel
    this.checker = parts.checker
  }

  get pending(): number {
    return this.#pending.size
  }

  /** Adds to the trail. */
  log(text: string): void {
    this.trail.push(`#${this.step} ${text}`)
    if (this.trail.length > 400) this.trail.splice(0, 200)
  }

  /** Sends a request and checks the response. A background request resolves without waiting for it. */
  async requestAndCheck(
    request: ChaosRequest,
    options: CheckedRequestOptions = {},
  ): Promise<ChaosResponse | undefined> {
    const { background = false, path = toRequestPath(request), ...clientOptions } = options
    const label = `${clientOptions.method ?? 'GET'} ${path}${describe(clientOptions)}`
    this.log(`${label}${background ? ' (background)' : ''}`)
    if (request.route === 'archive' && request.version !== undefined) this.cacheModel.recordRequested(request.version)
    const startStep = this.step
    const work = this.mirror.request(path, clientOptions).then((response) => {
      this.#count(request, response)
      try {
        this.checker.check(request, response, clientOptions.method === 'HEAD')
      } catch (error) {
        if (!(error instanceof Violation)) throw error
        const history = request.version === undefined ? '' : `\n  published: ${formatPublishHistory(request.version)}`
        const at = `${(response.span.from / 1_000).toFixed(2)}-${(response.span.to / 1_000).toFixed(2)}`
        this.fail(
          `step ${startStep}: ${label} at ${at}\n  ${error.message}\n  got ${summarize(response)}${history}`,
          request,
        )
      }
      return response
    })
    if (!background) return work
    this.#runInBackground(work)
    while (this.#pending.size > MAX_PENDING) await Promise.race(this.#pending)
    return undefined
  }

  /** Runs work during the following steps; `drain` waits for it. */
  #runInBackground(work: Promise<unknown>): void {
    const tracked: Promise<unknown> = work
      .catch((error: unknown) => this.fail(`the test itself failed: ${String(error)}`))
      .finally(() => this.#pending.delete(tracked))
    this.#pending.add(tracked)
  }

  /** Requests a path whose status does not depend on the state of the test. */
  async expectStatus(
    path: string,
    expected: readonly number[],
    clientOptions: ChaosRequestOptions = {},
  ): Promise<ChaosResponse> {
    this.log(`${clientOptions.method ?? 'GET'} ${path} (expecting ${expected.join(' or ')})`)
    const response = await this.mirror.request(path, clientOptions)
    const count = `fixed ${response.status}`
    this.responseCounts[count] = (this.responseCounts[count] ?? 0) + 1
    if (!expected.includes(response.status)) this.fail(`${path}: expected ${expected}, got ${summarize(response)}`)
    return response
  }

  /** Waits until no request is pending. */
  async drain(): Promise<void> {
    while (this.#pending.size > 0) await Promise.all(this.#pending)
  }

  /** Records a violation. Only the first one is kept. */
  fail(text: string, about?: ChaosRequest): void {
    if (this.violation !== undefined) return
    this.violation = text
    this.subject = about && [about.provider.name, about.version?.version ?? '']
  }

  #count({ route }: ChaosRequest, { status, left, headers }: ChaosResponse): void {
    const outcome = headers['terramirror-cache'] ?? ''
    const key = left ? `${route} left` : `${route} ${status} ${outcome}`.trimEnd()
    this.responseCounts[key] = (this.responseCounts[key] ?? 0) + 1
  }
}

/** Describes everything that the origin has published for a version, for failure reports. */
export function formatPublishHistory({ editions, listed }: OriginVersionModel): string {
  const at = (time: number): string => (Number.isFinite(time) ? (time / 1_000).toFixed(2) : 'now')
  const lines = editions.map(
    ({ content, platforms, verdict, signed, refusedPlatforms, period }) =>
      `${at(period.from)}-${at(period.to)} ${content.name} ${verdict}${signed ? ', signed' : ''}: ${platforms}` +
      (refusedPlatforms.length > 0 ? ` but ${refusedPlatforms}` : ''),
  )
  return [...lines, `listed ${listed.map(({ from, to }) => `${at(from)}-${at(to)}`)}`].join('\n    ')
}

function describe({ headers, leaveAfterBytes, leaveAfterMs, pauseMs }: ChaosRequestOptions): string {
  const facts = { ...headers, leaveAfterBytes, leaveAfterMs, pauseMs }
  const defined = Object.entries(facts).filter(([, value]) => value !== undefined)
  return defined.map(([name, value]) => ` ${name}=${value}`).join('')
}

function summarize({ status, headers, body, trouble, span }: ChaosResponse): string {
  const outcome = headers['terramirror-cache'] ?? '-'
  const text = headers['content-type'] === 'application/json' ? body.toString().slice(0, 1_200) : `${body.length} bytes`
  const tookMs = Math.round(span.to - span.from)
  return `status ${status}, outcome ${outcome}, ${tookMs} ms${trouble ? `, ${trouble}` : ''}: ${text}`
}
