/** One page of a list; `next` is the `after` of the following page, if there is one. */
export interface ListPage<Row> {
  readonly items: readonly Row[]
  readonly next?: string | undefined
}
