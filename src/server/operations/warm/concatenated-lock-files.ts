/** The first line of a lock file. It follows a brace if the previous file has no final line break. */
const BEFORE_HEADER = /(?<=\n\}?)(?=\uFEFF?# This file is maintained automatically by "[\w -]+"\.\r?\n)/
const PROVIDER_BLOCK = /^[ \t]*provider[ \t]/m

/**
 * Splits the output of `cat` into its lock files, at the header that clients write. A repeated provider alone starts no
 * new file, because a bad merge looks the same, and `init` rejects that.
 */
export function splitLockFiles(text: string): string[] {
  const files: string[] = []
  let hasProvider = false
  for (const piece of text.split(BEFORE_HEADER)) {
    // Comments above a header, such as a license, belong to the same file.
    const comments = hasProvider ? '' : (files.pop() ?? '')
    files.push(comments + piece.replace(/^\uFEFF/, ''))
    hasProvider = PROVIDER_BLOCK.test(piece)
  }
  return files
}
