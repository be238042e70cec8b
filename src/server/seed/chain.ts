import { createExportRecordReader, type ExportedItemRecord } from '../../admin-api/export-records.ts'
import { damagedExportError, unpackExportArchive } from '../store/disk/export-archive.ts'
import type { ExportEntry } from '../store/export-entry.ts'
import type { IndexedSeedFile } from './export-index.ts'
import { readSeedFile, type SeedFile } from './files.ts'

/** `position` is the number of a file in the seed. */
interface Mention {
  readonly digest: string
  readonly position: number
}

/**
 * Finds the gaps in a chain of exports: the items that a file omits, and that no file has in that state or a later one.
 * Methods throw MirrorError `REQUEST_INVALID` or `CONFIGURATION`, or the reason of the signal.
 */
export class SeedChain {
  readonly #signal: AbortSignal
  /** The last omission of each item. */
  readonly #omitted = new Map<string, Mention>()
  readonly #contained = new Map<string, Mention[]>()
  /** Files without an index. Only their lists of omitted items have been read. */
  readonly #unread = new Map<number, SeedFile>()
  #count = 0

  constructor(signal: AbortSignal) {
    this.#signal = signal
  }

  /** Add the files in the order of their import. */
  async add({ file, index }: IndexedSeedFile): Promise<void> {
    const position = this.#count++
    if (index === undefined) this.#unread.set(position, file)
    for await (const { item, omitted } of readItems(index?.entries() ?? this.#unpack(file))) {
      this.#noteContained(item, position)
      // Only the first records have such lists.
      if (omitted === undefined && index === undefined) break
      for (const { name, digest } of omitted ?? []) this.#omitted.set(name, { digest, position })
    }
  }

  /**
   * The names of the items. Reading a compressed file takes long, so the result is empty if it would take one to decide
   * about items for which `isHarmless` is true.
   */
  async findGaps(isHarmless: (name: string) => Promise<boolean> = async () => false): Promise<string[]> {
    for (const [position, file] of this.#unread) {
      const verdicts = await Array.fromAsync(this.listOpenGaps(), isHarmless)
      if (!verdicts.includes(false)) return []
      for await (const { item } of readItems(this.#unpack(file))) this.#noteContained(item, position)
    }
    return this.listOpenGaps()
  }

  /** The omitted items that no file is known to have. A compressed file that was not read may have some. */
  listOpenGaps(): string[] {
    const isOpen = ([name, wanted]: [string, Mention]) =>
      !this.#contained.get(name)?.some(({ digest, position }) => digest === wanted.digest || position > wanted.position)
    return [...this.#omitted].filter(isOpen).map(([name]) => name)
  }

  #noteContained(item: ExportedItemRecord['item'], position: number): void {
    if (item === undefined) return
    const { name, digest } = item
    this.#contained.set(name, [...(this.#contained.get(name) ?? []), { digest, position }])
  }

  #unpack(file: SeedFile): AsyncIterable<ExportEntry> {
    return unpackExportArchive(readSeedFile(file, this.#signal))
  }
}

async function* readItems(entries: AsyncIterable<ExportEntry>): AsyncGenerator<ExportedItemRecord> {
  const read = createExportRecordReader(damagedExportError)
  for await (const entry of entries) {
    const record = entry.kind === 'record' ? read(entry.document) : undefined
    if (record !== undefined) yield record
  }
}
