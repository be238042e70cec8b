import { claimsMirrorSignature } from '../../../terraform/protocol/provider-registry.ts'
import type { ProviderReleaseId } from '../../cache/item-name.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import type { ReleasePackage } from './release-record.ts'

/** True if the package's signature is a parent's substitute. No other origin is believed when it says so. */
export function isSignedByParent(
  { address }: ProviderReleaseId,
  { document }: ReleasePackage,
  sources: Pick<AllowedUpstreamSources, 'parentOf'>,
): boolean {
  return sources.parentOf?.(address.hostname) !== undefined && claimsMirrorSignature(document)
}
