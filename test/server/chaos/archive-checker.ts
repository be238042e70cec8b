import { createHash } from 'node:crypto'
import type { ExpectedCacheModel } from './cache-model.ts'
import type { ChaosResponse } from './client.ts'
import type { ServedDigestChecker } from './digest-checker.ts'
import type { OriginVersionModel, ReleaseArchiveSet } from './origin-model.ts'
import type { ChaosRequest } from './request.ts'
import { assertHostIsServed, parseContentRange, Violation } from './response-format.ts'

/** Compares served archives with the published ones, byte for byte. */
export class ArchiveResponseChecker {
  readonly #contents: ServedDigestChecker
  readonly #cacheModel: ExpectedCacheModel

  constructor(contents: ServedDigestChecker, cacheModel: ExpectedCacheModel) {
    this.#contents = contents
    this.#cacheModel = cacheModel
  }

  /**
   * Checks an archive, or a range of it, and records that it is cached from now on.
   * @throws Violation
   */
  checkComplete(request: ChaosRequest, response: ChaosResponse, life: number): void {
    const { status, headers, body } = response
    const { version, platform } = this.#servable(request)
    const content = this.#findContent(request, response)
    const archive = content.archives.get(platform)
    if (archive === undefined) throw new Violation(`there is no archive for ${platform}`)
    const [start, end] =
      status === 200 ? [0, archive.bytes.length] : parseContentRange(headers['content-range'], archive.bytes)
    if (headers['content-length'] !== String(end - start)) {
      throw new Violation(`Content-Length is ${headers['content-length']} for ${end - start} bytes`)
    }
    if (!archive.bytes.subarray(start, end).equals(body)) {
      const digest = createHash('sha256').update(body).digest('hex')
      throw new Violation(
        `WRONG BYTES: ${body.length} bytes with SHA-256 ${digest} as ${start}-${end} of ${archive.digest}`,
      )
    }
    this.#cacheModel.recordReceived(version, { platform, content, life })
  }

  /** @throws Violation */
  checkHead(request: ChaosRequest, response: ChaosResponse): void {
    const { headers, body } = response
    const { version, platform } = this.#servable(request)
    const archive = this.#findContent(request, response).archives.get(platform)
    const length = headers['content-length']
    if (body.length > 0) throw new Violation('an answer to HEAD has a body')
    if (length !== undefined && length !== String(archive?.bytes.length))
      throw new Violation(`Content-Length ${length}`)
    if (length === undefined && this.#cacheModel.cached(version, platform, response.span.from)) {
      throw new Violation('a cached archive without a length')
    }
    if ((length === undefined) !== (headers['accept-ranges'] === undefined)) {
      throw new Violation('Accept-Ranges goes with Content-Length, and with nothing else')
    }
  }

  /**
   * A client that disconnected must have received a prefix of the right bytes, or nothing.
   * @throws Violation
   */
  checkAborted(request: ChaosRequest, response: ChaosResponse): void {
    const { platform = '' } = request
    if (response.status !== 200 || response.body.length === 0) return
    const archive = this.#findContent(request, response).archives.get(platform)
    if (archive?.bytes.subarray(0, response.body.length).equals(response.body) !== true) {
      throw new Violation(`WRONG BYTES: ${response.body.length} bytes are not the beginning of ${archive?.digest}`)
    }
  }

  /**
   * A 304 or 416 must refer to an archive that the mirror may serve.
   * @throws Violation
   */
  checkWithoutBody(request: ChaosRequest, response: ChaosResponse, head: boolean): void {
    const { platform } = this.#servable(request)
    const { bytes } = this.#findContent(request, response, !head).archives.get(platform) ?? {}
    if (response.body.length > 0) throw new Violation(`an answer ${response.status} has a body`)
    const range = response.headers['content-range']
    if (response.status === 416 && range !== `bytes */${bytes?.length}`)
      throw new Violation(`Content-Range is ${range}`)
  }

  /**
   * Finds the content for an archive's ETag, and checks that the mirror may serve it. A HEAD response for an uncached
   * archive reflects only its checksums, not its bytes.
   */
  #findContent(
    request: ChaosRequest,
    response: ChaosResponse,
    asArchive = response.headers['content-length'] !== undefined,
  ): ReleaseArchiveSet {
    const { version, platform } = this.#servable(request)
    const { etag } = response.headers
    const digest = /^"([0-9a-f]{64})"$/.exec(etag ?? '')?.[1]
    if (digest === undefined) throw new Violation(`the ETag is ${etag}`)
    return this.#contents.find(version, new Map([[platform, { digest }]]), { span: response.span, asArchive })
  }

  #servable(request: ChaosRequest): { version: OriginVersionModel; platform: string } {
    assertHostIsServed(request)
    const { version, platform } = request
    if (version === undefined || platform === undefined) throw new Violation('an archive of something that is none')
    return { version, platform }
  }
}
