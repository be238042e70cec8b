import type { IncomingMessage } from 'node:http'
import type { Context } from 'hono'
import { createDeadline } from '../../../base/concurrency/deadline.ts'
import { MirrorError } from '../../../base/errors.ts'
import type { Reloadable } from '../../../base/runtime/reloadable.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../terraform/protocol/diagnostic-request.ts'
import { HOPS_HEADER, parseHopsHeader } from '../../../terraform/protocol/hops.ts'
import type { RequestContext } from '../../mirror/request-context.ts'
import type { HonoNodeEnv } from './request-log-context.ts'
import { isTrivyUserAgent } from './user-agent.ts'

/** Clients have no timeout for a module archive, so this is the longest that fetching one may take. */
const MODULE_ARCHIVE_TIMEOUT_MS = 15 * 60_000

export interface ClientRequestParts {
  /** This mirror's name in the hop header. */
  readonly instanceId: string
  /** How long a request for metadata may take. */
  readonly deadlineMs: Reloadable<number>
}

/**
 * The deadline and hops of a client's request.
 * @throws MirrorError `MIRROR_LOOP` if the request has passed through this mirror before
 */
export function createClientRequestContext(
  context: Context<HonoNodeEnv>,
  { instanceId, deadlineMs }: ClientRequestParts,
): RequestContext {
  const hops = parseHopsHeader(context.req.header(HOPS_HEADER))
  const isProbe = context.req.header(DIAGNOSTIC_REQUEST_HEADER) !== undefined
  const isImpatient = isTrivyUserAgent(context.req.header('user-agent'))
  if (!hops.includes(instanceId)) return { deadline: createDeadline(deadlineMs()), hops, isProbe, isImpatient }
  throw new MirrorError(
    'MIRROR_LOOP',
    `the mirrors form a loop: ${[...hops, instanceId].join(' -> ')}; correct the origins of one of them`,
    { hops },
  )
}

/** Like `createClientRequestContext`, with the longer deadline for a module archive. */
export function createModuleArchiveRequestContext(
  context: Context<HonoNodeEnv>,
  parts: ClientRequestParts,
): RequestContext {
  return { ...createClientRequestContext(context, parts), deadline: createDeadline(MODULE_ARCHIVE_TIMEOUT_MS) }
}

/** Runs work that may take minutes, with the connection's idle timeout disabled. */
export async function withoutIdleTimeout<T>({ socket }: IncomingMessage, work: () => Promise<T>): Promise<T> {
  const limitMs = socket.timeout ?? 0
  socket.setTimeout(0)
  try {
    return await work()
  } finally {
    socket.setTimeout(limitMs)
  }
}
