/** A label with one or several values. */
export type TerminalLabeledValue = readonly [name: string, value: string | readonly string[] | undefined]

/** Formats two columns, with one value per line. Omits labels whose value is undefined or an empty list. */
export function formatTerminalLabeledValues(rows: readonly TerminalLabeledValue[]): string[] {
  const shown = rows.flatMap(([name, value]) => {
    if (value === undefined) return []
    const values = typeof value === 'string' ? [value] : value
    return values.length === 0 ? [] : [{ name, values }]
  })
  const width = Math.max(0, ...shown.map(({ name }) => name.length)) + 2
  return shown.flatMap(({ name, values }) =>
    values.map((value, index) => `${(index === 0 ? name : '').padEnd(width)}${value}`),
  )
}
