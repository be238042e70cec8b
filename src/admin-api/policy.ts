import { z } from 'zod'
import { adminApiTimestampSchema, createPaginatedSchema, paginationQuerySchema } from './common.ts'

/** `GET /policy`. Without `policy`, only the global policy is applied. */
export const PolicyHiddenItemsQuery = paginationQuerySchema.extend({
  policy: z.string().max(64).optional(),
  days: z.coerce.number().int().min(1).max(3_650).prefault(7),
})

/** Something that clients requested, and that a policy hides or would hide. */
export const PolicyHiddenItem = z.object({
  item: z.string(),
  lastRequestedAt: adminApiTimestampSchema,
  /** False if the item violates only policies with `enforce: false`. */
  enforced: z.boolean(),
  reasons: z.array(z.string()),
})
export type PolicyHiddenItem = z.infer<typeof PolicyHiddenItem>

export const PolicyHiddenItemPage = createPaginatedSchema(PolicyHiddenItem)
