import type { IncomingMessage } from 'node:http'
import { LRUCache } from 'lru-cache'
import type { CacheOutcome } from '../../mirror/call.ts'
import type { View } from '../../mirror/view.ts'
import { prefersOnlyZh } from '../requests/client-program.ts'
import type { RequestAccount, Tally } from '../requests/request-account.ts'
import type { Accepted, RenderedDocument } from './rendered-document.ts'

/** A document in one encoding, with everything that stays the same each time it is sent. */
export interface Representation {
  readonly status: 200 | 304
  /** Alternating names and values; the last name is that of the header with the request id. */
  readonly headers: readonly string[]
  /** The same as text, from the status line up to the place of the request id. */
  readonly head: string
  /** One character per byte, so that head and body are sent in one write. */
  readonly body: string
  readonly tally: Tally
}

/** A rendered document, with what a request for it is logged and counted as. */
export interface HotDocument {
  readonly document: RenderedDocument
  /** See `CacheResult.isCurrent`. */
  readonly isCurrent: () => boolean
  readonly outcome: CacheOutcome
  readonly route: string
  readonly fields: Readonly<Record<string, string>>
}

const MAX_BYTES = 16 * 1024 * 1024
/** The size of an entry without its body. */
const ENTRY_BYTES = 4_096

/**
 * Documents that were just rendered, by view, type of client, `Host` and exact path: the app has accepted the same request
 * before. Limited in bytes. A document that is no longer current is not found.
 */
export class HotDocuments {
  readonly #entries = new LRUCache<string, Entry>({ maxSize: MAX_BYTES })
  readonly #account: RequestAccount

  constructor(account: RequestAccount) {
    this.#account = account
  }

  /** The document under a key in an encoding that the client accepts, if it is here and current. */
  find(key: string, accepted: Accepted): Representation | undefined {
    const entry = this.#entries.get(key)
    if (entry === undefined) return undefined
    if (entry.isCurrent()) return entry.formFor(accepted)
    this.#entries.delete(key)
    return undefined
  }

  /** Keeps a document that is being sent. */
  keep(view: View, incoming: IncomingMessage, hot: HotDocument): void {
    // Queries are ignored, so there could be any number of them for one document.
    if (incoming.url?.includes('?')) return
    const entry = new Entry(hot, this.#account)
    this.#entries.set(keyOf(view, incoming), entry, { size: ENTRY_BYTES + 4 * hot.document.bytes.length })
  }
}

export function keyOf({ id }: View, { headers, url }: IncomingMessage): string {
  return `${id} ${prefersOnlyZh(headers['user-agent'])} ${headers.host} ${url}`
}

class Entry {
  readonly isCurrent: () => boolean
  readonly #hot: HotDocument
  readonly #account: RequestAccount
  readonly #plain: Representation
  readonly #unmodified: Representation
  #compressed: Representation | undefined

  constructor(hot: HotDocument, account: RequestAccount) {
    this.isCurrent = hot.isCurrent
    this.#hot = hot
    this.#account = account
    this.#plain = this.#represent(200, hot.document.headers, hot.document.bytes)
    this.#unmodified = this.#represent(304, hot.document.headers, Buffer.alloc(0))
  }

  formFor({ ifNoneMatch, gzip }: Accepted): Representation {
    const { document } = this.#hot
    if (document.matches(ifNoneMatch)) return this.#unmodified
    const compressed = gzip ? document.compressed : undefined
    if (compressed === undefined) return this.#plain
    this.#compressed ??= this.#represent(200, { ...document.headers, 'Content-Encoding': 'gzip' }, compressed)
    return this.#compressed
  }

  #represent(status: 200 | 304, fixed: Readonly<Record<string, string>>, bytes: Buffer): Representation {
    const { route, fields, outcome } = this.#hot
    const all = { ...fixed, ...(status === 200 ? { 'Content-Length': String(bytes.length) } : {}) }
    const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
    return {
      status,
      headers: [...Object.entries(all).flat(), 'X-Request-Id'],
      head: `HTTP/1.1 ${status === 200 ? '200 OK' : '304 Not Modified'}\r\n${lines.join('')}X-Request-Id: `,
      body: bytes.toString('latin1'),
      tally: this.#account.repeated({ route, fields, status, outcome, bytes: bytes.length }),
    }
  }
}
