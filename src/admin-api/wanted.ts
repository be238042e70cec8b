import { z } from 'zod'
import { adminApiTimestampSchema } from './common.ts'

/** Something that callers needed, and that the mirror does not have. */
export const WantedItem = z.object({
  /** In the format of `warm --from-file`. */
  line: z.string(),
  /** Projects, or else names of tokens or IP addresses. Empty if `history.callers` is off. */
  callers: z.array(z.string()),
  lastRequestedAt: adminApiTimestampSchema,
})
export type WantedItem = z.infer<typeof WantedItem>

/** `GET /wanted`. The list is bounded, so it has no pages. */
export const WantedList = z.object({ items: z.array(WantedItem) })

/** `DELETE /wanted`. Without `lines`, all entries are removed. */
export const ClearWantedRequest = z.strictObject({ lines: z.array(z.string()).optional() })
