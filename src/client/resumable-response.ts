import { createHash } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { PassThrough, pipeline, type Readable } from 'node:stream'

/** What callers use of an HTTP response. */
export type MirrorResponseStream = Readable & Pick<IncomingMessage, 'statusCode' | 'statusMessage' | 'headers'>

/**
 * A response whose body continues with another response if it breaks off. That one must begin with the same bytes.
 * @param repeat sends the request again, or resolves to undefined if the failure is final
 */
export function createResumingDownloadStream(
  first: IncomingMessage,
  repeat: () => Promise<IncomingMessage | undefined>,
): MirrorResponseStream {
  let response = first
  const body = new PassThrough().once('close', () => response.destroy())
  const sent = { hash: createHash('sha256'), length: 0 }

  async function* skipSent(): AsyncGenerator<Buffer> {
    const [expected, skipped] = [sent.hash.copy().digest(), createHash('sha256')]
    let left = sent.length
    for await (const chunk of response as AsyncIterable<Buffer>) {
      const known = chunk.subarray(0, left)
      left -= known.length
      if (known.length > 0) skipped.update(known)
      if (left > 0) continue
      if (known.length > 0 && !skipped.digest().equals(expected)) throw new Error('the response has changed')
      yield chunk.subarray(known.length)
    }
    if (left > 0) throw new Error('the response has changed')
  }

  async function* read(): AsyncGenerator<Buffer> {
    for (;;) {
      try {
        for await (const chunk of skipSent()) {
          sent.hash.update(chunk)
          sent.length += chunk.length
          yield chunk
        }
        return
      } catch (error) {
        response = (body.destroyed ? undefined : await repeat()) ?? response
        if (response.destroyed || response.statusCode !== first.statusCode || body.destroyed) {
          response.destroy()
          throw error
        }
      }
    }
  }

  pipeline(read, body, () => undefined)
  const { statusCode, statusMessage, headers } = first
  return Object.assign(body, { statusCode, statusMessage, headers })
}
