import type { IncomingMessage } from 'node:http'
import { LRUCache } from 'lru-cache'
import type { CacheOutcome } from '../../mirror/request-context.ts'
import type { CallerAccessView } from '../../mirror/view.ts'
import type { FastPathHitRecorder, RequestLogAndMetricsRecorder } from '../requests/request-recorder.ts'
import { chooseH1Placement } from '../requests/user-agent.ts'
import type { EtagAndGzipHeaders, RenderedJsonResponse } from './rendered-json-response.ts'

/** A response in one encoding, with everything that stays the same each time it is sent. */
export interface CachedResponseVariant {
  readonly status: 200 | 304
  /** Alternating names and values. It ends with the name `X-Request-Id`, whose value the sender appends. */
  readonly headers: readonly string[]
  /** The same headers as text, from the status line up to the position of the request id. */
  readonly head: string
  /** One character per byte, so that head and body are sent in one write. */
  readonly body: string
  readonly recordHit: FastPathHitRecorder
}

/** A rendered response, with the fields under which requests for it are logged and counted. */
export interface HotResponseCacheEntry {
  readonly rendered: RenderedJsonResponse
  /** See `ValueWithCacheOutcome.isCurrent`. */
  readonly isCurrent: () => boolean
  readonly outcome: CacheOutcome
  /** See `ValueWithCacheOutcome.hidden`. */
  readonly hidden?: string | undefined
  readonly route: string
  readonly fields: Readonly<Record<string, string>>
}

const MAX_BYTES = 16 * 1024 * 1024
/** The size of an entry without its body. */
const ENTRY_BYTES = 4_096

/**
 * Recently rendered metadata responses, keyed by view, client type, `Host` and exact path. A hit therefore means that
 * the app has accepted the same request before. Limited in bytes. Entries that are no longer current are misses.
 */
export class HotResponseCache {
  readonly #entries = new LRUCache<string, Entry>({ maxSize: MAX_BYTES })
  readonly #recorder: RequestLogAndMetricsRecorder

  constructor(recorder: RequestLogAndMetricsRecorder) {
    this.#recorder = recorder
  }

  /** The cached response in an encoding that the client accepts, if it is still current. */
  find(key: string, accepted: EtagAndGzipHeaders): CachedResponseVariant | undefined {
    const entry = this.#entries.get(key)
    if (entry === undefined) return undefined
    if (entry.isCurrent()) return entry.selectVariant(accepted)
    this.#entries.delete(key)
    return undefined
  }

  store(view: CallerAccessView, incoming: IncomingMessage, response: HotResponseCacheEntry): void {
    // Query strings are ignored, so one response could otherwise fill the cache with keys.
    if (incoming.url?.includes('?')) return
    const entry = new Entry(response, this.#recorder)
    this.#entries.set(getResponseCacheKey(view, incoming), entry, {
      size: ENTRY_BYTES + 4 * response.rendered.bytes.length,
    })
  }
}

export function getResponseCacheKey({ id }: CallerAccessView, { headers, url }: IncomingMessage): string {
  return `${id} ${chooseH1Placement(headers['user-agent'])} ${headers.host} ${url}`
}

class Entry {
  readonly isCurrent: () => boolean
  readonly #response: HotResponseCacheEntry
  readonly #recorder: RequestLogAndMetricsRecorder
  readonly #plain: CachedResponseVariant
  readonly #unmodified: CachedResponseVariant
  #compressed: CachedResponseVariant | undefined

  constructor(response: HotResponseCacheEntry, recorder: RequestLogAndMetricsRecorder) {
    this.isCurrent = response.isCurrent
    this.#response = response
    this.#recorder = recorder
    this.#plain = this.#createVariant(200, response.rendered.headers, response.rendered.bytes)
    this.#unmodified = this.#createVariant(304, response.rendered.headers, Buffer.alloc(0))
  }

  selectVariant({ ifNoneMatch, gzip }: EtagAndGzipHeaders): CachedResponseVariant {
    const { rendered } = this.#response
    if (rendered.matches(ifNoneMatch)) return this.#unmodified
    const compressed = gzip ? rendered.compressed : undefined
    if (compressed === undefined) return this.#plain
    this.#compressed ??= this.#createVariant(200, { ...rendered.headers, 'Content-Encoding': 'gzip' }, compressed)
    return this.#compressed
  }

  #createVariant(status: 200 | 304, fixed: Readonly<Record<string, string>>, bytes: Buffer): CachedResponseVariant {
    const { route, fields, outcome, hidden } = this.#response
    const all = { ...fixed, ...(status === 200 ? { 'Content-Length': String(bytes.length) } : {}) }
    const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
    return {
      status,
      headers: [...Object.entries(all).flat(), 'X-Request-Id'],
      head: `HTTP/1.1 ${status === 200 ? '200 OK' : '304 Not Modified'}\r\n${lines.join('')}X-Request-Id: `,
      body: bytes.toString('latin1'),
      recordHit: this.#recorder.repeated({ route, fields, status, outcome, hidden, bytes: bytes.length }),
    }
  }
}
