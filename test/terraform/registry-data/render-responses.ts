import { readKey } from 'openpgp'
import type { DataSetPlatformArchive, DataSetProviderFile, DataSetProviderVersion } from './data-set.ts'

/**
 * Renders the responses of registry.opentofu.org from its data set, as its generator does: the same key order, two
 * spaces, Go's escapes for `<`, `>` and `&`, and no final newline. `render-responses.test.ts` compares them with
 * `vectors/opentofu-registry/v1-derived`.
 */

/** One entry of `gpg_public_keys`. */
export interface GpgPublicKeyEntry {
  readonly ascii_armor: string
  readonly key_id: string
}

/** `NAMESPACE/TYPE/versions`. Without warnings the key is left out. */
export function renderProviderVersionsJson({ versions, warnings = [] }: DataSetProviderFile): string {
  return goJson({
    versions: versions.map(({ version, protocols, targets }) => ({
      version,
      protocols,
      platforms: targets.map(({ os, arch }) => ({ os, arch })),
    })),
    ...(warnings.length === 0 ? {} : { warnings }),
  })
}

/**
 * `NAMESPACE/TYPE/VERSION/download/OS/ARCH`. Without keys, the list is `null`. In the 2026 format, `packages` has the
 * hashes and sizes of all platforms.
 */
export function renderProviderDownloadJson(
  entry: DataSetProviderVersion,
  target: DataSetPlatformArchive,
  keys: readonly GpgPublicKeyEntry[],
): string {
  const { os, arch, filename, download_url, shasum } = target
  const { protocols, shasums_url, shasums_signature_url } = entry
  return goJson({
    protocols,
    os,
    arch,
    filename,
    download_url,
    shasums_url,
    shasums_signature_url,
    shasum,
    signing_keys: { gpg_public_keys: keys.length === 0 ? null : keys },
    ...(target.h1 === undefined ? {} : { packages: packages(entry.targets) }),
  })
}

/** The files of a version, as `sha256sum` prints them. The data has no SHA256SUMS of its own. */
export function renderSha256Sums(targets: readonly DataSetPlatformArchive[]): string {
  return targets.map(({ shasum, filename }) => `${shasum}  ${filename}\n`).join('')
}

/** A key of the data set as the registry lists it. The id is empty if the key cannot be read. */
export async function toGpgPublicKeyEntry(armor: string): Promise<GpgPublicKeyEntry> {
  try {
    const key = await readKey({ armoredKey: armor })
    return { ascii_armor: armor, key_id: key.getKeyID().toHex().toUpperCase() }
  } catch {
    return { ascii_armor: armor, key_id: '' }
  }
}

function packages(targets: readonly DataSetPlatformArchive[]): unknown {
  const entries = targets.map(({ os, arch, shasum, h1, size }) => [
    `${os}_${arch}`,
    { hashes: [`zh:${shasum}`, h1], package_size: size },
  ])
  return Object.fromEntries(entries)
}

/** JSON as Go's `encoding/json` indents and escapes it. */
function goJson(value: unknown): string {
  return JSON.stringify(value, undefined, 2).replace(
    /[<>&\u2028\u2029]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}
