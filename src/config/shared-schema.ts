import { z } from 'zod'
import { HOUR_MS } from '../base/time-units.ts'
import { baseUrlSchema } from './address-schemas.ts'
import type { ReportConfigProblem } from './schema-path.ts'
import {
  booleanSettingSchema,
  durationSettingSchema,
  enumSettingSchema,
  type FilePathSchema,
  sizeSettingSchema,
  textSettingSchema,
} from './value-schemas.ts'

/** Wider than AWS's rules: other servers accept uppercase letters, underscores, and Ceph's `TENANT:BUCKET`. */
const BUCKET = /^(?!arn:)\w[\w.:-]{0,254}(?:\/(?!\.\.?(?:\/|$))[^/\s\p{Cc}]+)*\/?$/u
/** A container's name, and a prefix that Azure does not alter. It drops final dots, and reads `\` as a slash. */
const AZURE_CONTAINER = /^(?=[^/]{3,63}(?:\/|$))[a-z\d]+(?:-[a-z\d]+)*(?:\/[^/\\]*[^/\\.])*\/?$/
const S3_ONLY_SETTINGS = ['addressingStyle', 'region', 'encryption', 'kmsKeyId'] as const

/** The bucket of a fleet. `key` is always a list. */
export type SharedBucketConfig = z.output<ReturnType<typeof sharedBucketSectionSchema>>

/** The bucket that several replicas share. */
export function sharedBucketSectionSchema(path: FilePathSchema) {
  return z.strictObject({
    bucket: z
      .string()
      .transform((text) => text.replace(/^s3:\/\//, ''))
      .refine((text) => BUCKET.test(text), { error: 'expected BUCKET or BUCKET/PREFIX, such as terramirror/prod' })
      .meta({
        kind: 'text',
        description: 'The S3 bucket or Azure container, with an optional prefix: `BUCKET/PREFIX`.',
        example: 'terramirror/prod',
      }),
    key: keys().meta({
      kind: 'text, or a list',
      description:
        'Signs the records in the bucket, and encrypts the requests of jobs. It must be the same on all replicas. `terramirror token --key` prints one. In a list, the first key signs and all verify.',
      example: 'at-least-32-random-characters-from-a-secret',
    }),
    azure: azureSectionSchema().exactOptional().describe('Uses Azure Blob Storage instead of S3.'),
    endpoint: baseUrlSchema(['https:', 'http:']).exactOptional().meta({
      description:
        'The S3 server, if it is not AWS. With `azure`, the Blob service, if it is not `https://ACCOUNT.blob.core.windows.net`.',
      example: 'https://s3.acme.example',
    }),
    addressingStyle: enumSettingSchema(['path', 'virtual']).exactOptional().meta({
      description:
        'S3 only. Whether requests name the bucket in the path or in the host name. Default: `path` with `endpoint`, otherwise `virtual`.',
      example: 'virtual',
    }),
    region: z
      .string()
      .regex(/^[a-z0-9][a-z0-9-]*$/i, { error: 'expected a region such as eu-central-1' })
      .exactOptional()
      .meta({
        description:
          'S3 only. The region of the bucket. Default: `AWS_REGION`, `AWS_DEFAULT_REGION`, the AWS profile, or `us-east-1`.',
        example: 'eu-central-1',
      }),
    caFile: path.exactOptional().meta({
      description:
        'A CA for the bucket and its sign-in service (STS or Microsoft Entra ID), in addition to the public roots. S3 also uses `AWS_CA_BUNDLE`.',
      example: './corporate-ca.pem',
    }),
    useProxy: enumSettingSchema(['auto', 'always', 'never'])
      .prefault('auto')
      .describe(
        'Whether the bucket and its sign-in service are reached through `upstream.proxy`. `auto`: if a direct connection fails or is slow. A metadata service is always reached directly.',
      ),
    encryption: enumSettingSchema(['AES256', 'aws:kms', 'aws:kms:dsse']).exactOptional().meta({
      description:
        'S3 only. The server-side encryption to request with each upload, if the bucket policy requires the header.',
      example: 'aws:kms',
    }),
    kmsKeyId: textSettingSchema().exactOptional().meta({
      description: 'S3 only. The ID, ARN or alias of the KMS key. With it, `encryption` defaults to `aws:kms`.',
      example: 'alias/terramirror',
    }),
    maxSize: sizeSettingSchema(1).exactOptional().meta({
      description:
        'The maximum total size of the archives in the bucket. The least recently used are [evicted](high-availability.md#limit-the-size-of-the-bucket).',
      example: '500GB',
    }),
    maxAge: durationSettingSchema(1, 3_650 * 24 * HOUR_MS)
      .exactOptional()
      .meta({
        description:
          'Items that no replica has served or warmed for this long are evicted from the bucket, except pinned items and only copies.',
        example: '180d',
      }),
    syncEvery: durationSettingSchema(1, HOUR_MS)
      .prefault('5s')
      .describe('How often a replica checks for changes that operators made on other replicas.'),
    takeoverAfter: durationSettingSchema(1, HOUR_MS)
      .prefault('10s')
      .describe(
        'If a replica is silent for this long, another replica takes over its downloads. Its jobs are taken over after three times this period.',
      ),
    outageTimeout: durationSettingSchema(1, HOUR_MS)
      .prefault('60s')
      .describe('How long a request for an uncached archive waits while the bucket is down.'),
  })
}

/** Reports the settings that contradict `shared.azure`. */
export function validateAzureSettings(shared: SharedBucketConfig | undefined, report: ReportConfigProblem): void {
  if (shared?.azure === undefined) return
  for (const name of S3_ONLY_SETTINGS)
    if (shared[name] !== undefined) report(['shared', name], 'is only for S3, but shared.azure is set; remove it')
  if (!AZURE_CONTAINER.test(shared.bucket)) {
    report(
      ['shared', 'bucket'],
      'expected CONTAINER or CONTAINER/PREFIX. A container has 3 to 63 lowercase letters, digits and single hyphens. A prefix has no backslash, and no part that ends with a dot',
    )
  }
  if (shared.azure.key !== undefined && shared.azure.managedIdentity)
    report(['shared', 'azure', 'managedIdentity'], 'cannot be combined with shared.azure.key; remove one of them')
}

function azureSectionSchema() {
  const accountError = 'expected the name of a storage account: 3 to 24 lowercase letters and digits'
  const keyError = 'expected an access key of the storage account, in base64; not a connection string or a SAS token'
  return z.strictObject({
    account: z
      .string({ error: accountError })
      .regex(/^[a-z\d]{3,24}$/, { error: accountError })
      .meta({ description: 'The storage account.', example: 'acmemirror' }),
    key: z
      .string({ error: keyError })
      .trim()
      .regex(/^[A-Za-z\d+/]+={0,2}$/, { error: keyError })
      .exactOptional()
      .meta({
        description:
          'An access key of the account. Without it, the mirror [uses an identity](high-availability.md#on-azure).',
        example: 'QW4gYWNjZXNzIGtleSBmcm9tIGEgc2VjcmV0',
      }),
    managedIdentity: booleanSettingSchema()
      .prefault(false)
      .describe("Signs in with the machine's managed identity. `AZURE_CLIENT_ID` selects a user-assigned one."),
  })
}

function keys() {
  const error =
    'expected a key of at least 32 characters without spaces or line breaks; "terramirror token --key" prints one'
  const key = z
    .string({ error })
    .trim()
    .regex(/^[\x21-\x7e]{32,}$/, { error })
  return z.preprocess((value) => (typeof value === 'string' ? [value] : value), z.tuple([key], key, { error }))
}
