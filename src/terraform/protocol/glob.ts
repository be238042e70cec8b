/** Whether a pattern matches the whole text. `*` stands for any text without `/`, `**` for any text. */
export function matchesGlob(pattern: string, text: string): boolean {
  const parts = pattern.replaceAll(/[\\^$.+?()[\]{}|]/g, '\\$&').split('**')
  return new RegExp(`^${parts.map((part) => part.replaceAll('*', '[^/]*')).join('.*')}$`, 's').test(text)
}

/** True if a text that matches the pattern `narrow` certainly matches `wide`. */
export function isGlobSuperset(wide: string, narrow: string | undefined): boolean {
  return wide === narrow || (narrow !== undefined && !narrow.includes('**') && matchesGlob(wide, narrow))
}
