import { constants } from 'node:os'
import { dirname } from 'node:path'
import { getErrorMessage, isMirrorError, MirrorError } from '../errors.ts'

/** The errno name of a system error, e.g. `ENOENT`; undefined for anything else. */
export function getErrnoCode(error: unknown): string | undefined {
  if (!(error instanceof Error) || !('code' in error) || typeof error.code !== 'string') return undefined
  // libuv has no name for a reached quota and calls it "Unknown system error".
  if ('errno' in error && error.errno === -constants.errno.EDQUOT) return 'EDQUOT'
  return error.code
}

/** Like `getErrnoCode`, but always returns text for a message. */
export function getErrnoCodeOrUnknown(error: unknown): string {
  return getErrnoCode(error) ?? 'unknown error'
}

/**
 * Converts a system error to `STORAGE_FULL` for a full disk or quota, and otherwise to `STORAGE_FAILED`. A
 * `MirrorError` passes through.
 * @param operation What failed, as a verb phrase: `write`, `set aside`.
 */
export function toStorageError(operation: string, path: string, cause: unknown): MirrorError {
  if (isMirrorError(cause)) return cause
  const errno = getErrnoCode(cause)
  if (errno === 'ENOSPC')
    return new MirrorError('STORAGE_FULL', ...messageAndFields(operation, path, 'the disk is full'), cause)
  if (errno === 'EDQUOT')
    return new MirrorError('STORAGE_FULL', ...messageAndFields(operation, path, 'the quota is used up'), cause)
  const why = errno === 'EXDEV' ? describeCrossDeviceError(cause as Error) : (errno ?? getErrorMessage(cause))
  return new MirrorError('STORAGE_FAILED', ...messageAndFields(operation, path, why), cause)
}

/** Runs `action`, and converts its errors with `toStorageError`. */
export async function withStorageErrors<T>(operation: string, path: string, action: () => Promise<T>): Promise<T> {
  try {
    return await action()
  } catch (error) {
    throw toStorageError(operation, path, error)
  }
}

/** Awaits `action`, and returns `fallback` if a file or directory does not exist. */
export async function fallbackIfFileMissing<T, F>(action: Promise<T>, fallback: F): Promise<T | F> {
  try {
    return await action
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT' || getErrnoCode(error) === 'ENOTDIR') return fallback
    throw error
  }
}

/** Node.js adds both paths to the error of a rename or link. */
function describeCrossDeviceError({ path = '.', dest = '.' }: Error & { path?: string; dest?: string }): string {
  return `${dirname(path)} and ${dirname(dest)} are on different file systems or mounts (EXDEV). Put both on the same one`
}

function messageAndFields(operation: string, path: string, why: string): [string, { operation: string }] {
  return [`Cannot ${operation} ${path}: ${why}.`, { operation }]
}
