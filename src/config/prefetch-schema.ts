import { z } from 'zod'
import { DAY, entry, time, wholeNumber } from './value-kinds.ts'

/** Which new versions are fetched before a client requests them. */
export function prefetch() {
  return entry(
    z.strictObject({
      usedWithin: time(60_000, 3650 * DAY)
        .prefault('30d')
        .describe('Providers and modules are watched for this long after a client last downloaded them.'),
      every: time(100, 7 * DAY)
        .prefault('1h')
        .describe('How often their version lists are checked.'),
      maxPercent: wholeNumber(1, 100)
        .prefault(10)
        .describe('The share of `archives.maxSize` for prefetched archives that no client has used yet.'),
    }),
  )
}
