import { isMirrorError, isNotFound } from '../../base/errors.ts'

/**
 * What to tell a client for whom first the origin failed, and then the bucket of a fleet. The origin's error says more, but its
 * "not found" is not final, because the bucket also has what origins have withdrawn.
 */
export function chooseFailure(ofOrigin: unknown, ofBucket: unknown): unknown {
  if (ofBucket === undefined) return ofOrigin
  const isAbsence = isMirrorError(ofOrigin) && (ofOrigin.is('NOT_CACHED') || isNotFound(ofOrigin))
  const isOutage = isMirrorError(ofBucket) && ofBucket.is('BUCKET_UNAVAILABLE', 'BUCKET_REFUSED')
  return isOutage && !isAbsence ? ofOrigin : ofBucket
}
