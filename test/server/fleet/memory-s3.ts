import { hash, randomUUID } from 'node:crypto'
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { buffer } from 'node:stream/consumers'

/** Small, so that tests need several pages. */
const PAGE_SIZE = 20

/** How a server deviates from plain S3. It may change the request, or respond to it and return the response. */
export type S3ServerQuirk = (
  request: IncomingMessage,
  response: ServerResponse,
  body: Buffer,
) => ServerResponse | undefined

/** The part of S3 that a fleet uses, in memory, for one bucket. It checks no signatures. */
export function createMemoryS3(bucket: string, quirk?: S3ServerQuirk): RequestListener {
  const objects = new Map<string, { body: Buffer; etag: string; at: Date }>()
  const uploads = new Map<string, Buffer[]>()

  function multipart(method: string, name: string, query: URLSearchParams, body: Buffer): string {
    const id = query.get('uploadId') ?? randomUUID()
    const parts = uploads.get(id) ?? []
    uploads.set(id, parts)
    if (method === 'PUT') parts[Number(query.get('partNumber')) - 1] = body
    else if (query.has('uploadId') && uploads.delete(id) && method === 'POST')
      objects.set(name, { body: Buffer.concat(parts), etag: `"${id}"`, at: new Date() })
    return `<Result><UploadId>${id}</UploadId></Result>`
  }

  function list(query: URLSearchParams): string {
    const after = query.get('continuation-token') ?? ''
    const names = [...objects.keys()]
      .filter((name) => name.startsWith(query.get('prefix') ?? '') && name > after)
      .sort()
    const page = names.slice(0, PAGE_SIZE)
    const rows = page.map((name) => {
      const { etag, body, at } = objects.get(name) ?? {}
      const fields = `<ETag>${etag}</ETag><Size>${body?.length}</Size><LastModified>${at?.toISOString()}</LastModified>`
      return `<Contents><Key>${name}</Key>${fields}</Contents>`
    })
    const next = `<IsTruncated>${names.length > PAGE_SIZE}</IsTruncated><NextContinuationToken>${page.at(-1)}</NextContinuationToken>`
    return `<ListBucketResult>${next}${rows.join('')}</ListBucketResult>`
  }

  function respond(
    { method = '', url = '', headers }: IncomingMessage,
    body: Buffer,
    response: ServerResponse,
  ): ServerResponse {
    const { pathname, searchParams } = new URL(url, 'http://127.0.0.1')
    const [, named, ...path] = decodeURIComponent(pathname).split('/')
    const name = path.join('/')
    const found = objects.get(name)
    if (named !== bucket) return sendS3Error(response, 404, 'NoSuchBucket')
    if (name === '') return response.end(method === 'GET' ? list(searchParams) : '')
    if (searchParams.has('uploads') || searchParams.has('uploadId'))
      return response.end(multipart(method, name, searchParams, body))
    if (method === 'DELETE') {
      objects.delete(name)
      return response.writeHead(204).end()
    }
    if (found === undefined && (method !== 'PUT' || headers['if-match'])) return sendS3Error(response, 404, 'NoSuchKey')
    if (found !== undefined && method !== 'PUT') {
      response.setHeader('last-modified', found.at.toUTCString())
      return response.writeHead(200, { etag: found.etag, 'content-length': found.body.length }).end(found.body)
    }
    if (found !== undefined && (headers['if-none-match'] || (headers['if-match'] ?? found.etag) !== found.etag)) {
      return sendS3Error(response, 412, 'PreconditionFailed')
    }
    const etag = `"${hash('md5', body)}"`
    objects.set(name, { body, etag, at: clockOf(response) })
    return response.writeHead(200, { etag }).end()
  }

  return (request, response) =>
    void buffer(request).then(
      (body) => quirk?.(request, response, body) ?? respond(request, body, response),
      () => response.destroy(),
    )
}

/** Sends an error in the XML format of S3. */
export function sendS3Error(response: ServerResponse, status: number, code: string, text = ''): ServerResponse {
  return response
    .writeHead(status, { 'content-type': 'application/xml' })
    .end(`<Error><Code>${code}</Code><Message>${text}</Message></Error>`)
}

/** A test can move the clock by setting the `Date` header beforehand. */
function clockOf(response: ServerResponse): Date {
  return new Date((response.getHeader('date') as string | undefined) ?? Date.now())
}
