import { S3Client } from '@aws-sdk/client-s3'
import { loadConfig, NODE_REGION_CONFIG_FILE_OPTIONS, NODE_REGION_CONFIG_OPTIONS } from '@smithy/core/config'
import { type BucketConnectionSettings, createBucketAgents } from './bucket-connection.ts'
import type { S3CredentialRenewal } from './s3-credentials.ts'

/** Only requests for credentials can reach this timeout, because bucket requests have shorter timeouts. */
const SOCKET_TIMEOUT_MS = 40_000

/**
 * The SDK finds the credentials itself: in the environment, a profile, a web identity, or the role of the pod or
 * machine.
 */
export interface S3ConnectionSettings extends BucketConnectionSettings {
  readonly region?: string
  readonly addressingStyle?: 'path' | 'virtual'
  readonly encryption?: 'AES256' | 'aws:kms' | 'aws:kms:dsse'
  readonly kmsKeyId?: string
}

/** The caller sets a time limit for each request, and destroys the client. */
export function createS3Client(
  { endpoint, region, addressingStyle, network }: S3ConnectionSettings,
  renewal: S3CredentialRenewal,
): S3Client {
  trimAwsVariables()
  const client = new S3Client({
    ...(endpoint !== undefined && { endpoint }),
    forcePathStyle: addressingStyle === undefined ? endpoint !== undefined : addressingStyle === 'path',
    region: region ?? loadRegion(),
    maxAttempts: 2,
    // Servers other than AWS reject the CRC32 trailers that the SDK sends by default.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    // With it, the SDK uploads through an agent of its own, without our CAs and proxy.
    expectContinueHeader: false,
    requestHandler: { ...createBucketAgents(network), socketTimeout: SOCKET_TIMEOUT_MS },
    // By default it writes warnings to the console, between the JSON lines of the log.
    logger: { debug() {}, info() {}, warn: (warning) => renewal.readWarning(warning), error() {} },
  })
  client.config.credentials = renewal.wrap(client.config.credentials)
  return client
}

/** A Kubernetes Secret that was written with `echo` ends with a line break, and the SDK reads `process.env` itself. */
function trimAwsVariables(): void {
  for (const [name, value = ''] of Object.entries(process.env)) {
    if (name.startsWith('AWS_')) process.env[name] = value.trim()
  }
}

/** The SDK's own lookup ends at the EC2 metadata service, which a mirror outside AWS must not contact. */
function loadRegion(): () => Promise<string> {
  return loadConfig(
    {
      ...NODE_REGION_CONFIG_OPTIONS,
      environmentVariableSelector: (env) => env.AWS_REGION || env.AWS_DEFAULT_REGION || undefined,
      default: 'us-east-1',
    },
    NODE_REGION_CONFIG_FILE_OPTIONS,
  )
}
