import { isMirrorError, type MirrorError } from '../../../src/base/errors.ts'

/** Any other error is rethrown, and fails the test. */
export function resultOrMirrorError<T>(parse: () => T): T | MirrorError {
  try {
    return parse()
  } catch (error) {
    if (isMirrorError(error)) return error
    throw error
  }
}

/** Fails if `parse` does not throw. */
export function catchMirrorError(parse: () => unknown): MirrorError {
  const result = resultOrMirrorError(parse)
  if (isMirrorError(result)) return result
  throw new Error(`expected an error, got ${JSON.stringify(result)}`)
}

/** Counts only this thread, so other load on the machine does not matter. */
export function measureCpuMs(work: () => unknown): number {
  const before = process.threadCpuUsage()
  work()
  const { user, system } = process.threadCpuUsage(before)
  return (user + system) / 1_000
}
