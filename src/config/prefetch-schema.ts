import { z } from 'zod'
import { DAY_MS } from '../base/time-units.ts'
import { durationSettingSchema, integerSettingSchema, nullAsEmptySchema } from './value-schemas.ts'

/** Which new versions are fetched before a client requests them. */
export function prefetchSectionSchema() {
  return nullAsEmptySchema(
    z.strictObject({
      usedWithin: durationSettingSchema(60_000, 3650 * DAY_MS)
        .prefault('30d')
        .describe(
          'A provider or module that a client has downloaded is checked for new versions until it has been unused for this long.',
        ),
      every: durationSettingSchema(100, 7 * DAY_MS)
        .prefault('1h')
        .describe('How often their version lists are checked.'),
      maxPercent: integerSettingSchema(1, 100)
        .prefault(10)
        .describe('The share of `archives.maxSize` for prefetched archives that no client has used yet.'),
    }),
  )
}
