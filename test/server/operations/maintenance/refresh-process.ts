import { CheckedBlobStore } from '../../../../src/server/store/checked-blob-store.ts'
import { openDataDirectory } from '../../../../src/server/store/disk/data-directory.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { createParts, newCall, recordingLog, v1, widget } from '../../mirror/parts-fixture.ts'
import { ScriptedUpstream } from '../../mirror/scripted-upstream.ts'
import { createMaintenance } from './maintenance-fixture.ts'

/*
 * A process for `refresh-crash.test.ts`, which kills it: fills the data folder that it is given, tells so, and replaces
 * the release in it.
 */
const [dataDir = ''] = process.argv.slice(2)
const { log } = recordingLog()
const folder = await openDataDirectory({ dataDir, log })
const blobs = new CheckedBlobStore(folder.blobs, {
  recheckAfterMs: () => 1e9,
  now: Date.now,
  onDamaged: () => undefined,
})
const upstream = new ScriptedUpstream()
const stores = { records: folder.records, blobs, upstream }
const bytes = (generation: number) => (platform: string) =>
  Buffer.from(platform === 'darwin_arm64' ? 'same in all' : `${platform} ${generation}`)
await upstream.publish('1.0.0', { bytes: bytes(1) })
const { archives } = createParts(stores)
for (const name of ['linux_amd64', 'linux_arm64', 'darwin_arm64']) {
  const id = { address: widget, version: v1, platform: parsePlatform(name) }
  await (await archives.open(id, newCall())).value[Symbol.asyncDispose]()
}
await upstream.publish('1.0.0', { bytes: bytes(2) })
const { refresh } = await createMaintenance(stores)
process.send?.('held')
await refresh.refresh({ address: 'acme/widget', version: '1.0.0' }, { accept: true })
// Whoever began this ends it.
setTimeout(() => undefined, 20_000)
