import { readFileSync } from 'node:fs'

/**
 * The files that we ship, from `files` in the `package.json` below `root`, without the leading `/` that anchors them
 * for npm. Only the bundle's are patterns. Nothing else may be packed or served, because `root` may be a clone that
 * also holds an operator's settings and secrets.
 * @throws plain system errors
 */
export function readShippedPaths(root: URL): string[] {
  const { files } = JSON.parse(readFileSync(new URL('package.json', root), 'utf8')) as { files: string[] }
  return files.map((path) => path.replace(/^\//, ''))
}
