import { html } from 'hono/html'
import { AUTHENTICATION_ERROR_CODES } from '../../../base/errors.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { paginateRows, renderHtmlTable, renderPager } from '../elements.ts'
import { formatCountWithNoun, formatDayAndTime } from '../format.ts'
import { type ConsolePageContext, renderCallerLinks, renderItemLink } from './console-page.ts'
import { renderLogMessageAsHtml } from './message.ts'

const ROWS = 10
const DETAILED_ROWS = 50

/** What an operator can do, by error code. The first match counts. */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/^RELEASE_CHANGED/, 'Ask the publisher why. If the new files are right, refresh the item and replace them.'],
  [
    /^SIGNATURE_REQUIRED/,
    'If its registry signs nothing, set “signatures: addIfMissing” for that origin. Otherwise, ask the publisher.',
  ],
  [/^(?:SIGNATURE|KEY)_/, 'Ask the publisher which key is right. Until then, use another version.'],
  [
    /^(?:CHECKSUM|ARCHIVE_UNSAFE|MODULE_INVALID)/,
    'Tell the publisher, and use another version. Refresh the item once it is fixed.',
  ],
  [/^PLATFORM_NOT_FOUND/, 'Use a version that is published for this platform.'],
  [/_NOT_FOUND$|^NO_\w+_SERVICE|^INVALID_ADDRESS/, 'Check the address and version in the caller’s configuration.'],
  [/^NOT_CACHED/, 'Export it from a mirror that is online, and import it here.'],
  [
    /^ORIGIN_NOT_ALLOWED/,
    'Add it to “origins” or “git”, and to the caller’s policy, if it should be served. “origins” must then list the public registries too.',
  ],
  [/^UPSTREAM_RATE_LIMITED/, 'Wait, or give the mirror a token for that host.'],
  [/^UPSTREAM_/, 'Check the origin with “terramirror doctor”. Cached items are still served.'],
  [/^ISSUER_UNAVAILABLE/, 'Check the token’s issuer with “terramirror doctor”.'],
  [/^LINK_/, 'Have the caller run the command again.'],
  [
    new RegExp(`^(?:${AUTHENTICATION_ERROR_CODES.join('|')})`),
    'Check the caller’s token with “terramirror doctor”, or create one with “terramirror token”.',
  ],
  [
    /^STORAGE_/,
    'Check the disk and its free space. If the cache is full, delete a pin set, or raise “archives.maxSize” and restart.',
  ],
  [/^BUCKET_/, 'Check the bucket with “terramirror doctor”.'],
  [/^CONFIGURATION_FILE_INVALID/, 'The project must add this platform to its lock file.'],
  [/^OVERLOADED/, 'Have the caller try again. If it happens often, add a replica.'],
]

/**
 * Shows rejections with their callers, cause and remedy: one row per item and code, most recent first. `isDetailed`
 * adds request IDs, and shows more rows.
 */
export function renderRejectedRequestsTable(
  context: ConsolePageContext,
  rejections: readonly RejectedRequestSummary[],
  { isDetailed = false } = {},
): HtmlMarkup {
  const size = isDetailed ? DETAILED_ROWS : ROWS
  // Each rejected token has a cause of its own.
  const keyOf = ({ item, code, token = '' }: RejectedRequestSummary) => `${item} ${code} ${token}`
  const rows = [
    ...Map.groupBy(
      rejections.toSorted((a, b) => b.lastAt - a.lastAt),
      keyOf,
    ).values(),
  ].map((group) => ({
    ...(group[0] as RejectedRequestSummary),
    count: group.reduce((sum, { count }) => sum + count, 0),
    callers: [...new Set(group.map(({ caller, project }) => project || caller))].filter(Boolean),
  }))
  const page = paginateRows(rows, context.url, keyOf, size)
  const list = renderHtmlTable('Rejected requests, the most recent first', page.rows, [
    {
      title: 'What',
      style: 'what',
      cell: ({ item, callers }) =>
        html`${item === '' ? 'Access' : renderItemLink(context, item)} <small>${callers.length > 0 && html`for ${renderCallerLinks(callers)}`}</small>`,
    },
    {
      title: 'When',
      style: 'when',
      cell: ({ lastAt, count }) =>
        html`${formatDayAndTime(lastAt, context.now)} <small>${formatCountWithNoun(count, 'time')}</small>`,
    },
    {
      title: 'Why',
      cell: ({ message: text, token, code, requestId }) =>
        html`${renderLogMessageAsHtml(text)} ${token && renderLogMessageAsHtml(token)} <small><code>${code}</code>${isDetailed && requestId && html`, request <code>${requestId}</code>`}</small>`,
    },
    { title: 'What to do', style: 'what', cell: remedyFor },
  ])
  return html`${list}${rows.length > size && renderPager(context.url, formatCountWithNoun(rows.length, 'cause'), page)}`
}

function remedyFor({ code, rule, token }: RejectedRequestSummary): string {
  if (token !== undefined)
    return code === 'TOKEN_EXPIRED'
      ? 'Have the job request its token right before the command, or raise “leeway” of the identity.'
      : 'If this caller should have access, correct its token or “auth.identities”.'
  if (rule === 'minimumAge') return 'Wait, or use an older version.'
  if (rule !== undefined) return 'Use something that the policy allows, or change the policy.'
  return getErrorCodeRemedy(code)
}

export function getErrorCodeRemedy(code: string): string {
  return REMEDIES.find(([pattern]) => pattern.test(code))?.[1] ?? 'Look up the code in the manual, under “Error codes”.'
}
