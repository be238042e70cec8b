/**
 * The result of `posix.join`, in linear time. Node.js copies the path so far for each `..`, which takes many seconds
 * for a megabyte. With one argument, it normalizes that path.
 */
export function joinPosixPath(...parts: readonly string[]): string {
  const path = parts.filter((part) => part !== '').join('/')
  const root = path.startsWith('/') ? '/' : ''
  const names: string[] = []
  for (const name of path.split('/')) {
    if (name === '' || name === '.') continue
    const hasParent = names.length > 0 && names.at(-1) !== '..'
    if (name !== '..') names.push(name)
    else if (hasParent) names.pop()
    else if (root === '') names.push(name)
  }
  const joined = root + names.join('/') || '.'
  return path.endsWith('/') && joined !== '/' ? `${joined}/` : joined
}
