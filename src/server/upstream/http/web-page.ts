import type { MirrorError } from '../../../base/errors.ts'
import type { StreamingOriginResponse } from './response.ts'
import { invalidUpstreamResponseError } from './upstream-errors.ts'

/** How much of a body `isWebPage` needs. Every archive format has control characters within this length. */
export const WEB_PAGE_SNIFF_BYTES = 512

/**
 * True if a body is text for people instead of a binary file, such as a proxy's block page or a sign-in form. The media
 * type alone is not enough, because some servers send archives as `text/html`.
 */
export function isWebPage(body: Buffer, mediaType: string): boolean {
  const start = body.toString('utf8', 0, WEB_PAGE_SNIFF_BYTES).trim()
  // Without its zero bytes, this also matches UTF-16.
  if (/^\ufffd*\s*<(?:!doctype html|html)/i.test(start.replaceAll('\0', ''))) return true
  if (/[^\P{Cc}\s]/u.test(start)) return false
  return start.startsWith('<') || (/^text\/|json$/.test(mediaType) && !start.startsWith('-----BEGIN PGP'))
}

/**
 * The error for such a page. It is an outage, and says nothing about the file. `url` is the requested one, because a
 * host that wants credentials may redirect to another host's sign-in page.
 */
export function webPageError(
  url: URL,
  expected: string,
  { redirectNote = '', note = '' }: Pick<StreamingOriginResponse, 'redirectNote' | 'note'>,
): MirrorError<'UPSTREAM_INVALID'> {
  return invalidUpstreamResponseError(
    url,
    `it is a web page instead of ${expected}${redirectNote}; a proxy blocks it, or hosts.${url.host} lacks valid credentials${note}`,
  )
}
