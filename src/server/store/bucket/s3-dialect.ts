import { createHash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type AwsSdkError, isS3ChecksumRequiredError } from './s3-error.ts'

/** Cloudflare R2 accepts one write a second for each object, and returns 429 for more. */
const RATE_LIMIT_PAUSE_MS = 1_000
const MAX_TRIES = 6

/** Adapts writes to what this S3 server requires, which it learns from the server's responses. */
export class S3Dialect {
  /** Hashing reads each upload twice, so only servers that request it get a checksum. */
  #needsChecksum = false
  #etagForm: 'as given' | 'unquoted' | undefined

  /**
   * Sends an upload, and retries if the server requests a checksum or a pause. Each call of `read` returns the content
   * from its start.
   */
  async upload<T>(
    read: () => Iterable<string> | AsyncIterable<Uint8Array>,
    send: (checksum: { ContentMD5?: string }) => Promise<T>,
    signal: AbortSignal,
  ): Promise<T> {
    for (let tries = 1; ; tries++) {
      const checksum = this.#needsChecksum ? { ContentMD5: await md5(read()) } : {}
      try {
        return await send(checksum)
      } catch (error) {
        const failure = error as AwsSdkError
        if (checksum.ContentMD5 === undefined && isS3ChecksumRequiredError(failure)) this.#needsChecksum = true
        else if (failure.$metadata?.httpStatusCode !== 429 || tries >= MAX_TRIES) throw error
        else await sleep(RATE_LIMIT_PAUSE_MS * (1 + Math.random() / 4), undefined, { signal })
      }
    }
  }

  /**
   * Sends a write with `If-Match`, and returns undefined if the condition failed. Ceph RGW and DigitalOcean Spaces
   * match only an unquoted ETag, so both forms are tried until one has succeeded.
   */
  async ifMatch<T>(etag: string, send: (etag: string) => Promise<T | undefined>): Promise<T | undefined> {
    const forms = { 'as given': etag, unquoted: etag.replace(/^(?:W\/)?"(.*)"$/, '$1') }
    for (const form of this.#etagForm ? [this.#etagForm] : (['as given', 'unquoted'] as const)) {
      const result = await send(forms[form])
      if (result === undefined) continue
      this.#etagForm = form
      return result
    }
    return undefined
  }
}

async function md5(chunks: Iterable<string> | AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('md5')
  for await (const chunk of chunks) hash.update(chunk)
  return hash.digest('base64')
}
