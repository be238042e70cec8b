/** Every cell repeats its label. */
const MAX_LABEL_LENGTH = 40
const MAX_SHORT_LENGTH = 10
const MIN_LONG_LENGTH = 36
/** A row's start, a header cell's start, or a data cell's start with its content. */
const ROW_OR_CELL = /<t[rh]\b|<td\b(?=[^>]*>(.*?)<\/?t[dhr]\b)/gs

/** True if the HTML of a cell has so much text that its column needs the class `long`, a larger minimum width. */
export function hasLongText(content: string): boolean {
  return stripTags(content).length >= MIN_LONG_LENGTH
}

/**
 * Gives each cell of sanitized HTML a class for the length of its text. Also labels it with the title of its column,
 * because phones stack the cells.
 */
export function annotateTableCells(content: string): string {
  return content.replaceAll(/<table.*?<\/table>/gs, (table) => {
    const head = table.slice(0, table.indexOf('</thead>') + 1)
    const labels = (head.match(/<th\b.*?<\/th>/gs) ?? []).map(toLabel)
    let column = 0
    return table.replaceAll(ROW_OR_CELL, (tag, cell: string | undefined) => {
      column = tag === '<tr' ? 0 : column + 1
      if (cell === undefined) return tag
      const label = labels[column - 1]
      return `<td${formatLengthClass(cell)}${label ? ` data-label="${label}"` : ''}`
    })
  })
}

function formatLengthClass(content: string): string {
  if (hasLongText(content)) return ' class="long"'
  return stripTags(content).length <= MAX_SHORT_LENGTH ? ' class="short"' : ''
}

function toLabel(title: string): string {
  return stripTags(title).replaceAll('"', '').slice(0, MAX_LABEL_LENGTH)
}

function stripTags(content: string): string {
  return content.replaceAll(/<[^>]*>/g, '')
}
