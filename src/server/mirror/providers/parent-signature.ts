import type { VerifiedSigner } from '../../../terraform/protocol/authentication.ts'
import { claimsMirrorSignature } from '../../../terraform/protocol/provider-registry.ts'
import type { ProviderReleaseRecord, ReleasePackage } from './release-record.ts'

/** True if the package's signature is a parent's substitute. No other origin is believed when it says so. */
export function isSignedByParent({ document }: ReleasePackage, hasParent: boolean): boolean {
  return hasParent && claimsMirrorSignature(document)
}

/** The key with which the publisher signed a release. Undefined if it is unsigned, or only a parent has signed it. */
export function findPublisherKey({ platforms }: ProviderReleaseRecord, hasParent: boolean): VerifiedSigner | undefined {
  for (const published of Object.values(platforms)) {
    const { authentication } = published
    if (isSignedByParent(published, hasParent)) continue
    if (authentication.rule === 'signed-checksums') return authentication.signer
  }
  return undefined
}
