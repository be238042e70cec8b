import { Readable } from 'node:stream'
import type { z } from 'zod'
import type { JobEvent } from '../../src/admin-api/jobs.ts'

export interface RecordedAdminRequest {
  readonly method: string
  /** Below `/admin/api/v1/`, percent-decoded. */
  readonly path: string
  readonly query: Readonly<Record<string, string>>
  /** Parsed JSON; undefined without a body. */
  readonly body: unknown
}

export interface StubRouteResponse {
  readonly status?: number
  readonly headers?: Record<string, string>
  /** Sent as JSON, unless it is a Buffer. */
  readonly body: unknown
}

type Handler = (
  request: RecordedAdminRequest,
) => StubRouteResponse | Promise<StubRouteResponse> | AsyncIterable<JobEvent>

/** The only token that the stub accepts. */
export const STUB_ADMIN_TOKEN = 'stand-in-token'

/** Responds like the admin API, with the routes that a test registers. Other requests get 404. */
export class StubAdminRoutes {
  readonly requests: RecordedAdminRequest[] = []
  readonly #routes = new Map<string, Handler>()

  /** Registers a fixed response for a route such as `GET packages`. The body must match the schema. */
  respondWith<Schema extends z.ZodType>(route: string, schema: Schema, body: z.input<Schema>, status = 200): void {
    const document = schema.parse(body)
    this.route(route, () => ({ status, body: document }))
  }

  /** Registers a handler. If it returns an async iterable, the response is an event stream. */
  route(route: string, handler: Handler): void {
    this.#routes.set(route, handler)
  }

  readonly respond = async (request: Request): Promise<Response> => {
    const seen = await readRequest(request)
    if (request.headers.get('authorization') !== `Bearer ${STUB_ADMIN_TOKEN}`) return errorResponse(401, 'UNAUTHORIZED')
    if (seen === undefined) return errorResponse(404, 'ROUTE_NOT_FOUND')
    this.requests.push(seen)
    const handler = this.#routes.get(`${seen.method} ${seen.path}`)
    if (handler === undefined) return errorResponse(404, 'ROUTE_NOT_FOUND')
    const result = handler(seen)
    if (Symbol.asyncIterator in result) return streamEvents(result)
    const { status = 200, headers = {}, body } = await result
    if (Buffer.isBuffer(body)) return new Response(Uint8Array.from(body), { status, headers })
    return Response.json(body, { status, headers })
  }
}

export function adminErrorBody(code: string, error: string): StubRouteResponse['body'] {
  return { error, code, request_id: 'req-1' }
}

async function readRequest(request: Request): Promise<RecordedAdminRequest | undefined> {
  const url = new URL(request.url)
  const body = await request.text()
  const [, path] = /^\/admin\/api\/v1\/(.*)$/.exec(url.pathname) ?? []
  if (path === undefined) return undefined
  return {
    method: request.method,
    path: path.split('/').map(decodeURIComponent).join('/'),
    query: Object.fromEntries(url.searchParams),
    body: body === '' ? undefined : JSON.parse(body),
  }
}

function streamEvents(events: AsyncIterable<JobEvent>): Response {
  const lines = async function* () {
    // Send a comment, so that the headers go out immediately.
    yield ': open\n\n'
    for await (const { event, data } of events) yield `event: ${event}\ndata: ${JSON.stringify(data)}\n\n`
  }
  const body = Readable.toWeb(Readable.from(lines(), { objectMode: false })) as ReadableStream<Uint8Array>
  return new Response(body, { headers: { 'content-type': 'text/event-stream' } })
}

function errorResponse(status: number, code: string): Response {
  return Response.json(adminErrorBody(code, `refused: ${code}`), { status })
}
