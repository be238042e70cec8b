import type { IncomingMessage } from 'node:http'
import { finished, PassThrough } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { type BudgetShare, createOverloadedError, ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'

const MIB = 1024 * 1024
/** After decompression. Repositories with tens of thousands of refs make requests of megabytes. */
const MAX_BYTES = 16 * MIB
/** Requests up to this size never wait: they take no more memory than their connections. */
const SMALL_BYTES = 64 * 1024
/** A client that stops in the middle of a large request would keep the others waiting. */
const READ_TIMEOUT_MS = 60_000

/** A request body in memory. Disposing it releases its share of the memory limit. */
export interface GitRequestBody extends Disposable {
  readonly bytes: Buffer
}

/** Reads the bodies of git requests, within a shared memory limit. */
export class GitRequestBodyReader {
  readonly #budget = new ResourceBudget({
    name: 'large git requests',
    total: 2 * MAX_BYTES,
    maxWaitMs: 20_000,
    maxWaiting: 100,
  })

  /**
   * Large requests arrive compressed and without a length, so they wait, unread, until there is room for the maximum
   * size. After an error, the rest of the body is discarded and the connection stays usable.
   * @throws MirrorError `REQUEST_INVALID`, `OVERLOADED`
   */
  async read(incoming: IncomingMessage): Promise<GitRequestBody> {
    if (Number(incoming.headers['content-length']) > MAX_BYTES) throw tooLarge()
    const decoded = incoming.headers['content-encoding'] === 'gzip' ? createGunzip() : new PassThrough()
    const ended = new AbortController()
    const end = (error: Error): void => {
      ended.abort(error)
      decoded.destroy(error)
    }
    finished(incoming, (error) => error && end(error))
    const limit = setTimeout(() => {
      const isMirrorBehind = incoming.complete || decoded.writableNeedDrain
      end(isMirrorBehind ? createOverloadedError('large git requests') : new Error('the request arrives too slowly'))
    }, READ_TIMEOUT_MS)
    const chunks: Buffer[] = []
    let length = 0
    let share: BudgetShare | undefined
    try {
      for await (const chunk of incoming.pipe(decoded)) {
        length += chunk.length
        if (length > MAX_BYTES) throw tooLarge()
        if (length > SMALL_BYTES) share ??= await this.#budget.acquire(MAX_BYTES, ended.signal)
        chunks.push(chunk)
      }
      share?.resize(length)
      return { bytes: Buffer.concat(chunks.splice(0)), [Symbol.dispose]: () => share?.[Symbol.dispose]() }
    } catch (error) {
      share?.[Symbol.dispose]()
      chunks.length = 0
      incoming.unpipe(decoded).resume()
      if (isMirrorError(error)) throw error
      throw new MirrorError('REQUEST_INVALID', 'the git request is incomplete or damaged', { problems: [] }, error)
    } finally {
      clearTimeout(limit)
    }
  }
}

function tooLarge(): MirrorError<'REQUEST_INVALID'> {
  const message = `the git request is too large: the limit is ${MAX_BYTES / MIB} MiB after decompression`
  return new MirrorError('REQUEST_INVALID', message, { problems: [] })
}
