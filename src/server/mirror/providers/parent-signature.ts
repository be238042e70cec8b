import type { VerifiedSigner } from '../../../terraform/protocol/authentication.ts'
import { claimsMirrorSignature, omitMirrorSignatureClaim } from '../../../terraform/protocol/provider-registry.ts'
import type { AuthenticatedRelease } from '../../../terraform/verify/authenticate-release.ts'
import type { ProviderReleaseRecord, ReleasePackage } from './release-record.ts'

/** True if the package's signature is a parent's substitute. No other origin is believed when it says so. */
export function isSignedByParent({ document }: ReleasePackage, hasParent: boolean): boolean {
  return hasParent && claimsMirrorSignature(document)
}

/** Only a parent's claim is recorded. Any other would be believed once the data directory becomes a sidecar's. */
export function keepOnlyParentClaims(release: AuthenticatedRelease, hasParent: boolean): AuthenticatedRelease {
  if (hasParent) return release
  const packages = release.packages.map((each) => {
    const document = omitMirrorSignatureClaim(each.published.document)
    return { ...each, published: { ...each.published, document } }
  })
  return { ...release, packages }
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
