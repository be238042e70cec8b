import { z } from 'zod'

/** An operation that counts as a use of an item for eviction, although no client requested the item. */
export const UsingOperation = z.enum(['warm', 'import'])
export type UsingOperation = z.infer<typeof UsingOperation>

/** Adds the operation to the formatted time of a last use, such as `2 min ago (warm)`. */
export function labelLastUse(time: string, lastUsedBy: UsingOperation | undefined): string {
  return lastUsedBy === undefined ? time : `${time} (${lastUsedBy})`
}
