import { createReadStream } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { formatPlatform } from '../../../../terraform/protocol/platform.ts'
import { formatPackageId, type PackageId } from '../../../cache/item-name.ts'
import type { TempWorkspaceCreator } from '../../../cache/space/space-tracking-workspaces.ts'
import { assertZipSafe, type UnsafeZipEntryFinder } from '../../../mirror/providers/archive-download.ts'
import type { ProviderStore } from '../../../mirror/providers/provider-store.ts'
import type { BlobHoldTracker } from '../../../store/blob-holds.ts'
import type { BlobStore } from '../../../store/blob-store.ts'
import type { SeedArchive } from '../../../store/seed-archives.ts'

export interface SeedCopyParts {
  readonly providerStore: ProviderStore
  readonly blobs: BlobStore
  readonly holds: BlobHoldTracker
  readonly workspaces: TempWorkspaceCreator
  readonly findUnsafeEntry: UnsafeZipEntryFinder
}

/** Implements `ProviderOrModuleOperations.copyFromSeed`. The record exists, so all checks precede the commit. */
export async function copyPackageFromSeed(id: PackageId, archive: SeedArchive, parts: SeedCopyParts): Promise<void> {
  const record = (await parts.providerStore.find(id)).archives.get(formatPlatform(id.platform))
  if (record === undefined) return
  await using _hold = await parts.holds.hold(record.digest, 'recording')
  await using workspace =
    record.authentication.rule === 'signed-checksums' ? undefined : await parts.workspaces.create()
  await using incoming = await parts.blobs.create()
  await incoming.expect(archive.size)
  const path = workspace && join(workspace.path, 'archive.zip')
  if (workspace && path) {
    await workspace.run(() => writeFile(path, archive.bytes))
    await assertZipSafe(formatPackageId(id), record, path, parts)
  }
  for await (const chunk of path ? createReadStream(path) : archive.bytes) await incoming.append(chunk)
  await incoming.commit()
}
