import type { TarInputFile } from '../../../base/files/tar.ts'
import { listFirst } from '../../../base/list-first.ts'
import { formatMirrorDirectoryPath, formatProviderZipName } from '../../../terraform/protocol/mirror-directory.ts'
import { buildMirrorIndexJson, buildMirrorVersionJson } from '../../../terraform/protocol/network-mirror.ts'
import { type PackageHash, toZhHash } from '../../../terraform/protocol/package-hash.ts'
import type { Platform } from '../../../terraform/protocol/platform.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import { formatPackageId, toPackageId } from '../../cache/item-name.ts'
import type { PackageHashCache } from '../../mirror/providers/package-hash-cache.ts'
import type { ExportedItem } from '../kinds/exported-item.ts'

const MODE = 0o644
const MAX_NAMED = 10

type Archive = { readonly platform: Platform; readonly url: string; readonly hashes: readonly PackageHash[] }

/**
 * Lays out provider packages like `terraform providers mirror`: the archives, then the JSON files that make the
 * directory a network mirror on any web server. Skips modules.
 * @throws MirrorError `STORAGE_FAILED`, or any error from `items`
 */
export async function* toMirrorDirectoryFiles(
  items: AsyncIterable<ExportedItem>,
  hashes: Pick<PackageHashCache, 'get'>,
): AsyncGenerator<TarInputFile, void, undefined> {
  const providers = new Map<string, Map<Version, Archive[]>>()
  for await (const { id, digest, size, bytes: content } of items) {
    const archive = toPackageId(id)
    if (archive === undefined) continue
    const { version } = archive
    const name = formatProviderAddress(archive.address)
    yield { name: formatMirrorDirectoryPath(archive), size, mode: MODE, content }
    const h1 = await hashes.get(digest, formatPackageId(archive))
    const versions = providers.get(name) ?? new Map<Version, Archive[]>()
    const listed = {
      platform: archive.platform,
      url: formatProviderZipName(archive),
      hashes: [toZhHash(digest), ...h1],
    }
    versions.set(version, [...(versions.get(version) ?? []), listed])
    providers.set(name, versions)
  }
  for (const [name, versions] of providers) {
    for (const [version, archives] of versions)
      yield toJsonFile(`${name}/${version}.json`, buildMirrorVersionJson(archives))
    yield toJsonFile(`${name}/index.json`, buildMirrorIndexJson(versions.keys()))
  }
}

/** One warning for all the modules, repositories and programs that were selected. */
export function warnOfNonProviders(items: readonly { readonly name: string }[]): string[] {
  if (items.length === 0) return []
  const names = items.map(({ name }) => name)
  const remedy = 'to transfer modules and programs, export without --layout mirror'
  return [`this layout has only providers, so it leaves out ${listFirst(names, MAX_NAMED)}; ${remedy}`]
}

function toJsonFile(name: string, value: unknown): TarInputFile {
  const bytes = Buffer.from(`${JSON.stringify(value, null, 2)}\n`)
  return { name, size: bytes.length, mode: MODE, content: [bytes] }
}
