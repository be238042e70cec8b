import { posix } from 'node:path'

/** Far deeper than any real module. Links can make deeper paths than an archive or a repository can contain. */
export const MAX_MODULE_DEPTH = 256

/**
 * The target of each link that does not lead to a file, by the path of the link. Neither path goes through a link. A
 * target may be missing, such as a directory of a git submodule.
 */
export type DirectoryLinks = ReadonlyMap<string, string>

/** The path that a normalized path leads to in a checkout. The top directory has the empty path. */
export function followDirectoryLinks(links: DirectoryLinks, path: string): string {
  const names = path.split('/')
  if (names.length > MAX_MODULE_DEPTH) return path
  let real = ''
  for (const name of names) {
    const next = real === '' ? name : `${real}/${name}`
    real = links.get(next) ?? next
  }
  return real
}

/** The same links, once the enclosing directory `top` is removed from all paths. */
export function stripTopFromDirectoryLinks(links: DirectoryLinks, top: string): DirectoryLinks {
  const strip = (path: string) => posix.relative(`/${top}`, `/${path}`)
  return new Map(Array.from(links, ([path, target]) => [strip(path), strip(target)]))
}
