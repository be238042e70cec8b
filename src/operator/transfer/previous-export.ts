import { createReadStream } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { MAX_PREVIOUS_ITEMS, type PreviousExportItem } from '../../admin-api/incremental-export.ts'
import { CHANGED_RELEASE_REMEDIES } from '../../admin-api/transfer.ts'
import { getErrorMessage } from '../../base/errors.ts'
import { ByteReader } from '../../base/files/byte-reader.ts'
import { decompress, startsWithGzipOrZstd } from '../../base/files/decompress.ts'
import { listFirst } from '../../base/list-first.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { type ExportVisitor, type ScannedExportItem, scanExport } from './export-scanner.ts'
import { ExportedReleases } from './exported-releases.ts'

const MAX_NAMED = 5

export interface PreviousExport {
  readonly file: string
  /** What it contains or lists as omitted. */
  readonly items: readonly PreviousExportItem[]
  readonly releases: ExportedReleases
}

/**
 * `output` is the export that follows `file`.
 * @throws CommandError
 */
export async function readPreviousExport(file: string, output: string): Promise<PreviousExport> {
  const [previous, next] = await Promise.all([file, output].map((path) => realpath(path).catch(() => undefined)))
  if (previous !== undefined && previous === next)
    throw cliUsageError(`${output} would replace the export that has its omitted items; give the new file another name`)
  const items: PreviousExportItem[] = []
  const releases = new ExportedReleases()
  const onItem = (scanned: ScannedExportItem): void => {
    const { item, omitted = [] } = scanned
    releases.add(scanned)
    // The refs would make the request too large.
    for (const { refs: _, ...each } of omitted) items.push(each)
    if (item !== undefined) items.push(item)
  }
  try {
    using reader = new ByteReader(createReadStream(file))
    const tar = (await startsWithGzipOrZstd(reader)) ? decompress(reader) : reader.read()
    for await (const _ of scanExport(tar, { onItem, invalid }));
  } catch (cause) {
    const advice = 'name a complete export, which may be compressed with gzip or zstd, or leave out --after'
    throw new CommandError(`cannot read the previous export ${file}: ${getErrorMessage(cause)}; ${advice}`, { cause })
  }
  return { file, items: items.slice(0, MAX_PREVIOUS_ITEMS), releases }
}

/**
 * Passes an export through, and warns of each release that differs from the one in `previous`. The command compares
 * them, because all release tags may not fit into a request.
 * @throws CommandError with `strict`, before the export is complete; `invalid()`; the errors of `tar`
 */
export function warnOfChangedReleases(
  tar: AsyncIterable<Uint8Array>,
  previous: PreviousExport,
  { strict, warnings, invalid }: { strict: boolean; warnings: string[] } & Pick<ExportVisitor, 'invalid'>,
): AsyncIterable<Uint8Array> {
  const releases = new ExportedReleases()
  const beforeEnd = (): void => {
    const { file } = previous
    const changed = releases.find('changed', previous.releases).map(formatParts)
    const unknown = releases.find('unknown', previous.releases).map(formatParts)
    const lines = [
      ...unknown.map((tags) => `${tags} cannot be compared with ${file}; an import rejects a tag that has moved since`),
      ...changed.map((what) => `${what} changed since ${file}, so a mirror that has imported that file will reject it`),
    ]
    if (lines.length === 0) return
    if (changed.length > 0 && !strict) lines.push(`a release has changed. ${CHANGED_RELEASE_REMEDIES}`)
    printNotice(lines)
    for (const line of lines) warnings.push(line)
    if (changed.length > 0 && strict)
      throw new CommandError(
        `the export was canceled, because a release has changed. ${CHANGED_RELEASE_REMEDIES} To export it anyway, pass --no-strict`,
      )
  }
  return scanExport(tar, { onItem: (item) => releases.add(item), beforeEnd, invalid })
}

function formatParts({ name, parts }: { name: string; parts: readonly string[] }): string {
  return `${name} ${listFirst(parts, MAX_NAMED)}`.trimEnd()
}

function invalid(cause?: unknown): Error {
  return new Error('it is damaged, incomplete or not an export', { cause })
}
