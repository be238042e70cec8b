import type { ShownAuthentication } from '../../../admin-api/common.ts'
import type { Authentication } from '../../../terraform/protocol/authentication.ts'

/** As operators see it: without the digests of the evidence. */
export function showAuthentication(authentication: Authentication): ShownAuthentication {
  const { rule } = authentication
  if (rule === 'signed-checksums') return { rule, signer: authentication.signer }
  return rule === 'stated-checksum' && authentication.lockFile ? { rule, lockFile: true } : { rule }
}
