import { type FileHandle, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import prettyBytes from 'pretty-bytes'
import { MirrorError } from '../../../base/errors.ts'
import { withStorageErrors } from '../../../base/files/storage-error.ts'
import type { DiskSpaceLedger } from './space-ledger.ts'
import { getWaterMarkLimits } from './space-limits.ts'
import type { TempWorkspaceCreator } from './space-tracking-workspaces.ts'

const READ_BYTES = 256 * 1024
/** The free space is measured again after this many bytes. */
const STEP_BYTES = 1_000_000
/** Stays free in any case, for records and the audit log. */
const MARGIN_BYTES = 16_000_000

export interface ImportSpoolParts {
  /** These workspaces must not reserve space, because that would cause evictions. */
  readonly workspaces: TempWorkspaceCreator
  readonly ledger: DiskSpaceLedger
  /**
   * True in a fleet, whose bucket has every evicted item. Elsewhere, a file that is not verified yet must not displace
   * anything.
   */
  readonly mayEvict: boolean
}

/** A private copy of an import. Disposing of it frees its space. */
export interface ImportSpool extends AsyncDisposable {
  /**
   * Reads the copy from its start.
   * @throws MirrorError `STORAGE_FAILED`; the reason of the signal
   */
  readonly read: () => AsyncIterable<Uint8Array>
}

/**
 * Copies a file as it arrives. It is not decompressed, so it never takes more space than was sent.
 * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`; any error from `bytes`; the reason of `signal`
 */
export async function spoolImportToDisk(
  bytes: AsyncIterable<Uint8Array>,
  { workspaces, ledger, mayEvict }: ImportSpoolParts,
  signal: AbortSignal,
): Promise<ImportSpool> {
  await using opened = new AsyncDisposableStack()
  const reservation = mayEvict ? opened.use(await ledger.reserve(signal)) : undefined
  const workspace = opened.use(await workspaces.create())
  const path = join(workspace.path, 'import')
  const file = opened.use(await workspace.run(() => open(path, 'wx+', 0o600)))
  // Without a name, no other process can open the file, and even a crash frees its space at once.
  await workspace.run(() => rm(path))
  const evictsBelow = mayEvict ? undefined : getWaterMarkLimits(ledger.limits, 'high').minFree
  const keepFree = (evictsBelow ?? 0) + MARGIN_BYTES
  let [size, checkedUpTo] = [0, 0]
  for await (const chunk of bytes) {
    signal.throwIfAborted()
    size += chunk.length
    await reservation?.growTo(size, signal)
    if (size > checkedUpTo) {
      if ((await ledger.diskFree()) - chunk.length < keepFree) throw noSpaceError(size, keepFree)
      checkedUpTo = size + STEP_BYTES
    }
    await workspace.run(() => file.appendFile(chunk))
    reservation?.wrote(size)
  }
  const resources = opened.move()
  return { read: () => readAll(file, path, signal), [Symbol.asyncDispose]: () => resources.disposeAsync() }
}

async function* readAll(file: FileHandle, path: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  for (let position = 0; ; ) {
    signal.throwIfAborted()
    const buffer = Buffer.allocUnsafe(READ_BYTES)
    const { bytesRead } = await withStorageErrors('read', path, () => file.read({ buffer, position }))
    if (bytesRead === 0) return
    position += bytesRead
    yield buffer.subarray(0, bytesRead)
  }
}

function noSpaceError(size: number, keepFree: number): MirrorError {
  const message = `nothing was imported: a signed export is copied to dataDir before it is verified, and after ${prettyBytes(size)} the disk had only the ${prettyBytes(keepFree)} left that must stay free. Free some space, or transfer smaller exports`
  return new MirrorError('STORAGE_FULL', message, { operation: 'spool' })
}
