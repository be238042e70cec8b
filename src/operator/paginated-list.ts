import { print, printNotice, printRaw } from '../command-line/terminal/output.ts'
import { formatTerminalJson } from '../command-line/terminal/sanitize.ts'
import { TextTable, type TextTableColumn } from '../command-line/terminal/table.ts'
import type { AdminListPage } from './api/client.ts'
import { warnIfBucketIndexStale } from './commands/fleet-option.ts'

export interface PrintListOptions<Item> {
  /** One JSON document, `{ "items": […], "next": … }`, instead of a table. */
  readonly json: boolean
  /** Every page, not only the first. */
  readonly all: boolean
  /** Whether the command has the option `--cursor`. */
  readonly hasCursor?: boolean
  readonly columns: readonly TextTableColumn<Item>[]
  /** The message on standard error if the list is empty. */
  readonly empty: string
  /** Converts an item for the JSON document. */
  readonly toJson?: (item: Item) => unknown
  /** More keys for the JSON document. */
  readonly extra?: object
}

/**
 * Prints each page as it arrives, so that the list need not fit in memory and the reader can close the pipe early.
 * @throws the same errors as `print`, or any error from `pages`
 */
export async function printPaginatedList<Item>(
  pages: AsyncIterable<AdminListPage<Item>> | Iterable<AdminListPage<Item>>,
  options: PrintListOptions<Item>,
): Promise<void> {
  const { json, all, hasCursor, columns, empty, extra, toJson = (item) => item } = options
  const table = new TextTable(columns)
  let count = 0
  let next: string | null = null
  for await (const page of pages) {
    await (json ? printRaw(formatItems(page.items.map(toJson), count === 0)) : print(table.format(page.items)))
    if (count === 0 && page.replica !== undefined)
      printNotice(`this is replica ${page.replica}; the bucket may have more, which --fleet lists`)
    if (count === 0) warnIfBucketIndexStale(page.indexedAt)
    count += page.items.length
    next = page.next
    if (!all) break
  }
  if (json) await printRaw(`${count === 0 ? START : ''}\n],${formatTerminalJson({ next, ...extra }).slice(1)}\n`)
  else if (count === 0) printNotice(empty)
  else if (next !== null) {
    const orCursor = hasCursor ? `, or --cursor '${next}' for the next page` : ''
    printNotice(`there are more; use --all to list everything${orCursor}`)
  }
}

const START = '{"items":['

function formatItems(items: readonly unknown[], isFirst: boolean): string {
  const lines = items.map((item) => `\n${formatTerminalJson(item)}`)
  if (lines.length === 0) return ''
  return `${isFirst ? START : ','}${lines.join(',')}`
}
