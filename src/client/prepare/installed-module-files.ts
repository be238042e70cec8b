import { realpathSync } from 'node:fs'
import { isAbsolute, join, relative, resolve, sep } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { type SourceDirectory, SourceTree } from '../../terraform/hcl/source-tree.ts'
import type { ParsedInitCommand } from './init-command.ts'

/**
 * The installed module at `path`, in a tree that has only the files of its package. Its code is someone else's, and
 * what it computes from a file would reach the output and the mirror's log. Undefined if `path` is in no package.
 * `tree` and `path` are relative to the root module.
 */
export function openInstalledModule(
  { directory: root, dataDirectory }: Pick<ParsedInitCommand, 'directory' | 'dataDirectory'>,
  { tree, path }: SourceDirectory,
): SourceDirectory | undefined {
  const packages = resolve(dataDirectory, 'modules')
  const [key] = splitPathBelow(packages, resolve(root, path)) ?? []
  const top = key && findRealPath(join(packages, key))
  if (!top) return undefined
  const isInPackage = (file: string): boolean => {
    // A package can contain symbolic links to anywhere.
    const real = findRealPath(join(root, file))
    const names = real === undefined ? undefined : splitPathBelow(top, real)
    // A clone's configuration can have the user's login.
    return names !== undefined && !names.some((name) => name.toLowerCase() === '.git')
  }
  const files = {
    list: async (directory: string) => (isInPackage(directory) ? await tree.files.list(directory) : undefined),
    read: (file: string) => (isInPackage(file) ? tree.files.read(file) : undefined),
  }
  return { tree: new SourceTree(files, tree), path }
}

/** The names that lead from `directory` to `path`. Undefined if it is outside. */
function splitPathBelow(directory: string, path: string): string[] | undefined {
  const route = relative(directory, path)
  const names = route.split(sep)
  return isAbsolute(route) || names[0] === '..' ? undefined : names
}

function findRealPath(path: string): string | undefined {
  return tryOrUndefined(() => realpathSync(path))
}
