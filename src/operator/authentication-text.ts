import type { z } from 'zod'
import type { Authentication } from '../admin-api/common.ts'

/** How a cached item was authenticated, in words: who signed it, when, and what is wrong with the key. */
export function formatAuthentication(authentication: z.infer<typeof Authentication>): string {
  if (authentication.rule === 'unsigned-checksums') return 'by unsigned checksums'
  if (authentication.rule === 'stated-checksum') {
    return authentication.lockFile ? 'by a lock file' : 'by the checksum from the registry'
  }
  const { keyId, userId, signedAt, keyExpired, weak } = authentication.signer
  const doubts = [...(keyExpired ? ['the key has since expired'] : []), ...(weak ? ['with SHA-1'] : [])]
  const doubt = doubts.length === 0 ? '' : ` (${doubts.join(', ')})`
  return `by checksums signed with key ${keyId}, ${userId}, at ${signedAt}${doubt}`
}
