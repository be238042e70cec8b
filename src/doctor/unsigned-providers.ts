import type { Config } from '../config/schema.ts'
import { DEFAULT_REGISTRIES } from '../terraform/protocol/default-registry.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** Warns of origins whose unsigned providers a sidecar accepts, although its runner's `host` blocks reject them. */
export function diagnoseUnsignedProvidersAtSidecar({
  parent,
  seed,
  clientConfigDir,
  origins,
}: Config): DoctorFinding[] {
  const isSidecar = (parent ?? seed ?? clientConfigDir) !== undefined
  if (!isSidecar) return []
  return Object.entries(origins).flatMap(([host, { verification, filesystem, networkMirror }]) => {
    const isSignedByMirror = (filesystem ?? networkMirror) !== undefined
    // OpenTofu accepts unsigned providers from its own registry.
    if (verification.signatures !== 'whenListed' || isSignedByMirror || host === DEFAULT_REGISTRIES.tofu) return []
    return createDoctorFindingFactory(`origin ${host}`).warning(
      'with signatures: whenListed, a runner cannot install its unsigned providers through a host block',
      `If it has such providers, set verification: { signatures: addIfMissing } at origins["${host}"].`,
    )
  })
}
