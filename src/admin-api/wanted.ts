import { z } from 'zod'
import { adminApiTimestampSchema } from './common.ts'

/** Something that callers needed, and that the mirror does not have. */
export const WantedItem = z.object({
  /** In the format of `warm --from-file`. */
  line: z.string(),
  /** Projects, or else names of tokens or IP addresses. Empty if `history.callers` is off. */
  callers: z.array(z.string()),
  lastRequestedAt: adminApiTimestampSchema,
  /** Set if no caller named a version or ref, so that the line may fetch another than the one they need. */
  isGuess: z.boolean().optional(),
})
export type WantedItem = z.infer<typeof WantedItem>

/** An item whose version list callers requested, without fetching a version in that run. They may need another one. */
export const UnfetchedItem = WantedItem.pick({ callers: true, lastRequestedAt: true }).extend({ address: z.string() })
export type UnfetchedItem = z.infer<typeof UnfetchedItem>

/** `GET /wanted`. The lists are bounded, so they have no pages. */
export const WantedList = z.object({
  items: z.array(WantedItem),
  /** Only at a sealed mirror, for the last 7 days, newest first. Empty if `history.callers` is off. */
  listedWithoutFetch: z.array(UnfetchedItem).optional(),
})
export type WantedList = z.infer<typeof WantedList>

/** `DELETE /wanted`. Without `lines`, all entries are removed. */
export const ClearWantedRequest = z.strictObject({ lines: z.array(z.string()).optional() })
