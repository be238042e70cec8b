import { MirrorError } from '../../base/errors.ts'
import type { RecordKey } from './record-store.ts'

/** A record or a blob in an export. */
export type ExportEntry =
  | { readonly kind: 'record'; readonly key: RecordKey; readonly document: unknown }
  | {
      readonly kind: 'blob'
      /** Declared by the source, and not verified. */
      readonly digest: string
      readonly size: number
      /** Can only be read before the next entry is requested. Unread bytes are skipped. */
      readonly bytes: Iterable<Uint8Array> | AsyncIterable<Uint8Array>
    }

/** The file is not an export, or is incomplete. */
export function invalidExportError(reason: string, cause?: unknown): MirrorError<'REQUEST_INVALID'> {
  const problem = `this is not a complete export of a mirror: ${reason}`
  return new MirrorError('REQUEST_INVALID', problem, { problems: [problem] }, cause)
}

/**
 * The file may be intact, but cannot be imported in this form. `reason` ends with the remedy. The `import` command
 * recognizes the start of the message.
 */
export function unsupportedImportFileError(reason: string): MirrorError<'REQUEST_INVALID'> {
  const problem = `cannot import this file: ${reason}`
  return new MirrorError('REQUEST_INVALID', problem, { problems: [problem] })
}
