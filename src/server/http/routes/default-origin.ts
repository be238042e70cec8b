import type { Hostname } from '../../../terraform/protocol/hostname.ts'

/** Matches registry paths that continue with the namespace, where this mirror's paths have an origin first. */
const BASES_WITHOUT_ORIGIN = [
  /^\/v1\/providers\/(?=[^/]+\/[^/]+\/(?:versions|v?\d+\.[^/]+|[^/]+\/(?:download|checksums|archives)\/[^/]+\/[^/]+)$)/,
  /^\/v1\/modules\/(?=[^/]+\/[^/]+\/[^/]+\/(?:versions|[^/]+\/(?:download|archive\/[^/]+|archives\/[^/]+\/[^/]+))$)/,
]

/**
 * Adds an origin to a registry path that names none, such as `/v1/providers/acme/widget/versions`. Tools request
 * these if they know a registry only by its address and do no service discovery. All other paths stay as they are.
 */
export function addDefaultOriginToPath(path: string, findOrigin: () => Hostname | undefined): string {
  const [base] = BASES_WITHOUT_ORIGIN.flatMap((pattern) => pattern.exec(path)?.[0] ?? [])
  const origin = base && findOrigin()
  return !origin ? path : `${base}${encodeURIComponent(origin)}/${path.slice(base.length)}`
}
