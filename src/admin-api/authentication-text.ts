import type { z } from 'zod'
import type { packageVerificationMethodSchema } from './common.ts'

/** Describes how a cached item was authenticated: who signed it, when, and any weakness of the key. */
export function describeVerificationMethod(authentication: z.infer<typeof packageVerificationMethodSchema>): string {
  if (authentication.rule === 'unsigned-checksums') return 'by unsigned checksums'
  if (authentication.rule === 'stated-checksum') {
    return authentication.lockFile ? 'by a lock file' : 'by the checksum from the registry'
  }
  const { keyId, userId, signedAt, keyExpired, weak } = authentication.signer
  const caveats = [...(keyExpired ? ['the key has expired'] : []), ...(weak ? ['with SHA-1'] : [])]
  const suffix = caveats.length === 0 ? '' : ` (${caveats.join(', ')})`
  return `by checksums signed with key ${keyId}, ${userId}, at ${signedAt}${suffix}`
}
