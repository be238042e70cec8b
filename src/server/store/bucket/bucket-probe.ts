import { randomUUID } from 'node:crypto'
import { MirrorError } from '../../../base/errors.ts'
import type { Bucket } from './bucket.ts'
import type { FleetKeyring } from './fleet-keys.ts'

/** The first replica writes it. It shows the others whether they have the same key and layout. */
const FORMAT_OBJECT = 'format.json'
const FORMAT = 1

/**
 * Checks that a fleet can use a bucket: permissions, conditional writes, and the key. Leaves no test objects behind.
 * With `join`, it claims an unused bucket for this key.
 * @throws MirrorError `BUCKET_REFUSED` with the reason; `BUCKET_UNAVAILABLE`
 */
export async function probeBucket(bucket: Bucket, keys: FleetKeyring, { join }: { join: boolean }): Promise<void> {
  let format = await bucket.read(FORMAT_OBJECT)
  await Array.fromAsync(bucket.list(FORMAT_OBJECT))
  if (!(await hasConditionalWrites(bucket))) {
    const reason =
      'its server does not honor If-None-Match and If-Match on writes, so replicas could not agree on a version'
    throw unusable(bucket, `${reason}; use a server with conditional writes`)
  }
  if (format === undefined && join) {
    await claimBucketForFleet(bucket, keys)
    format = await bucket.read(FORMAT_OBJECT)
  }
  if (format === undefined) return
  const signed = keys.verify(FORMAT_OBJECT, format.text)
  if (signed === undefined) {
    throw unusable(
      bucket,
      `its ${FORMAT_OBJECT} was not signed with shared.key; use the key of the other replicas, or another prefix`,
    )
  }
  if (signed.content !== FORMAT) throw unusable(bucket, 'a newer version of Terramirror wrote it; upgrade this one')
}

/**
 * Binds an unclaimed bucket to the fleet's key.
 * @throws MirrorError `BUCKET_REFUSED`, `BUCKET_UNAVAILABLE`
 */
export async function claimBucketForFleet(bucket: Bucket, keys: FleetKeyring): Promise<void> {
  await bucket.write(FORMAT_OBJECT, keys.sign(FORMAT_OBJECT, { generation: 1, content: FORMAT }), {
    replaces: undefined,
  })
}

/** Decided by the content, because some servers return 200 for everything and a repeated request may get 412. */
async function hasConditionalWrites(bucket: Bucket): Promise<boolean> {
  const name = `leases/probe-${randomUUID()}`
  await bucket.write(name, '1', { replaces: undefined })
  const replaces = (await bucket.read(name))?.etag
  await bucket.write(name, '2', { replaces })
  await bucket.write(name, '3', { replaces })
  await bucket.write(name, '4', { replaces: undefined })
  const result = await bucket.read(name)
  await bucket.delete(name)
  return result?.text === '2'
}

function unusable({ name }: Bucket, reason: string): MirrorError<'BUCKET_REFUSED'> {
  return new MirrorError('BUCKET_REFUSED', `cannot use the bucket ${name}: ${reason}`, { operation: 'probe' })
}
