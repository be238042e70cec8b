import { z } from 'zod'
import { page, pageQuery, time } from './common.ts'

/** `GET /usage` */
export const UsageQuery = pageQuery.extend({
  address: z.string().max(512).optional().describe('A full address, or its last segments: `hashicorp/aws`.'),
  version: z.string().max(128).optional().describe('A version, a constraint such as `< 5`, or a series such as `4.x`.'),
  caller: z.string().max(300).optional().describe('A part of the caller or project.'),
})

/** One caller that fetched one version or repository. */
export const Fetch = z.object({
  item: z.string(),
  /** The name of a token or identity, or else an IP address. */
  caller: z.string(),
  /** The project or the person that an OIDC token names, or else its subject. */
  project: z.string().nullable(),
  firstFetchedAt: time,
  lastFetchedAt: time,
})
export type Fetch = z.infer<typeof Fetch>

/** `recording` is false if `history.callers` is off. */
export const UsagePage = page(Fetch).extend({ recording: z.boolean() })
