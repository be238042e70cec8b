import { intersectGlobs, matchesGlob } from './glob.ts'
import {
  decodeAndCaseFoldRepositoryPath,
  gitSshPathPrefixToHttps,
  isPublicGitHost,
  type RepositoryAddress,
} from './repository-address.ts'

/** Whether one of the patterns of a host matches a repository. */
export function matchesRepositoryPatterns(
  patterns: readonly string[],
  { host, path }: RepositoryAddress,
  { caseSensitive = false } = {},
): boolean {
  const options = { caseSensitive: caseSensitive && !isPublicGitHost(host) }
  return patterns.some((pattern) =>
    matchesGlob(decodeAndCaseFoldRepositoryPath(pattern, options), decodeAndCaseFoldRepositoryPath(path, options)),
  )
}

/**
 * The parts of a host's pattern that match one of `allowed`, which start with a host as in a policy. Git compares URL
 * prefixes literally, so each part starts as the pattern spells it, and is repeated with its rule's capitals.
 */
export function narrowRepositoryGlob(pattern: string, host: string, allowed: readonly string[]): string[] {
  const whole = decodeAndCaseFoldRepositoryPath(`${host}/${pattern}`)
  const overlaps = allowed.flatMap((rule) =>
    intersectGlobs(whole, decodeAndCaseFoldRepositoryPath(rule)).map((part) => ({ rule, part })),
  )
  if (overlaps.some(({ part }) => part === whole)) return [pattern]
  return overlaps.flatMap(({ rule, part }) => {
    const starts = [getLiteralStart(pattern)]
    const ruleStart = getLiteralStart(rule.slice(rule.indexOf('/') + 1))
    if (ruleStart !== ruleStart.toLowerCase()) starts.push(ruleStart)
    return starts.map((start) => {
      const { length } = decodeAndCaseFoldRepositoryPath(`${host}/${start}`)
      return start + part.slice(length).replaceAll(/[%"\\\p{Cc}]/gu, encodeURIComponent)
    })
  })
}

function getLiteralStart(pattern: string): string {
  return pattern.replace(/\*.*/s, '')
}

/** The part of a pattern that is below a path with a final slash. Undefined if there is none. */
export function narrowRepositoryGlobToPrefix(pattern: string, { host, path }: RepositoryAddress): string | undefined {
  const directories = decodeAndCaseFoldRepositoryPath(gitSshPathPrefixToHttps(host, path)).split('/').slice(0, -1)
  const parts = decodeAndCaseFoldRepositoryPath(pattern).split('/')
  for (const [index, directory] of directories.entries()) {
    const [part = '', ...rest] = parts.slice(index)
    const open = part.indexOf('**')
    if (!matchesGlob(open < 0 ? part : part.slice(0, open + 2), directory)) return undefined
    if (open >= 0) return [...directories, part.slice(open), ...rest].join('/')
  }
  return parts.length > directories.length ? [...directories, ...parts.slice(directories.length)].join('/') : undefined
}
