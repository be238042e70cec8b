import { toOneLine } from '../../base/one-line.ts'

export interface TextTableColumn<Row> {
  readonly title: string
  /** For numbers. */
  readonly align?: 'right'
  readonly cell: (row: Row) => string
}

/** A table that is printed page by page. Columns widen to fit new rows, and never shrink. */
export class TextTable<Row> {
  readonly #columns: readonly TextTableColumn<Row>[]
  readonly #widths: number[]
  #hasTitles = false

  constructor(columns: readonly TextTableColumn<Row>[]) {
    this.#columns = columns
    this.#widths = columns.map(({ title }) => title.length)
  }

  /** Formats these rows, with the header before the table's first row. Returns no lines for no rows. */
  format(rows: readonly Row[]): string[] {
    if (rows.length === 0) return []
    const lines = rows.map((row) => this.#columns.map(({ cell }) => toOneLine(cell(row))))
    for (const cells of lines) {
      for (const [index, cell] of cells.entries()) {
        this.#widths[index] = Math.max(this.#widths[index] ?? 0, countCodePoints(cell))
      }
    }
    if (!this.#hasTitles) lines.unshift(this.#columns.map(({ title }) => title))
    this.#hasTitles = true
    return lines.map((cells) => this.#formatLine(cells))
  }

  #formatLine(cells: readonly string[]): string {
    const padded = cells.map((cell, index) => {
      const space = ' '.repeat(Math.max(0, (this.#widths[index] ?? 0) - countCodePoints(cell)))
      return this.#columns[index]?.align === 'right' ? space + cell : cell + space
    })
    return padded.join('  ').trimEnd()
  }
}

function countCodePoints(text: string): number {
  return Array.from(text).length
}
