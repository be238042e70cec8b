import type { TarFile } from '../../../base/files/tar.ts'
import { mirrorFileName, mirrorFolderPath } from '../../../terraform/protocol/mirror-folder.ts'
import { indexDocument, versionDocument } from '../../../terraform/protocol/network-mirror.ts'
import { type PackageHash, zipHash } from '../../../terraform/protocol/package-hash.ts'
import type { Platform } from '../../../terraform/protocol/platform.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import { asPackage, formatPackageName } from '../../cache/item-name.ts'
import type { PackageHashes } from '../../mirror/providers/package-hashes.ts'
import type { ExportedItem } from './exported-item.ts'

const MODE = 0o644

type Archive = { readonly platform: Platform; readonly url: string; readonly hashes: readonly PackageHash[] }

/**
 * Lays out provider packages like `terraform providers mirror`: the archives, then the JSON files that make the
 * directory a network mirror on any web server. Skips modules.
 * @throws MirrorError `STORAGE_FAILED`, or any error from `items`
 */
export async function* toMirrorDirectory(
  items: AsyncIterable<ExportedItem>,
  hashes: Pick<PackageHashes, 'get'>,
): AsyncGenerator<TarFile, void, undefined> {
  const providers = new Map<string, Map<Version, Archive[]>>()
  for await (const { id, digest, size, bytes: content } of items) {
    const archive = asPackage(id)
    if (archive === undefined) continue
    const { version } = archive
    const name = formatProviderAddress(archive.address)
    yield { name: mirrorFolderPath(archive), size, mode: MODE, content }
    const h1 = await hashes.get(digest, formatPackageName(archive))
    const versions = providers.get(name) ?? new Map<Version, Archive[]>()
    const listed = { platform: archive.platform, url: mirrorFileName(archive), hashes: [zipHash(digest), ...h1] }
    versions.set(version, [...(versions.get(version) ?? []), listed])
    providers.set(name, versions)
  }
  for (const [name, versions] of providers) {
    for (const [version, archives] of versions) yield toJsonFile(`${name}/${version}.json`, versionDocument(archives))
    yield toJsonFile(`${name}/index.json`, indexDocument(versions.keys()))
  }
}

function toJsonFile(name: string, value: unknown): TarFile {
  const bytes = Buffer.from(`${JSON.stringify(value, null, 2)}\n`)
  return { name, size: bytes.length, mode: MODE, content: [bytes] }
}
