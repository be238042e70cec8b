import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { hasErrorCode, MirrorError } from '../../../base/errors.ts'
import { redactUrl } from '../../../base/redaction.ts'
import type { DownloadAndVerificationObserver } from '../../cache/observer.ts'
import type { BlobStore, IncomingBlob } from '../../store/blob-store.ts'
import type { ArchiveDownloadChunk, ArchiveDownloadStream } from '../../upstream/provider-upstream.ts'
import type { InProgressArchiveDownload } from './in-progress-archive.ts'
import type { ReleasePackage } from './release-record.ts'

/**
 * When clients get the bytes of an archive that is being downloaded. `verified`: after all of it was verified.
 * `progressive`: while they arrive, except for the end of the archive.
 */
export type ArchiveDeliveryMode = 'verified' | 'progressive'

export interface ArchiveDownloadRequest {
  /** The name of the package, for messages. */
  readonly name: string
  /** The published metadata that the archive must match. */
  readonly published: ReleasePackage
  /**
   * Where the bytes come from.
   * @throws MirrorError `UPSTREAM_*`
   */
  readonly open: () => Promise<ArchiveDownloadStream>
  /** Shows how far the download is, and the bytes themselves if clients may already have them. */
  readonly progress: InProgressArchiveDownload
  /** True if clients can follow `progress`. It then keeps the file open, until the caller releases or fails it. */
  readonly hasClients: boolean
  /** Ends the download with its reason. */
  readonly signal: AbortSignal
  /** False if stored bytes with the published digest must not stand in for a download. */
  readonly mayReuse: () => Promise<boolean>
  /** Called once before the first byte is written, with the size if it is known. */
  readonly onOpen: (incoming: IncomingBlob, size: number | undefined) => void
}

/** Returns why the zip at `path` must not be unpacked, or undefined if it is safe. Throws file system errors. */
export type UnsafeZipEntryFinder = (path: string) => Promise<string | undefined>

export interface ArchiveDownloadParts {
  readonly blobs: BlobStore
  readonly delivery: ArchiveDeliveryMode
  readonly findUnsafeEntry: UnsafeZipEntryFinder
  readonly observer: DownloadAndVerificationObserver
}

/** Each download has an open file and up to 512 KB of buffers, and outlives its clients. */
const downloads = new ResourceBudget({ name: 'provider downloads (256 at a time)', total: 256, maxWaitMs: 10 * 60_000 })

/**
 * Makes sure that an archive is stored and verified; returns its size. Stored bytes that are reused
 * must be safe by the rules for this package too. The caller holds the blob.
 * @throws MirrorError `UPSTREAM_*`, `CHECKSUM_MISMATCH`, `ARCHIVE_UNSAFE`, `STORAGE_*`, `OVERLOADED`
 */
export async function downloadAndVerifyArchive(
  request: ArchiveDownloadRequest,
  parts: ArchiveDownloadParts,
): Promise<number> {
  const { name, published } = request
  await using stored = await parts.blobs.open(published.digest)
  const size = stored && (await request.mayReuse()) ? stored.size : await download(request, parts)
  await assertSafe(name, published, parts)
  return size
}

async function download(request: ArchiveDownloadRequest, parts: ArchiveDownloadParts): Promise<number> {
  const { name, published, progress } = request
  const { observer, blobs } = parts
  using _download = await downloads.acquire(1, request.signal)
  observer.downloading(1)
  try {
    // Before the archive is opened: if the disk is full, no response of the origin is left unread.
    await using incoming = await blobs.create()
    const archive = await request.open()
    request.onOpen(incoming, archive.size)
    const { archiveUrl, digest } = published
    const streamed = request.hasClients && canStreamEarly(published, parts) ? progress : undefined
    const begin = (): void => {
      progress.arrived = { bytes: 0, size: archive.size }
      streamed?.begin({ incoming, name, archiveUrl, digest, size: archive.size })
    }
    begin()
    let expected: number | undefined
    for await (const chunk of acceptIfPublished(archive, () => incoming.digest() === digest)) {
      for (const listener of progress.sizeListeners) listener(archive.size ?? incoming.size)
      request.signal.throwIfAborted()
      // Inside the loop, so that a rejection closes the response of the origin.
      if (archive.size !== undefined && archive.size !== expected) await incoming.expect(archive.size)
      expected = archive.size
      if (chunk.kind === 'restart') {
        await incoming.restart()
        begin()
      } else {
        await incoming.append(chunk.bytes)
        progress.arrived.bytes += chunk.bytes.length
        streamed?.grow()
      }
    }
    assertDigest(name, published, incoming.digest())
    return (await incoming.commit()).size
  } finally {
    observer.downloading(-1)
  }
}

/** Ignores `UPSTREAM_INVALID`, such as the "web page" error, if the bytes have the published digest. */
async function* acceptIfPublished(
  archive: ArchiveDownloadStream,
  isPublished: () => boolean,
): AsyncGenerator<ArchiveDownloadChunk> {
  try {
    yield* archive
  } catch (error) {
    if (!hasErrorCode(error, 'UPSTREAM_INVALID') || !isPublished()) throw error
  }
}

/**
 * An unsigned zip is known to be safe only from its central directory, at the end, so no part may be served earlier.
 */
function canStreamEarly({ authentication }: ReleasePackage, { delivery }: ArchiveDownloadParts): boolean {
  return delivery === 'progressive' && authentication.rule === 'signed-checksums'
}

/** @throws MirrorError `CHECKSUM_MISMATCH` unless the archive has the published digest */
export function assertDigest(name: string, { digest, filename, archiveUrl }: ReleasePackage, actual: string): void {
  if (actual === digest) return
  const upstreamUrl = redactUrl(archiveUrl)
  throw new MirrorError(
    'CHECKSUM_MISMATCH',
    `${name}: the archive at ${upstreamUrl} has SHA-256 ${actual}, but ${digest} is published; rejected`,
    { filename, expected: digest, actual, upstreamUrl },
  )
}

/**
 * A signed archive is served as published. The checksum of an unsigned archive proves only where it came from, so the
 * archive must at least be safe to unpack.
 * @throws MirrorError `ARCHIVE_UNSAFE`, `STORAGE_FAILED`
 */
async function assertSafe(name: string, published: ReleasePackage, parts: ArchiveDownloadParts): Promise<void> {
  if (published.authentication.rule === 'signed-checksums') return
  await using file = await parts.blobs.localFile(published.digest)
  if (file === undefined) throw archiveVanishedError(name)
  await assertZipSafe(name, published, file.path, parts)
}

/** @throws MirrorError `ARCHIVE_UNSAFE`, `STORAGE_FAILED` */
export async function assertZipSafe(
  name: string,
  { archiveUrl, filename }: Pick<ReleasePackage, 'archiveUrl' | 'filename'>,
  path: string,
  { findUnsafeEntry }: Pick<ArchiveDownloadParts, 'findUnsafeEntry'>,
): Promise<void> {
  const reason = await findUnsafeEntry(path).catch((error: unknown) => {
    throw new MirrorError('STORAGE_FAILED', `${name} cannot be read from the store`, { operation: 'read' }, error)
  })
  if (reason === undefined) return
  const upstreamUrl = redactUrl(archiveUrl)
  const message = `${name}: the archive at ${upstreamUrl} is unsigned and not safe to unpack: ${reason}; rejected`
  throw new MirrorError('ARCHIVE_UNSAFE', message, { filename, reason, upstreamUrl })
}

/** The error for an archive that disappeared right after it was stored. */
export function archiveVanishedError(name: string): MirrorError<'STORAGE_FAILED'> {
  return new MirrorError('STORAGE_FAILED', `${name} vanished from the store after it was written`, {
    operation: 'open',
  })
}
