import { setTimeout as sleep } from 'node:timers/promises'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import {
  hasErrorCode,
  isMirrorError,
  isRejectedByParent,
  MirrorError,
  NOT_FOUND_AT_ORIGIN_CODES,
} from '../../../base/errors.ts'
import { CLIENT_PROFILE_PATH } from '../../../terraform/protocol/client-profile.ts'
import { METADATA_SERVING_DEADLINE_MS } from '../../../terraform/protocol/metadata-timeout.ts'
import { type MirrorErrorBody, parseMirrorErrorBody } from '../../../terraform/protocol/mirror-error.ts'
import { toUpstreamErrorFields } from '../http/upstream-errors.ts'
import type {
  OriginClient,
  UpstreamArchiveRequest,
  UpstreamMetadataRequest,
  UpstreamMetadataResponse,
} from '../http-client.ts'
import type { ParentMirror, ParentRequestOptions, ParentWaitTimes } from '../parent-upstream.ts'
import type { ArchiveDownloadStream } from '../provider-upstream.ts'
import type { RotatingTokenFile } from './token-file.ts'

const MAX_BYTES = 1_000_000
/** The part of a grace period after which the parent is probed. A fast parent has responded by then. */
const PROBE_AFTER = 0.2
/** Enough for a parent that has recovered, and short enough for a job with many providers. */
const MIN_GRACE_MS = 200
const HANGING_MS = 30_000
/** As long as a mirror may take to fetch a module or a repository. */
const DOWNLOAD_MINUTES = 15
const DOWNLOAD_PAUSE_MS = 1_000
/** The parent's error codes that apply equally to the sidecar's clients. */
const PARENT_404_CODES = [...NOT_FOUND_AT_ORIGIN_CODES, 'NOT_CACHED', 'ORIGIN_NOT_ALLOWED'] as const
/** Matches the version list of a provider, module or program. */
const VERSION_LIST = /\/(?:versions)?$/
const DOWNLOAD_METADATA = /\/download\/\w+\/\w+$/

/**
 * The client that all origins of a sidecar share. It sends the current token, and distinguishes the parent's own
 * responses from those of a reverse proxy whose parent is down. Metadata requests throw `PARENT_DENIED` for any 401,
 * and for the parent's own 403. Version list requests throw the parent's error for a 404. See `isRejectedByParent`.
 */
export class ParentMirrorClient implements OriginClient, ParentMirror {
  readonly host: string
  readonly #url: string
  readonly #client: OriginClient
  readonly #token: RotatingTokenFile | undefined
  readonly #tokenAdvice: string
  #hangsUntil = 0
  #responseCount = 0
  #probing: Promise<boolean> | undefined

  /** `client` must send the current value of `token`. */
  constructor(url: string, client: OriginClient, token: RotatingTokenFile | undefined) {
    this.host = new URL(url).host
    this.#url = url
    this.#client = client
    this.#token = token
    this.#tokenAdvice = token ? 'check the token in parent.tokenFile' : 'set parent.tokenFile and restart the sidecar'
  }

  get isHanging(): boolean {
    return performance.now() < this.#hangsUntil
  }

  async waitFor(refresh: Promise<unknown>, { ageMs, maxMs, ...times }: ParentWaitTimes): Promise<boolean> {
    const countBefore = this.#responseCount
    const graceMs = Math.max(times.graceMs, MIN_GRACE_MS)
    const inGrace = settledWithin(refresh, this.isHanging ? graceMs - ageMs : graceMs)
    const inTime = settledWithin(refresh, Math.max(maxMs, graceMs) - ageMs)
    if (await settledWithin(refresh, PROBE_AFTER * graceMs - ageMs)) return true
    // The probe outlives the grace period, so that a distant parent's late response ends `isHanging`.
    await Promise.race([inGrace, this.probe()])
    if (this.#responseCount === countBefore && (await inGrace)) return true
    if (this.#responseCount > countBefore) return await inTime
    this.#hangsUntil = performance.now() + HANGING_MS
    return false
  }

  probe(): Promise<boolean> {
    this.#probing ??= this.#probe().finally(() => (this.#probing = undefined))
    return this.#probing
  }

  async fetchMetadata(request: UpstreamMetadataRequest): Promise<UpstreamMetadataResponse> {
    const url = String(request.url)
    await this.#token?.refresh()
    // The metadata of all platforms is fetched, but only a client's own platform belongs on the parent's wanted list.
    const response = await this.#client.fetchMetadata({ isProbe: DOWNLOAD_METADATA.test(url), ...request })
    this.#hangsUntil = 0
    this.#responseCount++
    const { status } = response
    const isFailure = status === 404 && (VERSION_LIST.test(url) || readError(response) === undefined)
    if (isFailure || status === 401 || status === 403) throw this.#toError(response)
    return response
  }

  openArchive(request: UpstreamArchiveRequest): Promise<ArchiveDownloadStream> {
    return this.awaitDownload((signal) => this.#client.openArchive({ ...request, signal }), request.signal)
  }

  async awaitDownload<T>(download: (signal: AbortSignal) => Promise<T>, cancel: AbortSignal): Promise<T> {
    // Not `AbortSignal.timeout`, which would also cut off the body of an archive that is already arriving.
    const limit = new AbortController()
    const timer = setTimeout(() => limit.abort(new DOMException('', 'TimeoutError')), DOWNLOAD_MINUTES * 60_000)
    using _timer = { [Symbol.dispose]: () => clearTimeout(timer) }
    const signal = AbortSignal.any([cancel, limit.signal])
    for (;;) {
      await this.#token?.refresh()
      try {
        return await download(signal)
      } catch (error) {
        if (!signal.aborted && isWaitCutOff(error) && (await sleep(DOWNLOAD_PAUSE_MS).then(() => this.#probe(signal))))
          continue
        if (hasErrorCode(error, 'UPSTREAM_STATUS') && error.fields.upstreamStatus === 401)
          throw new MirrorError(error.code, `${error.message}; ${this.#tokenAdvice}`, error.fields)
        if (!limit.signal.aborted) throw error
        const message = `the parent ${this.host} did not finish its download within ${DOWNLOAD_MINUTES} minutes; check its log, or warm the item there`
        throw new MirrorError('UPSTREAM_TIMEOUT', message, { host: this.host })
      }
    }
  }

  async get(path: string, request: ParentRequestOptions): Promise<Buffer> {
    const response = await this.fetchMetadata({
      isProbe: false,
      ...request,
      url: this.#url + path,
      maxBytes: MAX_BYTES,
    })
    if (response.status !== 200 && response.status !== 206) throw this.#toError(response)
    return response.body
  }

  async assertHas(path: string, request: ParentRequestOptions): Promise<void> {
    await this.get(path, request).catch((error: unknown) => {
      if (isRejectedByParent(error)) throw error
    })
  }

  close(): Promise<void> {
    return this.#client.close()
  }

  /** The parent needs no origin for this request. */
  #probe(...signals: AbortSignal[]): Promise<boolean> {
    const signal = AbortSignal.any([...signals, AbortSignal.timeout(METADATA_SERVING_DEADLINE_MS)])
    return this.get(CLIENT_PROFILE_PATH, { signal, hops: [] }).then(() => true, isRejectedByParent)
  }

  #toError(response: UpstreamMetadataResponse): MirrorError {
    const { status, url } = response
    const { code, subcode, text } = readError(response) ?? {}
    const detail = text === undefined ? '' : ` (${text})`
    const upstreamFields = { ...toUpstreamErrorFields(url), upstreamStatus: status }
    const fields = { ...upstreamFields, isFromParent: true }
    if (status === 403 && code === undefined) {
      const message = `a firewall or proxy in front of the parent ${url.host} returned status 403; let it admit this sidecar, and pass on the parent's error bodies`
      return new MirrorError('UPSTREAM_UNREACHABLE', message, toUpstreamErrorFields(url))
    }
    if (status === 401 || status === 403) {
      const message = `the parent ${url.host} denied this sidecar with status ${status}${detail}; ${this.#tokenAdvice}`
      return new MirrorError('PARENT_DENIED', message, fields)
    }
    const notFoundCode = PARENT_404_CODES.find((each) => each === code)
    if (notFoundCode !== undefined) {
      const names = { item: fields.upstreamUrl, address: fields.upstreamUrl, hostname: url.host }
      const ban = subcode === 'BANNED_BY_POLICY' && ({ subcode } as const)
      return new MirrorError(notFoundCode, `the parent ${url.host} says: ${text}`, { ...fields, ...names, ...ban })
    }
    const message = `${upstreamFields.upstreamUrl} returned status ${status}${detail}; check that the parent is running at parent.url, and that no proxy replaces its error bodies`
    return new MirrorError('UPSTREAM_STATUS', message, upstreamFields)
  }
}

/** True if this sidecar, git or a reverse proxy stopped waiting. The parent's own 504 explains itself. */
function isWaitCutOff(error: unknown): boolean {
  if (!isMirrorError(error)) return false
  const { code, message } = error
  if (!error.is('UPSTREAM_STATUS')) return code === 'UPSTREAM_TIMEOUT' || message.includes('Operation too slow')
  return error.fields.upstreamStatus === 504 && !error.fields.isFromMirror
}

/** Undefined unless a mirror has sent the error. */
function readError({ body, errorCode }: UpstreamMetadataResponse): MirrorErrorBody | undefined {
  const error = parseMirrorErrorBody(body)
  return error && { ...error, code: error.code ?? errorCode ?? 'MODULE_NOT_FOUND', text: toLine(error.text) }
}

function toLine(text: string): string {
  return text.replaceAll(/\p{C}+/gu, ' ').slice(0, 600)
}
