import { hasErrorCode, isMirrorError, isNotFoundAtOriginError } from '../../base/errors.ts'

/**
 * Picks the error for a client after both the origin and the fleet's bucket have failed. The origin's error is more
 * informative, but its "not found" is not final, because the bucket also has versions that origins have withdrawn.
 */
export function chooseOriginOrBucketError(originError: unknown, bucketError: unknown): unknown {
  if (bucketError === undefined) return originError
  const isMissing = isMirrorError(originError) && (originError.is('NOT_CACHED') || isNotFoundAtOriginError(originError))
  const isOutage = hasErrorCode(bucketError, 'BUCKET_UNAVAILABLE', 'BUCKET_REFUSED')
  return isOutage && !isMissing ? originError : bucketError
}
