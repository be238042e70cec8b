import { z } from 'zod'
import { PreviousExportItem } from '../admin-api/incremental-export.ts'
import { unpackExportArchive } from '../server/store/disk/export-archive.ts'
import { indexExport } from '../server/store/disk/export-index.ts'
import { readSeedFile, type SeedFile, statSeedFile } from '../server/store/disk/seed-files.ts'
import type { ExportEntry } from '../server/store/export-entry.ts'

const ItemRecord = z
  .object({
    address: z.string(),
    version: z.string(),
    platform: z.string(),
    digest: z.string(),
    refsDigest: z.string(),
    state: z.object({ digest: z.string() }),
    omitted: z.array(PreviousExportItem),
  })
  .partial()

/**
 * The names of the items that an export from `--after` omits, and that no export has in that state or a later one.
 * @throws MirrorError `REQUEST_INVALID`, `CONFIGURATION`; the reason of `signal`
 */
export async function findSeedChainGaps(paths: readonly string[], signal: AbortSignal): Promise<string[]> {
  const files = await Promise.all(paths.map(statSeedFile))
  const read = (file: SeedFile) => unpackExportArchive(readSeedFile(file, signal))
  const lacking = new Map<string, { digest: string; position: number }>()
  for (const [position, file] of files.entries()) {
    for await (const { omitted } of toItems(read(file))) {
      // Only the first records have such lists.
      if (omitted === undefined) break
      for (const { name, digest } of omitted) lacking.set(name, { digest, position })
    }
  }
  for (const [position, file] of files.entries()) {
    if (lacking.size === 0) break
    for await (const { name, digest } of toItems((await indexExport(file, signal))?.entries() ?? read(file))) {
      const wanted = lacking.get(name)
      if (wanted && (wanted.digest === digest || wanted.position < position)) lacking.delete(name)
    }
  }
  return [...lacking.keys()]
}

async function* toItems(entries: AsyncIterable<ExportEntry>) {
  for await (const entry of entries) {
    const record = entry.kind === 'record' ? ItemRecord.safeParse(entry.document).data : undefined
    const { address, version, platform, state, refsDigest, digest = state?.digest, omitted } = record ?? {}
    if (digest)
      yield { name: [address, version, platform].filter(Boolean).join(' '), digest: refsDigest ?? digest, omitted }
  }
}
