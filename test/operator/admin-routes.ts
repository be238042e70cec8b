import { Readable } from 'node:stream'
import type { z } from 'zod'
import type { JobEvent } from '../../src/admin-api/jobs.ts'

/** A request as it came. */
export interface SeenRequest {
  readonly method: string
  /** Below `/admin/api/v1/`, percent-decoded. */
  readonly path: string
  readonly query: Readonly<Record<string, string>>
  /** Parsed JSON; undefined without a body. */
  readonly body: unknown
}

/** What a route answers. */
export interface RouteAnswer {
  readonly status?: number
  readonly headers?: Record<string, string>
  readonly body: unknown
}

type Handler = (request: SeenRequest) => RouteAnswer | Promise<RouteAnswer> | AsyncIterable<JobEvent>

/** The only token that is right. */
export const TOKEN = 'stand-in-token'

/** Answers as the admin API does, by the routes that a test gives it. Without a route: 404. */
export class AdminRoutes {
  readonly seen: SeenRequest[] = []
  readonly #routes = new Map<string, Handler>()

  /** Answers `GET packages` and the like with one document, which must be what the schema says. */
  answer<Schema extends z.ZodType>(route: string, schema: Schema, body: z.input<Schema>, status = 200): void {
    const document = schema.parse(body)
    this.route(route, () => ({ status, body: document }))
  }

  /** Answers by a function; one that gives an async iterable streams events. */
  route(route: string, handler: Handler): void {
    this.#routes.set(route, handler)
  }

  readonly respond = async (request: Request): Promise<Response> => {
    const seen = await readRequest(request)
    if (request.headers.get('authorization') !== `Bearer ${TOKEN}`) return refuse(401, 'UNAUTHORIZED')
    if (seen === undefined) return refuse(404, 'ROUTE_NOT_FOUND')
    this.seen.push(seen)
    const handler = this.#routes.get(`${seen.method} ${seen.path}`)
    if (handler === undefined) return refuse(404, 'ROUTE_NOT_FOUND')
    const answer = handler(seen)
    if (Symbol.asyncIterator in answer) return streamEvents(answer)
    const { status = 200, headers = {}, body } = await answer
    return Response.json(body, { status, headers })
  }
}

/** A problem as the API tells it. */
export function problem(code: string, error: string): RouteAnswer['body'] {
  return { error, code, request_id: 'req-1' }
}

async function readRequest(request: Request): Promise<SeenRequest | undefined> {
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
    // A comment, so that the headers go out at once.
    yield ': open\n\n'
    for await (const { event, data } of events) yield `event: ${event}\ndata: ${JSON.stringify(data)}\n\n`
  }
  const body = Readable.toWeb(Readable.from(lines(), { objectMode: false })) as ReadableStream<Uint8Array>
  return new Response(body, { headers: { 'content-type': 'text/event-stream' } })
}

function refuse(status: number, code: string): Response {
  return Response.json(problem(code, `refused: ${code}`), { status })
}
