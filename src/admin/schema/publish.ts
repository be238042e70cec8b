import { z } from 'zod'

/** `POST /publish` */
export const PublishQuery = z.strictObject({
  /** `HOST/NAMESPACE/TYPE` or `HOST/NAMESPACE/NAME/SYSTEM`. */
  address: z.string().max(600),
  /** Required for a module. The file names of a provider have it. */
  version: z.string().max(130).optional(),
  /** Publishes a release that looks broken. */
  force: z.enum(['true', 'false']).optional(),
})

/** `POST /publish`. `unchanged`: the version was already published with the same files. */
export const PublishResult = z.object({
  address: z.string(),
  version: z.string(),
  outcome: z.enum(['published', 'unchanged']),
  /** Empty for a module. */
  platforms: z.array(z.string()),
  warnings: z.array(z.string()),
})
export type PublishResult = z.infer<typeof PublishResult>
