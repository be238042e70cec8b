import { z } from 'zod'
import { PreviousExportItem } from './incremental-export.ts'

/** The keys that identify an item, in the records of releases, packages, modules and bundles. */
const ExportRecord = z
  .object({
    version: z.string(),
    platform: z.string(),
    digest: z.string(),
    refsDigest: z.string(),
    platforms: z.record(z.string(), z.object({ authentication: z.object({ rule: z.string() }) })),
    state: z.object({
      digest: z.string(),
      tarDigest: z.string(),
      cachedAt: z.string(),
      fetchedAt: z.string().optional(),
    }),
    omitted: z.array(PreviousExportItem),
  })
  .partial()
  .extend({ address: z.string() })
type ExportRecord = z.infer<typeof ExportRecord>

/** What the record of one item in an export says. */
export interface ExportedItemRecord {
  /** Undefined for a repository in an export of 1.0, which does not record its refs. */
  readonly item: PreviousExportItem | undefined
  /** Only the first items of an export from `--after` have such lists. */
  readonly omitted: readonly PreviousExportItem[] | undefined
}

/**
 * Reads the records of an export, which must come in their order.
 * @throws `invalid()` for a record that no mirror writes; the errors of `documents`
 */
export async function* readExportRecords(
  documents: AsyncIterable<unknown>,
  invalid: () => Error,
): AsyncGenerator<ExportedItemRecord> {
  let release: ExportRecord['platforms']
  for await (const document of documents) {
    const record = ExportRecord.safeParse(document).data
    if (record === undefined) throw invalid()
    if (record.platforms !== undefined) release = record.platforms
    else yield { item: toItem(record, release), omitted: record.omitted }
  }
}

/** `release` has the platforms of the last release, which precedes its packages. */
function toItem(record: ExportRecord, release: ExportRecord['platforms']): PreviousExportItem | undefined {
  const { address, version, platform, digest, refsDigest, state } = record
  const name = [address, version, platform].filter(Boolean).join(' ')
  if (refsDigest !== undefined) return { name, digest: refsDigest }
  if (state !== undefined) {
    const seenAt = Date.parse(state.fetchedAt ?? state.cachedAt)
    return { name, digest: state.digest, tarDigest: state.tarDigest, seenAt }
  }
  if (platform === undefined || digest === undefined) return undefined
  const isSigned = release?.[platform]?.authentication.rule === 'signed-checksums'
  return { name, digest, ...(!isSigned && { isUnsigned: true }) }
}
