import type { S3Client } from '@aws-sdk/client-s3'
import type { Log } from '../../../base/log.ts'
import { type BucketFailure, type FailedBucketRequest, redactBucketErrorText } from './bucket-error.ts'
import { type AwsSdkError, explainS3Error, readS3Secrets } from './s3-error.ts'

/** The SDK's only report of most failed renewals. It then returns the old credentials, even if they have expired. */
const RENEWAL_WARNING = /^Credential refresh failed: (.*)\. The SDK will continue/s
/** S3 servers differ in how they reject expired credentials, and the response to a HEAD request has no error code. */
const REJECTION_STATUSES = [400, 401, 403]

type Credentials = Awaited<ReturnType<S3Client['config']['credentials']>>
type CredentialProvider = (() => Promise<Credentials>) & { invalidate?(rejected: { accessKeyId: string }): void }

/**
 * Follows the SDK's renewals of a role's credentials. Valid credentials stay in use while a renewal fails or hangs.
 * Expired ones are still sent, because AWS accepts them during some outages of its own.
 */
export class S3CredentialRenewal {
  readonly #log: Log | undefined
  #current: Credentials | undefined
  #loading: Promise<Credentials> | undefined
  /** Why the current credentials could not be renewed. */
  #failure: string | undefined

  constructor(log: Log | undefined) {
    this.#log = log
  }

  /** Wraps the SDK's chain of providers. */
  wrap(chain: CredentialProvider): CredentialProvider {
    const provide = async (): Promise<Credentials> => {
      this.#loading ??= this.#load(chain).finally(() => {
        this.#loading = undefined
      })
      const current = this.#current
      if (current?.expiration === undefined || this.#hasExpired()) return await this.#loading
      // `#load` has logged the failure.
      this.#loading.catch(() => undefined)
      return current
    }
    // The SDK calls this if the server finds that the credentials have expired, whatever our clock says.
    const invalidate = (rejected: { accessKeyId: string }): void => {
      if (this.#current?.expiration !== undefined && this.#current.accessKeyId === rejected.accessKeyId)
        this.#current = { ...this.#current, expiration: new Date() }
      chain.invalidate?.(rejected)
    }
    // Without `memoized`, the SDK would put another cache in front.
    return Object.assign(provide, { invalidate, memoized: true })
  }

  /** Receives each warning of the SDK. */
  readWarning(warning: unknown): void {
    const cause = RENEWAL_WARNING.exec(String(warning))?.[1]
    if (cause !== undefined) this.#recordFailure(cause)
  }

  /** Like `explainS3Error`, but the result of a failed renewal is an outage, because the settings have worked. */
  explain(error: AwsSdkError, request: FailedBucketRequest): BucketFailure {
    const isRejected = request.hasCredentials && REJECTION_STATUSES.includes(error.$metadata?.httpStatusCode ?? 0)
    const isAboutCredentials = isRejected || error.name === 'CredentialsProviderError'
    if (this.#failure === undefined || !this.#hasExpired() || !isAboutCredentials) return explainS3Error(error, request)
    return { cause: `the credentials have expired and could not be renewed: ${this.#failure}` }
  }

  async #load(chain: CredentialProvider): Promise<Credentials> {
    try {
      const loaded = await chain()
      const isRenewed =
        loaded.accessKeyId !== this.#current?.accessKeyId || loaded.sessionToken !== this.#current.sessionToken
      if (isRenewed) this.#failure = undefined
      this.#current = loaded
      return loaded
    } catch (error) {
      if (this.#current !== undefined) this.#recordFailure((error as Error).message)
      throw error
    }
  }

  #hasExpired(): boolean {
    return (this.#current?.expiration?.getTime() ?? Number.POSITIVE_INFINITY) <= Date.now()
  }

  #recordFailure(cause: string): void {
    const { accessKeyId, secretAccessKey, sessionToken } = this.#current ?? {}
    const isFirst = this.#failure === undefined
    this.#failure = redactBucketErrorText(cause, [accessKeyId, secretAccessKey, sessionToken, ...readS3Secrets()])
    if (isFirst) this.#log?.warn(`could not renew the credentials for the bucket (${this.#failure}); trying again`)
  }
}
