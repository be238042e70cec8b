const MAX_LENGTH = 2_048

/**
 * Why a request target must be rejected: excessive length, control characters, backslashes, broken percent encoding, or
 * dot segments (plain or encoded). No real client sends these. Returns undefined for a safe target. Expects the raw
 * target, before any normalization.
 */
export function findMaliciousRequestTargetReason(target: string): string | undefined {
  if (target.length > MAX_LENGTH) return `the URL is longer than ${MAX_LENGTH} characters`
  const [path = ''] = target.split('?', 1)
  if (!path.startsWith('/')) return 'the request target is not a path'
  for (const segment of path.split('/')) {
    let decoded: string
    try {
      decoded = decodeURIComponent(segment)
    } catch {
      return 'the URL has broken percent encoding'
    }
    if (decoded === '.' || decoded === '..') return 'the URL has dot segments'
    if (/[\p{Cc}/\\]/u.test(decoded)) return 'the URL has control characters or slashes inside a segment'
  }
  return undefined
}
