import { type ErrorCode, type ErrorFieldsByCode, isMirrorError, MirrorError } from '../../base/errors.ts'

/** An error as JSON, for the metadata cache. */
export function serializeMirrorError({ code, message, fields }: MirrorError): object {
  return { code, message, fields }
}

/** The inverse of `serializeMirrorError`. Undefined for any other value. */
export function deserializeMirrorError(stored: unknown): MirrorError | undefined {
  if (isMirrorError(stored)) return stored
  if (typeof stored !== 'object' || stored === null || !('code' in stored) || !('message' in stored)) return undefined
  const { code, message } = stored
  const fields = 'fields' in stored && typeof stored.fields === 'object' && stored.fields !== null ? stored.fields : {}
  if (typeof code !== 'string' || typeof message !== 'string') return undefined
  return new MirrorError(code as ErrorCode, message, fields as ErrorFieldsByCode[ErrorCode])
}
