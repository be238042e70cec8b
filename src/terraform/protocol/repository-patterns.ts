import { matchesGlob } from './glob.ts'
import { comparablePath, httpsPrefixOf, isPublicGitHost, type RepositoryAddress } from './repository-address.ts'

/** Whether one of the patterns of a host matches a repository. */
export function matchesRepository(
  patterns: readonly string[],
  { host, path }: RepositoryAddress,
  { caseSensitive = false } = {},
): boolean {
  const options = { caseSensitive: caseSensitive && !isPublicGitHost(host) }
  return patterns.some((pattern) => matchesGlob(comparablePath(pattern, options), comparablePath(path, options)))
}

/** The part of a pattern that is below a path with a final slash. Undefined if there is none. */
export function narrowToPath(pattern: string, { host, path }: RepositoryAddress): string | undefined {
  const directories = comparablePath(httpsPrefixOf(host, path)).split('/').slice(0, -1)
  const parts = comparablePath(pattern).split('/')
  for (const [index, directory] of directories.entries()) {
    const [part = '', ...rest] = parts.slice(index)
    const open = part.indexOf('**')
    if (!matchesGlob(open < 0 ? part : part.slice(0, open + 2), directory)) return undefined
    if (open >= 0) return [...directories, part.slice(open), ...rest].join('/')
  }
  return parts.length > directories.length ? [...directories, ...parts.slice(directories.length)].join('/') : undefined
}
