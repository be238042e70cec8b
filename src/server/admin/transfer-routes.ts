import { createHash } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { finished } from 'node:stream'
import { ReadableStream } from 'node:stream/web'
import type { OpenAPIHono } from '@hono/zod-openapi'
import type { Context } from 'hono'
import { z } from 'zod'
import { findImportFailure } from '../../admin-api/import-failure.ts'
import { IncrementalExportRequest } from '../../admin-api/incremental-export.ts'
import {
  BannedItems,
  BannedItemsQuery,
  ExportQuery,
  ImportFailureResponse,
  ImportQuery,
  ImportResult,
  SIGNED_IMPORT_TIMEOUT_MS,
} from '../../admin-api/transfer.ts'
import { MirrorError, toError } from '../../base/errors.ts'
import { toOneLine } from '../../base/one-line.ts'
import { pluralize } from '../../base/plural.ts'
import { getRequestLogContext } from '../http/requests/request-log-context.ts'
import { toErrorResponseBody } from '../http/responses/error-response.ts'
import { AUDIT_INTERRUPTED } from '../operations/audit/audit-log.ts'
import { TARGET_WORDS } from '../operations/audit/audit-target.ts'
import { toAuditCode } from '../operations/audit/audited-change.ts'
import { findExportFailure } from '../operations/export/export-failure.ts'
import type { ExportSelection } from '../operations/export/export-selection.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { redactPasswordInNamePrefix } from './audit-middleware.ts'
import type { AdminOperations } from './operations.ts'
import { createInvalidRequestError } from './request-problems.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonBody, defineJsonResponse } from './route.ts'

const TAR = 'application/x-tar'
/** Reverse proxies often allow only 4 kB of headers. */
const MAX_WARNING_LENGTH = 3_000
const tags = ['transfer']
const archive = { [TAR]: { schema: z.string().meta({ format: 'binary' }) } }

const exporting = defineAdminRoute({
  method: 'get',
  path: '/export',
  operationId: 'export',
  summary: 'Exports cached and in-house items, with their checksums and signatures, as a tar for another mirror.',
  description:
    'Unless `strict` is false, an export that is empty, has a gap or has an incomplete pin set fails with `EXPORT_INCOMPLETE` (422), and `problems` has the causes. So does every export while the last reload is rejected.',
  tags,
  request: { query: ExportQuery },
  responses: {
    200: {
      description: 'The tar. It is laid out as a data directory. A truncated tar lacks its last file, `format`.',
      content: archive,
      headers: z.object({
        'Terramirror-Items': z
          .string()
          .meta({ description: 'How many packages, modules and repositories it contains.' }),
        'Terramirror-Omitted': z.string().optional().meta({ description: 'How many unchanged items it only lists.' }),
        'Terramirror-Bans-Only': z
          .string()
          .optional()
          .meta({ description: '`true` if all selected items are banned, so that it has only the bans.' }),
        'Terramirror-Bytes': z
          .string()
          .meta({ description: 'The size of their archives; the tar is a little larger.' }),
        'Terramirror-Gaps': z
          .string()
          .optional()
          .meta({ description: 'How many of the first warnings would fail a strict export.' }),
        'Terramirror-Warning': z
          .string()
          .optional()
          .meta({ description: 'What is left out, and what changes for clients. One line each, percent-encoded.' }),
      }),
    },
  },
})

const exportingIncrement = defineAdminRoute({
  ...exporting,
  method: 'post',
  path: '/export/incremental',
  operationId: 'exportIncremental',
  summary: 'Exports like `GET /export`, but omits the unchanged items of an earlier export. The role `read` is enough.',
  request: { query: ExportQuery.omit({ layout: true }), body: defineJsonBody(IncrementalExportRequest) },
})

const listingBanned = defineAdminRoute({
  method: 'get',
  path: '/banned',
  operationId: 'listBanned',
  summary: 'Lists which of the given versions are banned, even if they are not cached.',
  description: 'Like an export, it fails with `EXPORT_INCOMPLETE` (422) while the last reload is rejected.',
  tags,
  request: { query: BannedItemsQuery },
  responses: { 200: defineJsonResponse(BannedItems, 'The banned versions.') },
})

const importing = defineAdminRoute({
  method: 'post',
  path: '/import',
  operationId: 'import',
  summary: "Imports another mirror's export, and verifies it like a download from an origin. There is no size limit.",
  tags,
  description:
    'An export may be compressed with gzip or zstd. With `layout=mirror`, the tar has the files of a directory that `terraform providers mirror` wrote. Its archives must match what the origins published. If that cannot be checked, they must match a `.terraform.lock.hcl` that precedes them in the tar.',
  request: { query: ImportQuery, body: { required: true, content: archive } },
  responses: {
    200: defineJsonResponse(ImportResult, 'The result for each item.'),
    422: defineJsonResponse(ImportFailureResponse, 'The same with an error, if the command would exit with 1.'),
  },
})

/** Transfers between mirrors: `/export`, `/banned`, `/import`. */
export function createExportImportRoutes(
  parts: Pick<AdminOperations, 'export' | 'import' | 'replica'>,
): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  const sendExport = async (
    context: Context<AdminHonoEnv>,
    {
      since,
      strict,
      allowIncompleteSets,
      pins,
      ...filters
    }: z.output<typeof ExportQuery> & Pick<ExportSelection, 'after'>,
  ) => {
    const { raw } = context.req
    const { change } = context.var
    const allowsIncompleteSets = allowIncompleteSets === 'true'
    const selection = { ...filters, strict: strict === 'true', pins: typeof pins === 'string' ? [pins] : pins }
    const { layout, after } = selection
    // The command always sends a scope, which means nothing at a single mirror.
    const scope = parts.replica === undefined ? undefined : selection.scope
    const prefix = redactPasswordInNamePrefix(selection.prefix)
    await change.begin(change.target, {
      prefix,
      pins: typeof pins === 'string' ? redactPasswordInNamePrefix(pins) : pins?.map(redactPasswordInNamePrefix),
      since,
      scope,
      layout,
      after: after && true,
      strict: strict === 'false' ? false : undefined,
      allowIncompleteSets: allowsIncompleteSets || undefined,
    })
    const prepared = await parts.export.prepare(
      { ...selection, since: since === undefined ? undefined : Date.parse(since) },
      raw.signal,
    )
    const url = new URL(raw.url)
    if (/[@?]/.test(selection.prefix)) url.searchParams.set('prefix', prefix)
    if (scope === undefined && selection.scope !== undefined) url.searchParams.delete('scope')
    change.target = `${pluralize(prepared.items, 'item')}${url.search.replace('?', TARGET_WORDS.query)}`
    const failure = selection.strict ? findExportFailure(prepared, selection, { allowsIncompleteSets }) : undefined
    if (failure !== undefined) throw failure
    change.note('exported', prepared.names)
    // The client may have left before the stream started, or may stop reading it.
    finished(context.env.outgoing, () => void change.end(AUDIT_INTERRUPTED).catch(() => undefined))
    return new Response(ReadableStream.from(recordSentBytes(prepared.archive(), context)) as BodyInit, {
      headers: {
        'Content-Type': TAR,
        'Terramirror-Items': String(prepared.items),
        ...(selection.after && { 'Terramirror-Omitted': String(prepared.omitted) }),
        ...(prepared.items === 0 && !prepared.isEmpty && { 'Terramirror-Bans-Only': 'true' }),
        'Terramirror-Bytes': String(prepared.bytes),
        'Terramirror-Gaps': String(prepared.gaps),
        ...(prepared.warnings.length > 0 && { 'Terramirror-Warning': formatWarnings(prepared.warnings) }),
      },
    })
  }
  routes.openapi(exporting, (context) => sendExport(context, context.req.valid('query')))
  routes.openapi(exportingIncrement, (context) =>
    sendExport(context, { layout: 'export', ...context.req.valid('query'), ...context.req.valid('json') }),
  )
  routes.openapi(listingBanned, (context) => {
    const { item, strict } = context.req.valid('query')
    const banned = parts.export.selectBanned([item].flat(), { strict: strict === 'true' })
    return context.json({ banned }, 200)
  })
  routes.openapi(importing, async (context) => {
    const { incoming } = context.env
    const { change } = context.var
    const { layout, signature, strict } = context.req.valid('query')
    if (signature !== undefined) incoming.once('end', () => incoming.socket.setTimeout(SIGNED_IMPORT_TIMEOUT_MS))
    await change.begin(change.target, { layout })
    const result = await parts.import.importArchive(streamRequestBody(incoming), context.req.raw.signal, {
      layout,
      signature: signature === undefined ? undefined : Buffer.from(signature),
      audit: change,
    })
    change.target = pluralize(result.items.length, 'item')
    const failure = findImportFailure(result, { strict: strict === 'true' })
    if (failure === undefined) return context.json({ ...result, next: null }, 200)
    // The status alone would make the entry say that the import was refused, although it has changed the cache.
    await change.end({ result: 'done' })
    const logContext = getRequestLogContext(incoming)
    logContext.error = new MirrorError('IMPORT_FAILED', failure, {})
    return context.json({ ...toErrorResponseBody(logContext.error, logContext.id), ...result, next: null }, 422)
  })
  return routes
}

function formatWarnings(warnings: readonly string[]): string {
  let text = ''
  for (const [index, warning] of warnings.entries()) {
    const line = encodeURI(`${toOneLine(warning).toWellFormed()}\n`)
    if (text.length + line.length <= MAX_WARNING_LENGTH) text += line
    else return text + encodeURI(`the log of the mirror has ${warnings.length - index} more warnings about this export`)
  }
  return text
}

/** @throws MirrorError `REQUEST_INVALID` if the client disconnects before the end of the body */
export async function* streamRequestBody(incoming: IncomingMessage): AsyncGenerator<Uint8Array> {
  try {
    // Keep the connection open, because the response may be sent before the request ends.
    yield* incoming.iterator({ destroyOnReturn: false }) as AsyncIterable<Uint8Array>
  } catch (error) {
    throw createInvalidRequestError(['body: the upload was interrupted'], error)
  }
}

/** Records what was sent, and any error, in the request log and the audit log. Hono would only print the error. */
async function* recordSentBytes(
  bytes: AsyncIterable<Uint8Array>,
  { env, req, var: { change } }: Context<AdminHonoEnv>,
): AsyncGenerator<Uint8Array> {
  const logContext = getRequestLogContext(env.incoming)
  const hash = createHash('sha256')
  try {
    for await (const chunk of bytes) {
      logContext.sentBytes += chunk.length
      hash.update(chunk)
      yield chunk
    }
    change.details.sha256 = hash.digest('hex')
    await change.end({ result: 'done' }).catch(() => undefined)
  } catch (error) {
    const code = req.raw.signal.aborted ? {} : { code: toAuditCode(error) }
    await change.end({ ...AUDIT_INTERRUPTED, ...code }).catch(() => undefined)
    logContext.error = toError(error)
    // Closing the connection is the only way left to signal that the response is incomplete.
    env.outgoing.destroy()
  }
}
