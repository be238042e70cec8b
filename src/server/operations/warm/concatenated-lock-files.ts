/** The start of a line, or the place after a brace if the previous file has no final line break. */
const LINE_START = /(?<=^|\n(?<brace>\})?)[ \t]*/
const HEADER = /(?<header># This file is maintained automatically by "[\w -]+"\.[ \t]*\r?(?=\n))/
const PROVIDER = /provider[ \t]+"(?<provider>[^"\n]*)"/
const COMMENT_START = /(?<commentStart>\/\*)/
const COMMENT_END = /(?<commentEnd>\*\/)/
const MARK = new RegExp(
  `${LINE_START.source}(?:${HEADER.source}|${PROVIDER.source}|${COMMENT_START.source})|${COMMENT_END.source}`,
  'g',
)

/**
 * Splits the output of `cat` into its lock files, at the header that clients write. Terragrunt's provider cache writes
 * no header, so a repeated provider starts a new file too.
 */
export function splitLockFiles(joined: string): string[] {
  const text = joined.replaceAll('\uFEFF', '')
  const starts = [0]
  const providers = new Set<string>()
  let isInComment = false
  for (const { index, groups = {} } of text.matchAll(MARK)) {
    const { brace, header, provider, commentStart, commentEnd } = groups
    if (commentStart ?? commentEnd) isInComment = commentStart !== undefined
    if (isInComment) continue
    // Comments above the first header, such as a license, belong to the same file.
    const isNextHeader = header !== undefined && providers.size > 0
    const isRepeated = provider !== undefined && providers.has(provider)
    const followsLastLine = provider !== undefined && brace !== undefined
    if (isNextHeader || isRepeated || followsLastLine) {
      starts.push(index)
      providers.clear()
    }
    if (provider !== undefined) providers.add(provider)
  }
  return starts.map((start, n) => text.slice(start, starts[n + 1]))
}
