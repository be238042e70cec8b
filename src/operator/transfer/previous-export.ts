import { createReadStream } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { json } from 'node:stream/consumers'
import { z } from 'zod'
import { MAX_PREVIOUS_ITEMS, PreviousExportItem } from '../../admin-api/incremental-export.ts'
import { getErrorMessage } from '../../base/errors.ts'
import { ByteReader } from '../../base/files/byte-reader.ts'
import { decompress, startsWithGzipOrZstd } from '../../base/files/decompress.ts'
import { readTarEntries } from '../../base/files/tar.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'

/** The limit of an import. */
const MAX_RECORD_BYTES = 4_000_000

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

/**
 * The items that the export `file` contains or lists as omitted. `output` is the export that follows it.
 * @throws CommandError
 */
export async function readPreviousExport(file: string, output: string): Promise<PreviousExportItem[]> {
  const [previous, next] = await Promise.all([file, output].map((path) => realpath(path).catch(() => undefined)))
  if (previous !== undefined && previous === next)
    throw cliUsageError(`${output} would replace the export that has its omitted items; give the new file another name`)
  const items: PreviousExportItem[] = []
  try {
    for await (const item of listItems(file)) if (items.length < MAX_PREVIOUS_ITEMS) items.push(item)
  } catch (cause) {
    const advice = 'name a complete export, which may be compressed with gzip or zstd, or leave out --after'
    throw new CommandError(`cannot read the previous export ${file}: ${getErrorMessage(cause)}; ${advice}`, { cause })
  }
  return items
}

async function* listItems(file: string): AsyncGenerator<PreviousExportItem> {
  const invalid = (cause?: unknown) => new Error('it is damaged, incomplete or not an export', { cause })
  using reader = new ByteReader(createReadStream(file))
  const tar = (await startsWithGzipOrZstd(reader)) ? decompress(reader) : reader.read()
  let release: z.infer<typeof ExportRecord>['platforms']
  let last: string | undefined
  for await (const { name: path, isFile, size, content } of readTarEntries(tar, invalid)) {
    last = path
    if (!isFile || !path.startsWith('records/')) continue
    const record = ExportRecord.safeParse(size > MAX_RECORD_BYTES || (await json(content).catch(invalid))).data
    if (record === undefined) throw invalid()
    const { address, version, platform, digest, refsDigest, state, omitted = [] } = record
    const name = [address, version, platform].filter(Boolean).join(' ')
    release = record.platforms ?? release
    yield* omitted
    if (refsDigest !== undefined) yield { name, digest: refsDigest }
    else if (state !== undefined)
      yield {
        name,
        digest: state.digest,
        tarDigest: state.tarDigest,
        seenAt: Date.parse(state.fetchedAt ?? state.cachedAt),
      }
    else if (platform !== undefined && digest !== undefined)
      yield {
        name,
        digest,
        ...(release?.[platform]?.authentication.rule !== 'signed-checksums' && { isUnsigned: true }),
      }
  }
  if (last !== 'format') throw invalid()
}
