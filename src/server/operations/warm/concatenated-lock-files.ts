/** The first line of a lock file. It follows a brace if the previous file has no final line break. */
const BEFORE_HEADER = /(?<=\n\}?[ \t]{0,8})(?=\uFEFF?# This file is maintained automatically by "[\w -]+"\.[ \t]*\r?\n)/
const BLOCK_COMMENT_MARK = /^[ \t]*\/\*|\*\//gm
const PROVIDER_BLOCK = /^[ \t]*provider[ \t]/m

/**
 * Splits the output of `cat` into its lock files, at the header that clients write. A repeated provider alone starts no
 * new file, because a bad merge looks the same, and `init` rejects that.
 */
export function splitLockFiles(text: string): string[] {
  const files: string[] = []
  let hasProvider = false
  let isInComment = false
  for (const piece of text.split(BEFORE_HEADER)) {
    // Comments above a header, such as a license, belong to the same file.
    const startsFile = hasProvider && !isInComment
    const above = startsFile ? '' : (files.pop() ?? '')
    files.push(above + piece.replace(/^\uFEFF/, ''))
    hasProvider = PROVIDER_BLOCK.test(piece)
    for (const [mark] of piece.matchAll(BLOCK_COMMENT_MARK)) isInComment = mark !== '*/'
  }
  return files
}
