import { z } from 'zod'
import { parsePackageHash } from './package-hash.ts'

/** Clients write these into lock files, so they must not need escaping. */
const hash = z.string().refine((text): boolean => parsePackageHash(text) === text)

/**
 * The hashes that `providers lock` records for one package, as returned by
 * `/v1/providers/ORIGIN/NAMESPACE/TYPE/VERSION/hashes/OS_ARCH`.
 */
export const LockFileHashes = z.object({
  /** Computed from the verified archive. Absent if the archive cannot be unpacked. */
  h1: hash.optional(),
  /** One for each line of SHA256SUMS. */
  zh: z.array(hash),
  /** The platforms that the file names in SHA256SUMS suggest. */
  platforms: z.array(z.string()),
})
export type LockFileHashes = z.infer<typeof LockFileHashes>
