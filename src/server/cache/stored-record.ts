import { z } from 'zod'
import type { Log } from '../../base/log.ts'
import { type PackageHash, parsePackageHash, parseSha256, type Sha256 } from '../../terraform/protocol/package-hash.ts'
import { parseModuleVersion, parseVersion, type Version } from '../../terraform/protocol/versions/version.ts'
import type { RecordKey, RecordStore } from '../store/record-store.ts'

/**
 * Reads a record. One that does not match its schema is logged and ignored: what is in it can be fetched again.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function readStoredRecord<T>(
  { records, log }: { readonly records: RecordStore; readonly log: Log },
  key: RecordKey,
  schema: z.ZodType<T>,
): Promise<T | undefined> {
  const stored = await records.get(key)
  if (stored === undefined) return undefined
  const parsed = schema.safeParse(stored)
  if (parsed.success) return parsed.data
  log.error({ record: key.join('/'), problems: parsed.error.issues.slice(0, 3) }, 'ignored an unreadable record')
  return undefined
}

/*
 * Schemas for values of the protocols in records: text on disk, branded in memory.
 */

/** A SHA-256 digest. */
export const storedSha256Schema = z.string().transform((text, context): Sha256 => {
  const digest = parseSha256(text)
  if (digest !== undefined) return digest
  context.addIssue({ code: 'custom', message: 'not a SHA-256 digest' })
  return z.NEVER
})

/** `h1:` or `zh:`. */
export const packageHashSchema = z.string().transform((text, context): PackageHash => {
  const hash = parsePackageHash(text)
  if (hash !== undefined) return hash
  context.addIssue({ code: 'custom', message: 'not a package hash' })
  return z.NEVER
})

/** A canonical provider version. */
export const providerVersionStringSchema = createVersionSchema(parseVersion)

/** A canonical module version. */
export const moduleVersionStringSchema = createVersionSchema(parseModuleVersion)

function createVersionSchema(parse: (text: string) => Version | undefined) {
  return z.string().transform((text, context): Version => {
    const parsed = parse(text)
    if (parsed !== undefined) return parsed
    context.addIssue({ code: 'custom', message: 'not a version' })
    return z.NEVER
  })
}
