import { parseJsonObject } from '../../base/json.ts'
import { toOneLine } from '../../base/one-line.ts'

/**
 * Starts the plain text of an error response for git. Git passes on nothing but that text, so sidecars and commands
 * recognize a mirror's error by it.
 */
export const GIT_ERROR_PREFIX = 'terramirror: '

/** What a mirror has said in an error response. */
export interface MirrorErrorBody {
  /** Undefined in a response for git, which has the code in `GIT_ERROR_CODE_HEADER`. */
  readonly code: string | undefined
  readonly subcode?: string
  readonly text: string
}

/** Undefined if the response is not a mirror's own, for example because a reverse proxy has sent it. */
export function parseMirrorErrorBody(body: Buffer): MirrorErrorBody | undefined {
  const [firstLine = ''] = body.toString().split('\n', 1)
  if (firstLine.startsWith(GIT_ERROR_PREFIX)) return { code: undefined, text: firstLine.slice(GIT_ERROR_PREFIX.length) }
  const { code, subcode, error, request_id: id } = parseJsonObject(body) ?? {}
  if (!id || typeof code !== 'string' || typeof error !== 'string') return undefined
  return { code, ...(typeof subcode === 'string' && { subcode }), text: toOneLine(error) }
}
