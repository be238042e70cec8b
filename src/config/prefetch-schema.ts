import { z } from 'zod'
import { durationSettingSchema, integerSettingSchema, MS_PER_DAY, nullAsEmptySchema } from './value-schemas.ts'

/** Which new versions are fetched before a client requests them. */
export function prefetchSectionSchema() {
  return nullAsEmptySchema(
    z.strictObject({
      usedWithin: durationSettingSchema(60_000, 3650 * MS_PER_DAY)
        .prefault('30d')
        .describe(
          'Providers and modules are watched for this long after their last use, once a client has downloaded them.',
        ),
      every: durationSettingSchema(100, 7 * MS_PER_DAY)
        .prefault('1h')
        .describe('How often their version lists are checked.'),
      maxPercent: integerSettingSchema(1, 100)
        .prefault(10)
        .describe('The share of `archives.maxSize` for prefetched archives that no client has used yet.'),
    }),
  )
}
