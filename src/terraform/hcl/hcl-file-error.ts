import { MirrorError } from '../../base/errors.ts'
import { chargeScan, SCAN_STEPS } from './scan-budget.ts'

/** In characters. Handwritten files have a few hundred kilobytes at most. */
export const MAX_HCL_FILE_LENGTH = 1_048_576

/**
 * An error in a file, with its line (from 1) if that is known. `reason` begins with Terraform's summary of the same
 * error.
 */
export class HclFileError extends Error {
  readonly line: number | undefined

  constructor(reason: string, line?: number) {
    super(reason)
    this.line = line
  }
}

/**
 * Calls a recursive parser.
 * @throws HclFileError also if `text` is too large or nested too deeply
 */
export function parseHclWithinLimits<T>(text: string, parse: () => T): T {
  if (text.length > MAX_HCL_FILE_LENGTH)
    throw new HclFileError(`File too large: more than ${MAX_HCL_FILE_LENGTH} characters`)
  chargeScan(text.length * SCAN_STEPS.character)
  try {
    return parse()
  } catch (error) {
    throw error instanceof RangeError ? new HclFileError('Too deeply nested') : error
  }
}

/** Converts a fault to a `MirrorError` that names the file. */
export function toInvalidHclFileError(file: string, fault: HclFileError): MirrorError<'CONFIGURATION_FILE_INVALID'> {
  const { line, message: reason } = fault
  const location = line === undefined ? file : `${file}:${line}`
  return new MirrorError('CONFIGURATION_FILE_INVALID', `${location}: ${reason}`, {
    file,
    reason,
    ...(line === undefined ? {} : { line }),
  })
}
