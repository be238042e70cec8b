import {
  type BucketFailure,
  type BucketOperation,
  type FailedBucketRequest,
  isTransientBucketStatus,
  isUntrustedCertificate,
  redactBucketErrorText,
  UNTRUSTED_BUCKET_REMEDY,
} from './bucket-error.ts'

/** The permission that each operation needs. Without `s3:ListBucket`, S3 returns 403 for objects that do not exist. */
const PERMISSIONS: Readonly<Record<BucketOperation, string>> = {
  read: 's3:GetObject and s3:ListBucket',
  write: 's3:PutObject',
  delete: 's3:DeleteObject',
  list: 's3:ListBucket',
}

/** The 4xx errors of S3, KMS and STS that are worth a retry. */
const TRANSIENT =
  /Throttl|SlowDown|TooManyRequests|RequestLimitExceeded|RequestTime|IncompleteBody|OperationAborted|IDPCommunication/

/** Remedies by the code and text of the server's error. The first match counts. */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/^NoSuchBucket/, 'create it, or correct shared.bucket'],
  [/DomainForbidden|InvalidPathAccess|virtual.?host|path.?style/i, 'set shared.addressingStyle to the other style'],
  [/\bkms\b/i, 'check shared.kmsKeyId, and that the credentials allow kms:GenerateDataKey and kms:Decrypt for the key'],
  [/encrypt/i, 'check shared.encryption and shared.kmsKeyId'],
  [/^PermanentRedirect|LocationConstraint|\bregion\b/i, 'check shared.region and shared.endpoint'],
  [/^(InvalidAccessKeyId|SignatureDoesNotMatch|ExpiredToken|InvalidToken)/, 'check the credentials'],
]

const SECRET_VARIABLES = [
  'AWS_ACCESS_KEY_ID',
  'AWS_SECRET_ACCESS_KEY',
  'AWS_SESSION_TOKEN',
  'AWS_CONTAINER_AUTHORIZATION_TOKEN',
]

export interface AwsSdkError {
  readonly name?: string
  readonly code?: string
  readonly message?: string
  readonly $metadata?: { readonly httpStatusCode?: number; readonly attempts?: number }
  readonly $response?: { readonly headers?: Readonly<Record<string, string>> }
}

/**
 * Turns the error for an object that does not exist into undefined.
 * @throws any other error
 */
export function ignoreMissingBucketObject(error: AwsSdkError): undefined {
  if (error.$metadata?.httpStatusCode !== 404 || error.name === 'NoSuchBucket') throw error
}

/**
 * Turns a failed precondition into undefined. AWS returns 409 for a concurrent write.
 * @throws any other error
 */
export function ignoreBucketWriteConflict(error: AwsSdkError): undefined {
  const status = error.$metadata?.httpStatusCode
  if (status !== 409 && status !== 412) ignoreMissingBucketObject(error)
}

/** True if the server requires a checksum with each upload, as AWS does for a bucket with Object Lock. */
export function isS3ChecksumRequiredError({ $metadata, name, message }: AwsSdkError): boolean {
  return $metadata?.httpStatusCode === 400 && /content-?md5|checksum|object.?lock/i.test(`${name} ${message}`)
}

/** Explains an SDK error, with the server's own text. */
export function explainS3Error(error: AwsSdkError, request: FailedBucketRequest): BucketFailure {
  return { cause: describe(error), remedy: findRemedy(error, request) }
}

/** The secrets in the environment, which a server's text may quote. */
export function readS3Secrets(): (string | undefined)[] {
  return SECRET_VARIABLES.map((variable) => process.env[variable])
}

function describe({ name = 'Error', code, message = '', $metadata }: AwsSdkError): string {
  const status = $metadata?.httpStatusCode ?? 0
  // The SDK makes this message up for a response without a body.
  const detail = message === 'UnknownError' ? '' : `: ${message}`
  const text = status < 300 ? (code ?? (message || name)) : `${status} ${name}${detail}`
  return redactBucketErrorText(text, readS3Secrets())
}

/** Undefined if waiting may help. */
function findRemedy(error: AwsSdkError, { operation, hasCredentials }: FailedBucketRequest): string | undefined {
  const { name = '', code = '', message = '' } = error
  const status = error.$metadata?.httpStatusCode ?? 0
  if (name === 'CredentialsProviderError')
    return 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the mirror a role'
  if (isUntrustedCertificate(code)) return UNTRUSTED_BUCKET_REMEDY
  if (!hasCredentials && /^(ENOENT|EACCES)$/.test(code)) return 'check that AWS_WEB_IDENTITY_TOKEN_FILE can be read'
  if (status === 501) return 'the server must support conditional writes, and shared.encryption if that is set'
  if (TRANSIENT.test(name) || status < 300 || isTransientBucketStatus(status)) return undefined
  if (!hasCredentials) return "check AWS_ROLE_ARN or the profile, and the role's trust policy"
  const region = error.$response?.headers?.['x-amz-bucket-region']
  if (region !== undefined && (status === 301 || name === 'AuthorizationHeaderMalformed'))
    return `set shared.region to ${region.slice(0, 40)}`
  const known = REMEDIES.find(([pattern]) => pattern.test(`${name} ${message}`))
  if (known !== undefined) return known[1]
  if (status !== 401 && status !== 403) return 'check shared.endpoint, shared.addressingStyle and shared.region'
  const encryption = operation === 'write' ? '; if the bucket policy requires encryption, set shared.encryption' : ''
  return `check the credentials, and that they allow ${PERMISSIONS[operation]}${encryption}`
}
