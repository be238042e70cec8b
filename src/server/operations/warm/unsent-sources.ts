import type { WarmCoverageGap } from './parsed-warm-request.ts'

/**
 * Reports each Terragrunt source without configuration that lies above all the files that were sent. It may have only
 * subdirectories, but its own files may also have been left out.
 */
export function listUnsentSources(sent: readonly string[], sources: Iterable<string>): WarmCoverageGap[] {
  return [...sources]
    .filter((source) => isAboveAll(source, sent))
    .map((source) => ({
      file: source || '.',
      reason: 'a Terragrunt unit has this directory as its source, but only files below it were sent',
      remedy: 'Send the files of that directory too, or any empty file if it has none. Or use "terramirror warm".',
    }))
}

/** True if the directory is outside of the request's top directory, or if one of its subdirectories has all paths. */
function isAboveAll(directory: string, paths: readonly string[]): boolean {
  if (directory.endsWith('..')) return true
  const prefix = directory === '' ? '' : `${directory}/`
  const [subdirectory] = paths[0]?.slice(prefix.length).split('/') ?? []
  return paths.every((path) => path.startsWith(`${prefix}${subdirectory}/`))
}
