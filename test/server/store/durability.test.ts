import { fstatSync, readdirSync, readlinkSync, statSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { AtomicWriteDirectory } from '../../../src/base/files/atomic-write-directory.ts'
import { silentLog } from '../../../src/base/log.ts'
import { sha256Hex } from '../../../src/server/store/digest.ts'
import { type DataDirectory, openDataDirectory } from '../../../src/server/store/disk/data-directory.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import {
  buildReleaseFiles,
  captureCommandOutput,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  inHouseMirrorOptions,
  startInHouseMirror,
  tempDirectoryWithFiles,
} from '../in-house/in-house-fixture.ts'

const bytes = Buffer.from('what must survive a power failure')
const BLOB = `blobs/sha256/${sha256Hex(bytes).slice(0, 2)}/${sha256Hex(bytes)}`

async function download({ blobs }: DataDirectory): Promise<void> {
  await using incoming = await blobs.create()
  await incoming.append(bytes)
  await incoming.commit()
}

test.each<[string, string, (data: DataDirectory) => Promise<unknown>]>([
  ['an archive', BLOB, download],
  ['a checksum file', BLOB, ({ blobs }) => blobs.put(bytes)],
  ['a record', 'records/a/b.json', ({ records }) => records.put(['a', 'b'], { format: 1 })],
])('%s is written, synced and renamed, and then its directory is synced', async (_, name, store) => {
  const root = await tempDirectoryWithFiles()
  const disk = await watchSyncs(root)
  await using data = await openDataDirectory({ dataDir: root, log: silentLog() })
  await store(data)
  disk.expectDurable(name)
})

test('keys, published files and tombstones survive a power failure', async () => {
  const root = await tempDirectoryWithFiles({ 'origin/README.md': '' })
  const disk = await watchSyncs(root)
  await using mirror = await startMirror({ ...inHouseMirrorOptions(join(root, 'origin')), directory: root })
  const run = async (...args: string[]) => expect(await captureCommandOutput(mirror, ...args)).toMatch(/^0 /)

  const files = await buildReleaseFiles('1.0.0')
  await run('publish', await tempDirectoryWithFiles(files), IN_HOUSE_PROVIDER)
  for (const name of Object.keys(files)) disk.expectDurable(`origin/${IN_HOUSE_PROVIDER}/1.0.0/${name}`)
  await run('publish', await tempDirectoryWithFiles({ 'main.tf': '# one' }), IN_HOUSE_MODULE, '1.0.0')
  disk.expectDurable('origin/modules/team/network/aws/1.0.0.tar.gz')

  await mirror.version(IN_HOUSE_PROVIDER, '1.0.0')
  const tls = readdirSync(join(root, 'data/state/tls')).map((name) => `tls/${name}`)
  for (const name of [...tls, 'signing-key.asc', 'admin-token']) disk.expectDurable(`data/state/${name}`)

  const tombstones = join(root, 'origin/.unpublished')
  await run('unpublish', IN_HOUSE_MODULE, '1.0.0', '--yes')
  disk.expectDurable(`origin/.unpublished/${readdirSync(tombstones)[0]}`)
  // A tombstone that came back would delete the next release with this number.
  await run('unpublish', IN_HOUSE_MODULE, '1.0.0', '--yes', '--forget')
  expect(disk.namesIn(tombstones)).toEqual([])
})

test('a new directory for keys survives a power failure', async () => {
  const root = await tempDirectoryWithFiles()
  const disk = await watchSyncs(root)
  await new AtomicWriteDirectory(join(root, 'tls'), { mode: 0o700, content: 'keys are' }).prepare(/^key$/)
  expect(disk.namesIn(root)).toEqual(['tls'])
})

test('a mirror starts on a file system that cannot sync directories, but not on one that fails to', async () => {
  let code = 'EINVAL'
  await replaceSync((fd) => {
    if (fstatSync(fd).isDirectory()) throw Object.assign(new Error(code), { code })
  })
  await using _mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  code = 'EIO'
  await expect(startInHouseMirror(await tempDirectoryWithFiles())).rejects.toThrow('EIO')
})

async function replaceSync(sync: (fd: number) => void): Promise<void> {
  await using anyHandle = await open(tmpdir())
  const prototype: FileHandle = Object.getPrototypeOf(anyHandle)
  const real = prototype.sync
  // Not a spy, because running a command restores all spies.
  prototype.sync = async function () {
    sync(this.fd)
  }
  onTestFinished(() => {
    prototype.sync = real
  })
}

/** Records what a power failure would leave: each file and directory as of its last sync. */
async function watchSyncs(root: string) {
  const synced = new Map<number, { path: string; size: number; names: string[] }>()
  await replaceSync((fd) => {
    const [stats, link] = [fstatSync(fd), `/proc/self/fd/${fd}`]
    const names = stats.isDirectory() ? readdirSync(link) : []
    synced.set(stats.ino, { path: readlinkSync(link), size: stats.size, names })
  })
  const namesIn = (directory: string) => synced.get(statSync(directory).ino)?.names ?? ['(never synced)']
  return {
    namesIn,
    expectDurable(name: string): void {
      const file = join(root, name)
      const { ino, size } = statSync(file)
      expect(synced.get(ino)?.size, `the synced bytes of ${name}`).toBe(size)
      expect(synced.get(ino)?.path, 'its name while it was synced').not.toBe(file)
      for (let path = file; path !== root; path = dirname(path))
        expect(namesIn(dirname(path))).toContain(basename(path))
    },
  }
}
