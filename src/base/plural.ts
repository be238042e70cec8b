/** `1 version`, `1284 versions`, `2 repositories`. `number` is how the count is written. */
export function pluralize(count: number, noun: string, number = String(count)): string {
  return `${number} ${count === 1 ? noun : `${noun.replace(/(?<![aeiou])y$/, 'ie')}s`}`
}
