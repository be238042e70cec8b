import type { DeepReadonly } from '../../admin-api/common.ts'
import type { CursorPage } from '../cache/cursor-page.ts'
import type { BucketInventoryPage } from '../operations/list/cached-item-lister.ts'
import type { PaginationOptions } from './operations.ts'
import { asMutable } from './route.ts'

/** The page that a client requests. `cursor` is the opaque `next` value of the previous page. */
interface PageQuery {
  readonly cursor?: string | undefined
  readonly limit: number
}

/** Decodes the cursor. A cursor that the mirror never issued is not an error: it decodes to some name too. */
export function toPaginationOptions({ cursor, limit }: PageQuery): PaginationOptions {
  return { limit, ...(cursor === undefined ? {} : { after: Buffer.from(cursor, 'base64url').toString() }) }
}

/** Like `toPaginatedResponse`, for a page of the bucket's contents. */
export function toFleetInventoryPageResponse<Item>({ indexedAt, usageLagSeconds, ...page }: BucketInventoryPage<Item>) {
  return { ...toPaginatedResponse<Item>(page as CursorPage<DeepReadonly<Item>>), indexedAt, usageLagSeconds }
}

/** Builds the response body for a page, with the name to continue after encoded as a cursor. */
export function toPaginatedResponse<Item>({ items, next }: CursorPage<DeepReadonly<Item>>): {
  items: Item[]
  next: string | null
} {
  const cursor = next === undefined ? null : Buffer.from(next).toString('base64url')
  return { items: items.map((item) => asMutable<Item>(item)), next: cursor }
}
