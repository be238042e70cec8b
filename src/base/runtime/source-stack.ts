import { readFileSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { tryOrUndefined } from '../errors.ts'

const BUNDLE_POSITION = /(file:\/\/[^\s()]+\.js):(\d+):(\d+)/g

const maps = new Map<string, SourceMap | undefined>()

/**
 * Maps a stack trace from the bundle to the sources: `src/server/startup/server.ts:10:5`. Maps load only when a bug is
 * reported, whereas `--enable-source-maps` would cost every start 6 MB. Positions without a map stay unchanged.
 */
export function applySourceMapsToStackTrace(stack: string): string {
  return stack.replaceAll(BUNDLE_POSITION, (position: string, url: string, line: string, column: string) => {
    const origin = findMap(url)?.findOrigin(Number(line), Number(column))
    if (origin === undefined || !('fileName' in origin)) return position
    return `${origin.fileName.replace(/^(\.\.\/)+/, '')}:${origin.lineNumber}:${origin.columnNumber}`
  })
}

function findMap(url: string): SourceMap | undefined {
  const read = () => new SourceMap(JSON.parse(readFileSync(new URL(`${url}.map`), 'utf8')))
  if (!maps.has(url)) maps.set(url, tryOrUndefined(read))
  return maps.get(url)
}
