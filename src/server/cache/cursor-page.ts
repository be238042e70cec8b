/** One page of a list; `next` is the `after` of the following page, if there is one. */
export interface CursorPage<Row> {
  readonly items: readonly Row[]
  readonly next?: string | undefined
}
