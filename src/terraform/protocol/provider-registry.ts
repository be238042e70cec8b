import type { JsonObject, JsonValue } from '../../base/json.ts'
import type { Platform } from './platform.ts'
import type { Version } from './versions/version.ts'

/**
 * The responses that this mirror serves in the provider registry protocol. `provider-versions.ts` and
 * `download-metadata.ts` parse the responses of origins.
 */

/** One version in the `versions` response. */
export interface ProviderVersionEntry {
  readonly version: Version
  readonly protocols: readonly string[]
  readonly platforms: readonly Platform[]
}

/** Keeps the entries in the given order, and omits `warnings` if there are none. */
export function buildProviderVersionsResponse(
  versions: readonly ProviderVersionEntry[],
  warnings: readonly string[],
): { readonly versions: readonly JsonObject[]; readonly warnings?: readonly string[] } {
  const entries = versions.map(({ version, protocols, platforms }) => ({
    version,
    protocols: [...protocols],
    platforms: platforms.map(({ os, arch }) => ({ os, arch })),
  }))
  return { versions: entries, ...(warnings.length === 0 ? {} : { warnings }) }
}

/** The links in download metadata, relative to its own URL. */
export interface ProviderDownloadLinks {
  readonly archive: string
  /** Used only if the origin's metadata has such a link. */
  readonly sums: string
  readonly signature: string
}

/**
 * The fields that clients read. Other fields are dropped, because they may link to another host: clients treat
 * `DOWNLOAD_URL` as `download_url`.
 */
const FORWARDED_FIELDS = ['protocols', 'os', 'arch', 'filename', 'shasum'] as const

/**
 * Copies the fields that clients read from the origin's download metadata, and replaces the three links. Omits links
 * that the origin omits, and `packages` if it is undefined.
 */
export function buildDownloadMetadata(
  originMetadata: JsonObject,
  parts: {
    readonly links: ProviderDownloadLinks
    readonly signingKeys: JsonValue | undefined
    readonly packages: JsonValue | undefined
    readonly isSignedByMirror?: boolean
    /** Keeps the link to the signature even if the origin has none. */
    readonly needsSignatureLink?: boolean
  },
): JsonObject {
  const metadata: JsonObject = {}
  const add = (key: string, value: JsonValue | undefined): void => {
    if (value !== undefined) metadata[key] = value
  }
  for (const key of FORWARDED_FIELDS) add(key, originMetadata[key])
  metadata.download_url = parts.links.archive
  if (isNonBlankString(originMetadata.shasums_url)) metadata.shasums_url = parts.links.sums
  if (parts.needsSignatureLink || isNonBlankString(originMetadata.shasums_signature_url))
    metadata.shasums_signature_url = parts.links.signature
  add('signing_keys', parts.signingKeys)
  add('packages', parts.packages)
  if (parts.isSignedByMirror) metadata.signed_by_mirror = true
  return metadata
}

/** True if download metadata says that a mirror has signed the release in place of its publisher. Clients ignore it. */
export function claimsMirrorSignature(metadata: JsonObject): boolean {
  return metadata.signed_by_mirror === true
}

export function omitMirrorSignatureClaim({ signed_by_mirror: _claim, ...metadata }: JsonObject): JsonObject {
  return metadata
}

export function isNonBlankString(value: JsonValue | undefined): boolean {
  return typeof value === 'string' && value.trim() !== ''
}

/** The service discovery document of the mirror's own host; the bases may be relative to it. */
export function buildDiscoveryDocument(bases: { readonly providers: string; readonly modules: string }): JsonObject {
  return { 'modules.v1': bases.modules, 'providers.v1': bases.providers }
}
