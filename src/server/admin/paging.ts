import type { Fixed } from '../../admin-api/common.ts'
import type { ListPage } from '../cache/list-page.ts'
import type { PageRequest } from './operations.ts'
import { plain } from './route.ts'

/** The page that a client requests: `cursor` is what it was given as `next`, and nothing else to it. */
interface PageQuery {
  readonly cursor?: string | undefined
  readonly limit: number
}

/** Which part of a list a client requests. A cursor that we never gave is one like any other: behind some name. */
export function pageRequest({ cursor, limit }: PageQuery): PageRequest {
  return { limit, ...(cursor === undefined ? {} : { after: Buffer.from(cursor, 'base64url').toString() }) }
}

/** As `pageOf`, for a page of the bucket. */
export function fleetPageOf<Item>(page: ListPage<Item> & { readonly indexedAt: string }) {
  return { ...pageOf<Item>(page as ListPage<Fixed<Item>>), indexedAt: page.indexedAt }
}

/** The document of a part of a list that continues after a name. */
export function pageOf<Item>({ items, next }: ListPage<Fixed<Item>>): { items: Item[]; next: string | null } {
  const cursor = next === undefined ? null : Buffer.from(next).toString('base64url')
  return { items: items.map((item) => plain<Item>(item)), next: cursor }
}
