import { MirrorError } from '../../base/errors.ts'
import type { JsonObject } from '../../base/json.ts'
import { redactUrl } from '../../base/redaction.ts'

/** Where a list came from: the origin's host, and the requested URL. */
export interface VersionListSource {
  readonly host: string
  readonly upstreamUrl: string
}

const MAX_PROBLEMS = 20
const MAX_QUOTED = 80

/** At most 20 problems of a list, and how many more there are: a line in the log has an end. */
export function shortenProblems(problems: readonly string[]): string[] {
  if (problems.length <= MAX_PROBLEMS) return [...problems]
  return [...problems.slice(0, MAX_PROBLEMS), `and ${problems.length - MAX_PROBLEMS} more`]
}

/** A spelling of the origin as it can stand in the log: escaped, and at most 80 characters of it. */
export function quoteSpelling(text: string): string {
  return JSON.stringify(text.slice(0, MAX_QUOTED))
}

/**
 * The error for JSON that is no list of versions at all; `reason` says what is missing. The query of the URL is left
 * out.
 */
export function notAVersionList(source: VersionListSource, reason: string): MirrorError<'UPSTREAM_INVALID'> {
  const upstreamUrl = redactUrl(source.upstreamUrl)
  return new MirrorError(
    'UPSTREAM_INVALID',
    `${source.host} responded at ${upstreamUrl}, but with JSON that is ${reason}`,
    { host: source.host, upstreamUrl, reason },
  )
}

/**
 * When a version was published, in milliseconds since 1970, from its entry in a list or from its details. The protocols do not
 * define this field, so many registries give none. Go writes the year 1 for a missing date.
 */
export function readPublishedAt({ published_at, published }: JsonObject): number | undefined {
  const text = published_at ?? published
  const at = typeof text === 'string' && /^\d{4}-\d\d-\d\d/.test(text) ? Date.parse(text) : 0
  return at > 0 ? at : undefined
}
