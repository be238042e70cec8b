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

/** The parts of a host's pattern that match one of `allowed`, which start with a host as in a policy. */
export function narrowRepositoryGlob(pattern: string, host: string, allowed: readonly string[]): string[] {
  const whole = decodeAndCaseFoldRepositoryPath(`${host}/${pattern}`)
  const parts = allowed.flatMap((other) => intersectGlobs(whole, decodeAndCaseFoldRepositoryPath(other)))
  // Git compares URL prefixes literally, so the operator's spelling matters.
  if (parts.includes(whole)) return [pattern]
  const start = pattern.replace(/\*.*/s, '')
  const { length } = decodeAndCaseFoldRepositoryPath(`${host}/${start}`)
  return parts.map((part) => start + part.slice(length).replaceAll(/[%"\\\p{Cc}]/gu, encodeURIComponent))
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
