import type { PackageVerificationMethod } from '../../../admin-api/common.ts'
import type { PackageAuthentication } from '../../../terraform/protocol/authentication.ts'

/** The form that operators see, without the digests of the verification files. */
export function summarizePackageVerification(authentication: PackageAuthentication): PackageVerificationMethod {
  const { rule } = authentication
  if (rule === 'signed-checksums') return { rule, signer: authentication.signer }
  return rule === 'stated-checksum' && authentication.lockFile ? { rule, lockFile: true } : { rule }
}
