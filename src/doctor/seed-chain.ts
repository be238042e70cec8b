import { z } from 'zod'
import { PreviousExportItem } from '../admin-api/incremental-export.ts'
import { unpackExportArchive } from '../server/store/disk/export-archive.ts'
import { indexExport } from '../server/store/disk/export-index.ts'
import { readSeedFile, statSeedFile } from '../server/store/disk/seed-files.ts'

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
 * The names of the items that an export from `--after` omits, and that no export has.
 * @throws MirrorError `REQUEST_INVALID`, `CONFIGURATION`; the reason of `signal`
 */
export async function findSeedChainGaps(paths: readonly string[], signal: AbortSignal): Promise<string[]> {
  const lacking = new Map<string, string>()
  for (const path of paths) {
    for await (const { omitted } of readItems(path, signal)) {
      // Only the first records have such lists.
      if (omitted === undefined) break
      for (const { name, digest } of omitted) lacking.set(`${name} ${digest}`, name)
    }
  }
  for (const path of paths) if (lacking.size > 0) for await (const { id } of readItems(path, signal)) lacking.delete(id)
  return [...new Set(lacking.values())]
}

async function* readItems(path: string, signal: AbortSignal) {
  const file = await statSeedFile(path)
  const entries = (await indexExport(file, signal))?.entries() ?? unpackExportArchive(readSeedFile(file, signal))
  for await (const entry of entries) {
    const record = entry.kind === 'record' ? ItemRecord.safeParse(entry.document).data : undefined
    const { address, version, platform, state, refsDigest, digest = state?.digest, omitted } = record ?? {}
    if (digest) yield { id: [address, version, platform, refsDigest ?? digest].filter(Boolean).join(' '), omitted }
  }
}
