import { styleText } from 'node:util'

/** What stands out in a command's output: marks at the start of a line, and the titles of a table. */
const STYLES = [
  { pattern: /^(?:WRONG|!|failed|refused|notPublished)(?= )/gm, style: 'red' },
  { pattern: /^warning(?= )/gm, style: 'yellow' },
  { pattern: /^ok(?= )/gm, style: 'green' },
  { pattern: /^[A-Z]+(?: [A-Z]+)*(?: {2,}[A-Z]+(?: [A-Z]+)*)+$/gm, style: 'bold' },
] as const

/** Colors text for standard output, where that is a terminal that shows colors, and `NO_COLOR` is not set. */
export function colorize(text: string): string {
  const { stdout } = process
  return STYLES.reduce(
    (colored, { pattern, style }) => colored.replace(pattern, (mark) => styleText(style, mark, { stream: stdout })),
    text,
  )
}
