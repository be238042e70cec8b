import { createHash } from 'node:crypto'
import { unescape as unescapeText } from 'node:querystring'
import { ACCEPT_PARTIAL_TRANSFER } from '../../admin-api/transfer.ts'
import { requireCompleteTar } from '../../base/files/tar.ts'
import { pluralize } from '../../base/plural.ts'
import { redactInput } from '../../base/redaction.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { withTransferProgress } from '../../command-line/transfer-progress.ts'
import type { AdminClient, AdminQueryParams } from '../api/client.ts'
import { AdminApiError, incompleteResponseError } from '../api/errors.ts'
import type { ExportOutputWriter } from './output.ts'
import { type PreviousExport, warnOfChangedReleases } from './previous-export.ts'

interface ExportRequest {
  readonly query: AdminQueryParams
  readonly after: PreviousExport | undefined
  readonly strict: boolean
  /** A pipe loses the exit code, so it gets nothing while a pin set is incomplete. */
  readonly isPiped: boolean
}

interface ReceivedExport {
  readonly items: number
  readonly omitted: number
  readonly bytes: number
  readonly sha256: string
  readonly warnings: string[]
  readonly incompleteSets: number
}

/**
 * Streams an export from the mirror to `write`, and prints its warnings.
 * @throws CommandError if the export is empty, or if it is strict and has a problem other than an incomplete pin set
 */
export function receiveExport(
  client: AdminClient,
  { write, quiet, ...request }: ExportRequest & { write: ExportOutputWriter; quiet: boolean },
): Promise<ReceivedExport> {
  const { query, after, strict } = request
  // A response that is not read to its end would keep the process waiting for it.
  const cancel = new AbortController()
  const hash = createHash('sha256')
  let bytes = 0
  const ifInterrupted = query.layout ? 'the directory is incomplete, so export again' : 'nothing was exported'
  return withTransferProgress({ what: 'exporting', quiet, ifInterrupted }, async (trackProgress, signal) => {
    const { headers, body, setProblems } = await download(client, request, AbortSignal.any([signal, cancel.signal]))
    const [items = 0, omitted = 0, total = 0] = ['items', 'omitted', 'bytes'].map((name) =>
      Number(headers[`terramirror-${name}`]),
    )
    const notice = unescapeText(String(headers['terramirror-warning'] ?? '')).trimEnd()
    const gaps = Number(headers['terramirror-gaps'] ?? 0)
    const incompleteSets = setProblems === undefined ? 0 : gaps
    const inHeader = notice === '' ? [] : notice.split('\n')
    // The header has room for only a few sets.
    const warnings = incompleteSets > 0 ? [...new Set([...(setProblems ?? []), ...inHeader])] : inHeader
    printNotice(warnings)
    if (items === 0 && headers['terramirror-bans-only'] === undefined) throw noMatchError(query)
    if (strict) assertNoGaps(gaps - incompleteSets)
    const invalid = (cause?: unknown) => incompleteResponseError(client.name, cause)
    // The response has no length, and a reverse proxy may end it normally although the mirror has stopped.
    const complete = requireCompleteTar(body, invalid)
    const tar = after ? warnOfChangedReleases(complete, after, { strict, warnings, invalid }) : complete
    const measured = async function* () {
      for await (const chunk of trackProgress(tar, total)) {
        hash.update(chunk)
        bytes += chunk.length
        yield chunk
      }
    }
    await write(measured())
    return { items, omitted, bytes, sha256: hash.digest('hex'), warnings, incompleteSets }
  }).finally(() => cancel.abort())
}

/** `setProblems` is set if the mirror was asked to send the file despite those incomplete pin sets. */
async function download(
  client: AdminClient,
  request: ExportRequest,
  signal: AbortSignal,
): Promise<Awaited<ReturnType<AdminClient['download']>> & { readonly setProblems?: readonly string[] }> {
  const { query, after, strict, isPiped } = request
  const allowsIncompleteSets = query.allowIncompleteSets !== undefined
  const target = after
    ? ({ method: 'POST', path: ['export', 'incremental'], body: { after: after.items } } as const)
    : { path: ['export'] }
  const requestPartial = () => client.download({ ...target, query: { ...query, strict: 'false' } }, signal)
  if (!strict) return await requestPartial()
  try {
    return await client.download({ ...target, query }, signal)
  } catch (error) {
    if (!(error instanceof AdminApiError) || error.problem.code !== 'EXPORT_INCOMPLETE') throw error
    const { subcode, problems = [], error: message } = error.problem
    // The first request cannot ask for this, because the previous release rejects a parameter that it does not know.
    if (subcode === 'INCOMPLETE_SETS' && !isPiped && !allowsIncompleteSets) {
      const again = { ...request, query: { ...query, allowIncompleteSets: 'true' } }
      return { ...(await download(client, again, signal)), setProblems: problems }
    }
    // The mirror cannot compare release tags, so only the tar shows everything that has changed.
    if (subcode === 'RELEASE_CHANGED' && !allowsIncompleteSets) return await requestPartial()
    for (const problem of problems) printNotice(problem)
    throw subcode === 'NOTHING_SELECTED' ? noMatchError(query) : new CommandError(message, { cause: error })
  }
}

/** A mirror sends an export with gaps if it was asked for a partial result, or if its release is before 2.0. */
function assertNoGaps(gaps: number): void {
  if (gaps === 0) return
  const reason = `the export has ${pluralize(gaps, 'problem')}`
  throw new CommandError(`nothing was exported, because ${reason}. ${ACCEPT_PARTIAL_TRANSFER}`)
}

function noMatchError({ prefix = '', pins = [], since, layout }: AdminQueryParams): CommandError {
  const sets = [pins].flat()
  const conditions = [
    ...(layout === undefined ? [] : ['is a provider']),
    ...(prefix === '' ? [] : [`begins with ${JSON.stringify(redactInput(String(prefix), 600))}`]),
    ...(sets.length === 0 ? [] : [`is in the pin set ${sets.join(' or ')}`]),
    ...(since === undefined ? [] : [`was added since ${since}`]),
  ]
  const example = prefix === '' ? '' : `; names look like "registry.terraform.io/hashicorp/aws 5.100.0 linux_amd64"`
  const what = conditions.length === 0 ? 'nothing is cached' : `nothing that is cached ${conditions.join(' and ')}`
  return new CommandError(`${what}: no file was written${example}`)
}
