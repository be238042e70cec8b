import { z } from 'zod'
import { parseRepositoryName } from '../../../terraform/protocol/repository-address.ts'
import { sha256 } from '../../cache/stored-record.ts'
import type { NamedCopy } from '../../mirror/repositories/repository-space.ts'
import { repositoryNotServed } from '../../mirror/view.ts'
import type { CreatedBundle } from '../../upstream/repository-copies.ts'
import { type IncomingItem, type OutgoingItem, parseRecord, type RecordReader } from '../transfer/exported-item.ts'
import type { RepositoryOperations } from './repository-operations.ts'

/** Where the records of git bundles are. A data directory has none: it keeps repositories as directories. */
const BUNDLES = 'git-bundles'

const BundleRecord = z.object({
  format: z.literal(1),
  address: z.string(),
  digest: sha256,
  head: z
    .string()
    .regex(/^refs\/heads\/[^\p{Cc} ]{1,1000}$/u)
    .optional(),
  seenAt: z.int().positive().optional(),
  refDates: z.record(z.string(), z.int().positive()).optional(),
})

/** The record of a repository's bundle in an export. */
export function exportBundle(
  { name, address }: NamedCopy,
  { digest, head, seenAt, refDates }: CreatedBundle,
): OutgoingItem {
  const record = { format: 1, address: name, digest, head, seenAt, refDates } satisfies z.input<typeof BundleRecord>
  return { key: [BUNDLES, address.host, ...address.path.split('/')], record, digest }
}

/** Without `repositories`, every bundle is reported as not served. */
export function startBundleImport(repositories: Pick<RepositoryOperations, 'import'> | undefined): RecordReader {
  return (entry) => {
    if (entry.key[0] !== BUNDLES) return undefined
    const { address: name, digest, head, seenAt, refDates } = parseRecord(entry, BundleRecord)
    const take: IncomingItem['take'] = async ({ size, bytes }) => {
      const address = parseRepositoryName(name)
      if (repositories === undefined) throw repositoryNotServed(address)
      return await repositories.import(address, {
        digest,
        head,
        seenAt,
        refDates,
        size,
        receive: (save) => save(bytes),
      })
    }
    return { address: name, digest, take }
  }
}
