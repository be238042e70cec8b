import { MirrorError } from '../../base/errors.ts'
import type { ModuleSizeLimits } from './module-tree.ts'

/** The error for a module whose files cannot be served. */
export function invalidModuleError(reason: string, cause?: unknown): MirrorError<'MODULE_INVALID'> {
  return new MirrorError('MODULE_INVALID', `the module's files are rejected: ${reason}`, { reason }, cause)
}

export function tooManyFilesError({ files }: ModuleSizeLimits): MirrorError<'MODULE_INVALID'> {
  return invalidModuleError(`it has more than ${files} files`)
}

/** A publisher's path for a message. */
export function quoteModulePath(path: string): string {
  return JSON.stringify(path.slice(0, 120))
}
