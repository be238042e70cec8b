import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { AuthenticatedRelease } from '../../../terraform/verify/authenticate-release.ts'
import type { PackageId } from '../../cache/item-name.ts'

/** A release with one package, known only from its archive and a lock file. The origin's next response completes it. */
export function createLockFileVerifiedRelease(
  { address, version, platform }: PackageId,
  { filename, digest }: { readonly filename: string; readonly digest: Sha256 },
): AuthenticatedRelease {
  const { hostname, namespace, type } = address
  const { os, arch } = platform
  // The archive's real URL is unknown, so the URL of its download metadata stands in for it.
  const documentUrl = `https://${hostname}/v1/providers/${namespace}/${type}/${version}/download/${os}/${arch}`
  const published = {
    ...({ kind: 'published', platform, filename, shasum: digest, archiveUrl: documentUrl, documentUrl } as const),
    protocols: [],
    signingKeys: [],
    checksums: undefined,
    statedHashes: [],
    document: { protocols: [], os, arch, filename, download_url: documentUrl, shasum: digest },
  }
  return {
    packages: [
      { published, digest, authentication: { rule: 'stated-checksum', digest, lockFile: true }, statedHashes: [] },
    ],
    rejected: [],
    absent: [],
    unfetched: [],
    filenames: new Map(),
    verificationFiles: new Map(),
    notes: [],
    signed: false,
    mayBeMixed: false,
  }
}
