import { hasErrorCode, type MirrorError } from '../../../base/errors.ts'

/** An object, without its content. */
export interface BucketObjectStat {
  /** Below the prefix of the fleet. */
  readonly name: string
  /** Changes with the content. It is not a digest. */
  readonly etag: string
  readonly size: number
  /** On the server's clock. Milliseconds since 1970. */
  readonly modifiedAt: number
  /** True if the bucket keeps earlier or deleted versions of its objects. Only `stat` can tell. */
  readonly isVersioned?: true
}

/** The content of a large object. It can be read once. */
export interface BucketObjectBody {
  readonly etag: string
  readonly size: number
  readonly bytes: AsyncIterable<Uint8Array>
}

export interface BucketUploadSource {
  readonly size: number
  /** May be called several times, and starts at the first byte each time. */
  read(): AsyncIterable<Uint8Array>
}

/** A large object that is written in parts. Disposing of it before `complete` discards them. */
export interface MultipartUpload extends AsyncDisposable {
  /** Calls must not overlap. */
  add(part: BucketUploadSource): Promise<void>
  /** Makes the object visible. It can fail with `BUCKET_UNAVAILABLE` if the object was written in the meantime. */
  complete(): Promise<void>
}

/**
 * The objects below one prefix of an S3 bucket or an Azure Blob container. Every request has a time limit. Every method
 * throws MirrorError `BUCKET_UNAVAILABLE` if another try may help, and `BUCKET_REFUSED` if not. Disposing of it aborts
 * running requests.
 */
export interface Bucket extends Disposable {
  /** `BUCKET/PREFIX` and the server, for messages. */
  readonly name: string
  /**
   * The server's time, accurate to a second and based on its last response. It is the only clock that all replicas
   * share. Milliseconds since 1970.
   */
  now(): number
  /** For how many milliseconds requests have been made without any response; 0 if the last one got a response. */
  unresponsiveForMs(): number
  /** A small object. Text beyond 48 MB is cut off. */
  read(name: string): Promise<{ readonly text: string; readonly etag: string } | undefined>
  /**
   * Writes a small object if it still has the ETag `replaces`, or, without `replaces`, if it does not exist. Returns
   * the new ETag, or undefined if the condition failed. Undefined can also mean that a first attempt succeeded and its
   * response was lost.
   */
  write(name: string, text: string, condition: { readonly replaces: string | undefined }): Promise<string | undefined>
  /**
   * Passes a large object to `receive` and returns the result, or undefined if the object does not exist. Errors of
   * `receive` propagate.
   */
  download<T>(
    name: string,
    receive: (body: BucketObjectBody) => Promise<T>,
    signal?: AbortSignal,
  ): Promise<T | undefined>
  /** Writes a large object, of up to 5 GB. No one sees it before it is complete. */
  upload(name: string, body: BucketUploadSource): Promise<void>
  /** The caller disposes of the result. */
  beginUpload(name: string): Promise<MultipartUpload>
  stat(name: string): Promise<BucketObjectStat | undefined>
  /** Also succeeds for a missing object. `isRepeated`: an earlier request failed, and may still reach the server. */
  delete(name: string): Promise<{ readonly isRepeated: boolean }>
  /** All objects whose name begins with `prefix`. The newest ones may be missing. */
  list(prefix: string): AsyncIterable<BucketObjectStat>
}

/** True if the bucket could not be used, whatever the reason. */
export function isBucketFailure(error: unknown): error is MirrorError<'BUCKET_UNAVAILABLE' | 'BUCKET_REFUSED'> {
  return hasErrorCode(error, 'BUCKET_UNAVAILABLE', 'BUCKET_REFUSED')
}

/**
 * For `catch`: returns a bucket failure as the result.
 * @throws any other error
 */
export function catchBucketFailure(error: unknown): MirrorError {
  if (!isBucketFailure(error)) throw error
  return error
}

/** Receives events for the metrics. Methods never throw. */
export interface BucketMetricsObserver {
  /** `error` is set unless the result is `answered`. */
  requested(
    operation: string,
    result: 'answered' | 'unavailable' | 'refused',
    details: { readonly uploadSize: number; readonly error?: Error },
  ): void
  /** An object failed verification. */
  rejected(kind: 'record' | 'blob'): void
}
