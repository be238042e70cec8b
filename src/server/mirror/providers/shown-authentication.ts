import type { ShownAuthentication } from '../../../admin-api/common.ts'
import type { Authentication } from '../../../terraform/protocol/authentication.ts'

/** The form that operators see, without the digests of the verification files. */
export function showAuthentication(authentication: Authentication): ShownAuthentication {
  const { rule } = authentication
  if (rule === 'signed-checksums') return { rule, signer: authentication.signer }
  return rule === 'stated-checksum' && authentication.lockFile ? { rule, lockFile: true } : { rule }
}
