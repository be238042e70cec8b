import { type IncomingMessage, STATUS_CODES } from 'node:http'
import { LRUCache } from 'lru-cache'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../terraform/protocol/diagnostic-request.ts'
import { HOPS_HEADER, parseHopsHeader } from '../../../terraform/protocol/hops.ts'
import type { ValueWithCacheOutcome } from '../../mirror/request-context.ts'
import type { CallerAccessView } from '../../mirror/view.ts'
import { describeLinkHeaders } from '../requests/base-url.ts'
import type { FastPathHitRecorder, RequestLogAndMetricsRecorder } from '../requests/request-recorder.ts'
import { chooseH1Placement, isGoUserAgent, userAgentAcceptsOnlyH1Hashes } from '../requests/user-agent.ts'
import {
  buildResponseForm,
  chooseResponseForm,
  type EtagAndGzipHeaders,
  type RenderedResponse,
  type ResponseForm,
  type ResponseFormName,
} from './rendered-response.ts'

/** A response in one form, with everything that stays the same each time it is sent. */
export interface CachedResponseVariant {
  readonly status: ResponseForm['status']
  /** Alternating names and values. It ends with the name `X-Request-Id`, whose value the sender appends. */
  readonly headers: readonly string[]
  /** The same headers as text, from the status line up to the position of the request id. */
  readonly head: string
  /** One character per byte, so that head and body are sent in one write. */
  readonly body: string
  /** Records the request in the log, the metrics and the history, and the use of its item. */
  readonly recordHit: FastPathHitRecorder
}

/** A rendered response, with the fields under which requests for it are logged and counted. */
export interface HotResponseCacheEntry extends Pick<ValueWithCacheOutcome<unknown>, 'outcome' | 'hidden' | 'onRepeat'> {
  readonly rendered: RenderedResponse
  /** See `ValueWithCacheOutcome.isCurrent`. */
  readonly isCurrent: () => boolean
  readonly route: string
  readonly fields: Readonly<Record<string, string>>
}

interface StoredResponse {
  readonly entry: HotResponseCacheEntry
  /** Each is built when it is first repeated. */
  readonly variants: Partial<Record<ResponseFormName, CachedResponseVariant>>
}

const MAX_BYTES = 16 * 1024 * 1024
/** The size of an entry without its body. */
const ENTRY_BYTES = 4_096
/** Node lowercases header names. */
const HOPS = HOPS_HEADER.toLowerCase()
const PROBE = DIAGNOSTIC_REQUEST_HEADER.toLowerCase()

/**
 * Recently rendered metadata responses. A hit means that the app has accepted the same request from the same caller
 * before. Limited in bytes. Entries that are no longer current are misses.
 */
export class HotResponseCache {
  readonly #responses = new LRUCache<string, StoredResponse>({ maxSize: MAX_BYTES })
  readonly #recorder: RequestLogAndMetricsRecorder
  readonly #instanceId: string

  /** `instanceId`: this mirror's name in the hop header. */
  constructor(recorder: RequestLogAndMetricsRecorder, instanceId: string) {
    this.#recorder = recorder
    this.#instanceId = instanceId
  }

  /** All that a response, and the use that it records, depend on. Undefined if only the app may serve the request. */
  getKey(view: CallerAccessView, { method, url = '', headers }: IncomingMessage): string | undefined {
    // Query strings are ignored, so one response could otherwise fill the cache with keys.
    if (method !== 'GET' || url.includes('?')) return undefined
    const userAgent = headers['user-agent']
    const hops = parseHopsHeader(headers[HOPS]?.toString())
    // Only the app reports loops between mirrors, and makes sure that there are hashes for old clients.
    if (hops.includes(this.#instanceId) || userAgentAcceptsOnlyH1Hashes(userAgent)) return undefined
    const sender = `${hops.length > 0} ${headers[PROBE] !== undefined}`
    const program = `${chooseH1Placement(userAgent)} ${isGoUserAgent(userAgent)}`
    return `${view.id} ${sender} ${program} ${describeLinkHeaders(headers)} ${headers.host} ${url}`
  }

  /** The cached response in a form that the client accepts, if it is still current. */
  find(key: string, accepted: EtagAndGzipHeaders): CachedResponseVariant | undefined {
    const stored = this.#responses.get(key)
    if (stored === undefined) return undefined
    const { entry, variants } = stored
    if (!entry.isCurrent()) return void this.#responses.delete(key)
    const form = chooseResponseForm(entry.rendered, accepted)
    variants[form] ??= this.#createVariant(entry, buildResponseForm(entry.rendered, form))
    return variants[form]
  }

  store(view: CallerAccessView, incoming: IncomingMessage, entry: HotResponseCacheEntry): void {
    const key = this.getKey(view, incoming)
    if (key === undefined) return
    const size = ENTRY_BYTES + key.length + 4 * (entry.rendered.bytes?.length ?? 0)
    this.#responses.set(key, { entry, variants: {} }, { size })
  }

  #createVariant(entry: HotResponseCacheEntry, { status, headers, body }: ResponseForm): CachedResponseVariant {
    const { route, fields, outcome, hidden, onRepeat } = entry
    const recordRequest = this.#recorder.repeated({ route, fields, status, outcome, hidden, bytes: body?.length ?? 0 })
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`)
    return {
      status,
      headers: [...Object.entries(headers).flat(), 'X-Request-Id'],
      head: `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join('')}X-Request-Id: `,
      body: body?.toString('latin1') ?? '',
      recordHit(requestId, client) {
        onRepeat?.()
        recordRequest(requestId, client)
      },
    }
  }
}
