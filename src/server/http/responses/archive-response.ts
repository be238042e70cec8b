import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response'
import type { Context } from 'hono'
import { toError } from '../../../base/errors.ts'
import type { ArchiveInfo } from '../../mirror/archive-info.ts'
import type { ValueWithCacheOutcome } from '../../mirror/request-context.ts'
import type { OpenBlobHandle } from '../../store/blob-store.ts'
import { type ByteRange, parseByteRange } from '../requests/byte-range.ts'
import { getCacheControlHeader } from '../requests/caller.ts'
import { getRequestLogContext, type HonoNodeEnv } from '../requests/request-log-context.ts'
import { type ResponseBodySource, streamBlobToResponse } from './blob-body.ts'

const ZIP = 'application/zip'

/**
 * Responds to HEAD without opening the archive. An uncached archive has no length yet, and gets no `Accept-Ranges`:
 * Terraform 1.11.0 to 1.12.0 treats that header without a length as a complete, empty file.
 */
export function respondToArchiveHead(
  context: Context<HonoNodeEnv>,
  { value, outcome }: ValueWithCacheOutcome<ArchiveInfo>,
  { mediaType, allowsUnconditionalRanges }: ArchiveResponseOptions,
): Response {
  getRequestLogContext(context.env.incoming).outcome = outcome
  // An ETag sent before verification would let a client resume a corrupt download with a range of the good archive.
  const tag = value.size === undefined && !allowsUnconditionalRanges ? {} : { ETag: entityTag(value.digest) }
  const headers = { ...archiveHeaders(context, outcome, mediaType), ...tag }
  if (matchesIfNoneMatch(context.req.header('if-none-match'), value.digest))
    return new Response(null, { status: 304, headers })
  if (value.size === undefined) return new Response(null, { headers })
  const length = { 'Accept-Ranges': 'bytes', 'Content-Length': String(value.size) }
  return new Response(null, { headers: { ...headers, ...length } })
}

/** How one kind of archive is served. */
export interface ArchiveResponseOptions {
  /**
   * If false, a client may have received part of a corrupt archive, without an ETag. A range that could resume that
   * download is then served only with `If-Range`.
   */
  readonly allowsUnconditionalRanges: boolean
  /** Default: `application/zip`. */
  readonly mediaType?: string
}

/** True if the request is for the whole archive, without conditions. */
export function requestsWholeArchive({ req }: Context<HonoNodeEnv>): boolean {
  return req.header('range') === undefined && req.header('if-none-match') === undefined
}

/** Writes an archive, or the requested range, directly to the socket, bypassing Hono. Disposes of the blob. */
export async function sendArchive(
  context: Context<HonoNodeEnv>,
  { value, outcome }: ValueWithCacheOutcome<OpenBlobHandle>,
  options: ArchiveResponseOptions,
): Promise<Response> {
  await using blob = value
  const { outgoing } = context.env
  getRequestLogContext(context.env.incoming).outcome = outcome
  const headers = {
    ...archiveHeaders(context, outcome, options.mediaType),
    ETag: entityTag(blob.digest),
    'Accept-Ranges': 'bytes',
  }
  const range = findRange(context, blob, options)
  if (matchesIfNoneMatch(context.req.header('if-none-match'), blob.digest))
    return new Response(null, { status: 304, headers })
  if (range === 'unsatisfiable') {
    return new Response(null, { status: 416, headers: { ...headers, 'Content-Range': `bytes */${blob.size}` } })
  }
  const { start, end } = range ?? { start: 0, end: blob.size }
  outgoing.writeHead(range === undefined ? 200 : 206, {
    ...headers,
    'Content-Length': end - start,
    ...(range === undefined ? {} : { 'Content-Range': `bytes ${start}-${end - 1}/${blob.size}` }),
  })
  return await sendBlobBody(context, blob, { start, end })
}

/**
 * Sends an archive while it is being downloaded or derived. It has no ETag and no Accept-Ranges, so that the client
 * cannot resume the download if the bytes turn out to be corrupt. Disposes of the archive.
 */
export async function sendInFlightArchive(
  context: Context<HonoNodeEnv>,
  { value, outcome }: ValueWithCacheOutcome<ResponseBodySource & { readonly size: number | undefined }>,
  mediaType?: string,
): Promise<Response> {
  await using archive = value
  getRequestLogContext(context.env.incoming).outcome = outcome
  const { size } = archive
  context.env.outgoing.writeHead(200, {
    ...archiveHeaders(context, outcome, mediaType),
    ...(size === undefined ? {} : { 'Content-Length': size }),
  })
  return await sendBlobBody(context, archive, { start: 0, end: size ?? Number.POSITIVE_INFINITY })
}

/** Sends the body after the headers, and records the bytes sent and any failure. */
export async function sendBlobBody(
  { env }: Context<HonoNodeEnv>,
  blob: ResponseBodySource,
  range: ByteRange,
): Promise<Response> {
  const logContext = getRequestLogContext(env.incoming)
  using client = blob.clients?.add((reason) => {
    logContext.error = reason
    env.outgoing.destroy()
  })
  const onSent = (bytes: number): void => {
    client?.sent(bytes)
    logContext.sentBytes += bytes
  }
  try {
    await streamBlobToResponse(env.outgoing, blob, { ...range, onSent })
  } catch (error) {
    // The headers are sent and the connection is closed, so only log the error. Hono would try to respond.
    logContext.error = toError(error)
  }
  return RESPONSE_ALREADY_SENT
}

function archiveHeaders(context: Context<HonoNodeEnv>, outcome: string, mediaType = ZIP): Record<string, string> {
  return {
    'Content-Type': mediaType,
    'Cache-Control': getCacheControlHeader(context, 'file'),
    'Terramirror-Cache': outcome,
  }
}

function entityTag(digest: string): string {
  return `"${digest}"`
}

/** The range to send; undefined for all. Ranges need no `If-Range`, because the bytes of a version never change. */
function findRange(
  { req }: Context<HonoNodeEnv>,
  { digest, size }: OpenBlobHandle,
  { allowsUnconditionalRanges }: ArchiveResponseOptions,
): ByteRange | 'unsatisfiable' | undefined {
  const ifRange = req.header('if-range')
  if (ifRange !== undefined && ifRange !== entityTag(digest)) return undefined
  const range = parseByteRange(req.header('range'), size)
  const isUnconditional = ifRange === undefined && range !== undefined && range !== 'unsatisfiable' && range.start > 0
  return isUnconditional && !allowsUnconditionalRanges ? undefined : range
}

function matchesIfNoneMatch(ifNoneMatch: string | undefined, digest: string): boolean {
  return ifNoneMatch?.trim() === '*' || ifNoneMatch?.includes(entityTag(digest)) === true
}
