import { type ExportedItemRecord, readExportRecords } from '../../admin-api/export-records.ts'
import { damagedExportError, unpackExportArchive } from '../store/disk/export-archive.ts'
import type { ExportEntry } from '../store/export-entry.ts'
import { indexExport } from './export-index.ts'
import { readSeedFile, type SeedFile, statSeedFile } from './files.ts'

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
    for await (const { item } of toItems((await indexExport(file, signal))?.entries() ?? read(file))) {
      const wanted = item && lacking.get(item.name)
      if (wanted && (wanted.digest === item.digest || wanted.position < position)) lacking.delete(item.name)
    }
  }
  return [...lacking.keys()]
}

function toItems(entries: AsyncIterable<ExportEntry>): AsyncIterable<ExportedItemRecord> {
  const documents = async function* () {
    for await (const entry of entries) if (entry.kind === 'record') yield entry.document
  }
  return readExportRecords(documents(), damagedExportError)
}
