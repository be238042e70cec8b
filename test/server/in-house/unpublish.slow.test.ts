import { execFileSync } from 'node:child_process'
import { hash, randomBytes } from 'node:crypto'
import { glob, mkdir, readdir, readFile, rename, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, expect, test, vi } from 'vitest'
import { z } from 'zod'
import { InHouseBucketReleaseRemover } from '../../../src/server/in-house/bucket-release-remover.ts'
import { streamBucketObject } from '../../../src/server/store/bucket/read-object.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { mountSmallDisk } from '../../fixtures/small-disk.ts'
import { useFleetS3Server } from '../fleet/fleet.suite.ts'
import { pauseBucketRequests } from '../fleet/fleet-client.ts'
import { createTestFleetStore } from '../fleet/store.suite.ts'
import {
  buildExecutableZip,
  buildReleaseFiles,
  captureCommandOutput,
  downloadModuleFiles,
  type FileContentsByPath,
  fetchModuleVersions,
  fetchProviderVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  startInHouseMirror,
  tempDirectoryWithFiles,
  writeFileTree,
  writePublisherKeyFile,
} from './in-house-fixture.ts'

const key = await createOriginSigningKey()
const MODULES = 'modules/team/network/aws'
const SOON = { timeout: 30_000 }

/** A module whose archive is larger than any other file of a mirror. */
const leaky = (): FileContentsByPath => ({ 'main.tf': '# leaky', 'key.pem': randomBytes(300_000) })

async function publish(mirror: TestMirror, files: FileContentsByPath, ...item: string[]): Promise<string> {
  return await captureCommandOutput(mirror, 'publish', await tempDirectoryWithFiles(files), ...item, '-q')
}

async function largeFilesIn(...directories: string[]): Promise<string[]> {
  const found = await Array.fromAsync(
    glob(
      directories.map((each) => `${each}/{.*,*}{,/**}`),
      { withFileTypes: true },
    ),
  )
  const paths = found.filter((each) => each.isFile()).map((each) => join(each.parentPath, each.name))
  const sizes = await Promise.all(paths.map(async (path) => (await readFile(path).catch(() => '')).length))
  return paths.filter((_, index) => (sizes[index] ?? 0) >= 300_000)
}

test('explain says that a version was unpublished, and promises no fetch', async () => {
  const root = await tempDirectoryWithFiles({ [`${MODULES}/1.0.0/main.tf`]: '# good' })
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key))
  expect(await publish(mirror, { 'main.tf': '# bad' }, IN_HOUSE_MODULE, '1.1.0')).toMatch(/^0 /)
  expect(await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, '1.1.0', '--yes')).toMatch(/^0 /)
  const output = await captureCommandOutput(mirror, 'explain', IN_HOUSE_MODULE, '1.1.0')
  expect(output).toContain('It was unpublished')
  expect(output).not.toContain('the mirror fetches it')
})

test('unpublish deletes every copy of a module, and reserves its version number until --forget', async () => {
  const root = await tempDirectoryWithFiles({ [`${MODULES}/1.0.0/main.tf`]: '# good' })
  const tokens = {
    ci: { sha256: hash('sha256', 'ci'), role: 'publish', addresses: [IN_HOUSE_MODULE] },
    reader: { sha256: hash('sha256', 'reader'), role: 'read' },
  }
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key), { admin: { tokens } })
  const files = leaky()
  await publish(mirror, files, IN_HOUSE_MODULE, '1.1.0')
  await writeFileTree(root, { 'modules/Team/network/aws/v1.1.0.zip': buildExecutableZip(files) })
  await expect.poll(() => downloadModuleFiles(mirror, '1.1.0'), SOON).toHaveProperty(['key.pem'])
  const otherSpelling = `/v1/modules/${IN_HOUSE_HOST}/Team/Network/aws/1.1.0/download`
  expect((await mirror.request(otherSpelling)).headers).toHaveProperty('x-terraform-get')
  const { digest } = (await requestAdmin(mirror, '/modules')).json.items[0]
  await writeFileTree(mirror.dataDir, { [`quarantine/${digest}`]: randomBytes(300_000) })
  await requestAdmin(mirror, '/pins/production', { method: 'PUT', body: { items: [IN_HOUSE_MODULE] } })
  const exported = join(await tempDirectoryWithFiles(), 'before.tar')
  await captureCommandOutput(mirror, 'export', exported, IN_HOUSE_MODULE, '1.1.0')

  expect(await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, '1.1.0')).toMatch(/^2 .*add --yes/)
  expect(await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, '1.2.0', '--yes')).toMatch(
    /^1 .*is not published/,
  )
  for (const token of Object.keys(tokens)) {
    const { status } = await requestAdmin(mirror, `/unpublish?address=${IN_HOUSE_MODULE}&version=1.1.0`, {
      method: 'POST',
      token,
    })
    expect(status).toBe(403)
  }
  const denied = await requestAdmin(mirror, `/unpublish?address=${IN_HOUSE_MODULE}&version=1.1.0`, { token: 'ci' })
  expect(denied.json.error).toContain('the role write')
  const preview = await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, 'v1.1.0', '--dry-run')
  expect(preview).toMatch(/^0 .*v1\.1\.0\.zip.*pinned by +production.*fetched by +(127\.0\.0\.1|::1)/s)
  expect(await largeFilesIn(root, mirror.dataDir)).toHaveLength(4)

  expect(await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, '1.1.0', '--yes')).toMatch(
    /^0 .*Unpublished/s,
  )
  expect(await largeFilesIn(root, mirror.dataDir)).toEqual([])
  expect(await fetchModuleVersions(mirror)).toEqual(['1.0.0'])
  expect((await mirror.request(otherSpelling)).status).toBe(404)
  expect(await captureCommandOutput(mirror, 'list', '--modules')).not.toContain('1.1.0')
  const audit = await readFile(join(mirror.dataDir, 'state/journals/audit.ndjson'), 'utf8')
  expect(audit).toContain(`"action":"unpublish","target":"${IN_HOUSE_MODULE} 1.1.0","result":"done"`)

  expect(await publish(mirror, files, IN_HOUSE_MODULE, '1.1.0')).toMatch(/^1 .*was unpublished/)
  expect(await publish(mirror, { 'main.tf': '# other' }, IN_HOUSE_MODULE, '1.1.0+2')).toMatch(/^1 .*was unpublished/)
  expect(await captureCommandOutput(mirror, 'import', exported)).toMatch(/^1 .*was unpublished/s)
  await writeFileTree(root, { [`${MODULES}/1.1.0.zip`]: buildExecutableZip({ 'main.tf': '# copied' }) })
  await using withNewDisk = await startInHouseMirror(root, await writePublisherKeyFile(key))
  expect(await fetchModuleVersions(withNewDisk)).toEqual(['1.0.0'])
  expect(withNewDisk.logText).toContain('1.1.0 was unpublished')
  expect(await readdir(join(root, MODULES))).toContain('1.1.0.zip')

  expect(await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, '1.1.0', '--yes', '--forget')).toMatch(/^0 /)
  expect(await publish(mirror, { 'main.tf': '# fixed' }, IN_HOUSE_MODULE, '1.1.0')).toMatch(/^0 /)
  expect(await downloadModuleFiles(mirror, '1.1.0')).toEqual({ 'main.tf': '# fixed' })
  const { items } = (await requestAdmin(mirror, '/audit?result=done')).json
  const versions = [`${IN_HOUSE_MODULE} 1.1.0`]
  expect(items.filter(({ action }: { action: string }) => action.endsWith('publish'))).toMatchObject([
    { action: 'publish', effect: 'added', versions },
    { action: 'unpublish', effect: 'forgotten', versions },
    { action: 'unpublish', effect: 'removed', versions },
    { action: 'publish', effect: 'added', versions },
  ])
}, 60_000)

test('an unpublished provider disappears from the cache, and from another mirror with the same directory', async () => {
  const root = await tempDirectoryWithFiles()
  const leaked = await buildReleaseFiles('2.0.0', {
    sums: key,
    program: randomBytes(300_000),
    platforms: ['linux_amd64'],
  })
  await writeFileTree(join(root, IN_HOUSE_PROVIDER), await buildReleaseFiles('1.0.0', { sums: key }))
  await writeFileTree(join(root, IN_HOUSE_PROVIDER, 'v2.0.0/dist'), {
    ...leaked,
    'tool_linux_amd64/program': randomBytes(300_000),
  })
  await using first = await startInHouseMirror(root, await writePublisherKeyFile(key))
  await using second = await startInHouseMirror(root, await writePublisherKeyFile(key))
  for (const mirror of [first, second, first]) {
    expect(await fetchProviderVersions(mirror)).toEqual(['1.0.0', '2.0.0'])
    expect((await mirror.archive(IN_HOUSE_PROVIDER, '2.0.0', 'linux_amd64')).status).toBe(200)
    expect((await mirror.version(IN_HOUSE_PROVIDER, '2.0.0')).json().archives).toHaveProperty('linux_amd64')
  }
  expect(await captureCommandOutput(first, 'unpublish', IN_HOUSE_PROVIDER, '2.0.0', '--yes')).toMatch(/^0 /)
  expect(await fetchProviderVersions(first)).toEqual(['1.0.0'])
  expect((await first.version(IN_HOUSE_PROVIDER, '2.0.0')).json()).toEqual({ archives: {} })
  expect(await largeFilesIn(root, first.dataDir)).toEqual([])
  await expect.poll(() => largeFilesIn(second.dataDir), SOON).toEqual([])
  await expect.poll(() => fetchProviderVersions(second), SOON).toEqual(['1.0.0'])
}, 60_000)

test("unpublish reports remaining copies: a symlink's target, and an archive shared with another version", async () => {
  const archive = buildExecutableZip({ 'main.tf': '' })
  const root = await tempDirectoryWithFiles({ '.pool/net.zip': archive, [`${MODULES}/1.0.1.zip`]: archive })
  await symlink(join(root, '.pool/net.zip'), join(root, MODULES, '1.0.0.zip'))
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key))
  for (const version of ['1.0.0', '1.0.1']) await downloadModuleFiles(mirror, version)
  const result = await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, '1.0.0', '--yes', '--forget')
  expect(result).toMatch(/^1 .*remains +\S+\.pool\/net\.zip: .*only a link/s)
  expect(result).toContain(`it is also the content of ${IN_HOUSE_MODULE} 1.0.1`)
  expect(result).toContain('stays reserved')
  expect(await downloadModuleFiles(mirror, '1.0.1')).toEqual({ 'main.tf': '' })
})

test('a version unpublished from a read-only directory is not served, even after a restart', async ({ skip }) => {
  await using disk = await mountSmallDisk()
  if (disk === undefined) return skip()
  await writeFileTree(disk.path, { [`${MODULES}/1.0.0.zip`]: buildExecutableZip({ 'main.tf': '' }) })
  execFileSync('mount', ['-o', 'remount,ro', disk.path])
  await using mirror = await startInHouseMirror(disk.path, await writePublisherKeyFile(key))
  await downloadModuleFiles(mirror, '1.0.0')
  expect(await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, '1.0.0', '--yes')).toMatch(
    /^1 .*remains .*1\.0\.0\.zip: .*EROFS/s,
  )
  await mirror.restart()
  expect(await fetchModuleVersions(mirror)).toEqual([])
})

test('unpublish fails while the volume is unmounted, but a cached version stays hidden after remounting', async () => {
  const root = join(await tempDirectoryWithFiles(), 'volume')
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key))
  for (const version of ['1.0.0', '1.1.0']) await publish(mirror, { 'main.tf': '# a' }, IN_HOUSE_MODULE, version)
  await downloadModuleFiles(mirror, '1.0.0')
  await rename(root, `${root}.away`)
  await mkdir(root)
  for (const args of [['1.0.0', '--forget'], ['1.1.0']]) {
    expect(await captureCommandOutput(mirror, 'unpublish', IN_HOUSE_MODULE, ...args, '--yes')).toMatch(
      /^1 .*missing or empty/s,
    )
  }
  await rm(root, { recursive: true })
  await rename(`${root}.away`, root)
  await mirror.restart()
  await expect.poll(() => fetchModuleVersions(mirror), SOON).toEqual(['1.1.0'])
})

describe('unpublishing in a fleet', () => {
  const openFleet = useFleetS3Server('memory')
  const configWith = async (filesystem = './none') => ({
    config: { mode: 'sealed', origins: { [IN_HOUSE_HOST]: { filesystem, ...(await writePublisherKeyFile(key)) } } },
  })

  test('unpublish does not lose the file of an identical version that is published concurrently', async () => {
    await using fleet = await openFleet()
    const [first, second] = [await fleet.start(await configWith()), await fleet.start(await configWith())]
    const files = { 'main.tf': '# same' }
    await publish(first, files, IN_HOUSE_MODULE, '1.0.0')
    const deletion = pauseBucketRequests(first, /^DELETE published\/files/)
    const unpublishing = requestAdmin(first, `/unpublish?address=${IN_HOUSE_MODULE}&version=1.0.0`, { method: 'POST' })
    await deletion.arrived
    const check = pauseBucketRequests(second, /^GET deletions/)
    const publishing = publish(second, files, IN_HOUSE_MODULE, '1.0.1')
    await Promise.race([publishing, check.arrived])
    for (const request of [check, deletion]) request.release()
    await Promise.all([unpublishing, publishing])
    expect(await fleet.objects('published/files/')).toHaveLength(1)
  })

  test('unpublish deletes the copies in the bucket and at all replicas, including stopped replicas', async () => {
    await using fleet = await openFleet()
    const ownDirectory = await tempDirectoryWithFiles()
    const [first, second] = [await fleet.start(await configWith()), await fleet.start(await configWith())]
    const down = await fleet.spawn(await configWith(ownDirectory))
    const files = leaky()
    await publish(first, files, IN_HOUSE_MODULE, '1.0.0')
    await publish(
      first,
      await buildReleaseFiles('1.0.0', { sums: key, program: randomBytes(300_000) }),
      IN_HOUSE_PROVIDER,
    )
    await writeFileTree(ownDirectory, { [`${MODULES}/1.0.0.zip`]: buildExecutableZip(files) })
    await requestAdmin(first, '/pins/production', {
      method: 'PUT',
      body: { items: [IN_HOUSE_MODULE, IN_HOUSE_PROVIDER] },
    })
    for (const replica of [second, down]) {
      await downloadModuleFiles(replica, '1.0.0')
      expect((await replica.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')).status).toBe(200)
      await expect.poll(async () => (await requestAdmin(replica, '/modules')).json.items[0].pins, SOON).toHaveLength(1)
    }
    await expect.poll(() => fleet.objects('blobs/'), SOON).toHaveLength(2)
    await down.kill()
    // The clock of the bucket has whole seconds.
    const copiedAt = Date.now()
    await expect.poll(Date.now, SOON).toBeGreaterThan(copiedAt + 1_000)

    for (const address of [IN_HOUSE_MODULE, IN_HOUSE_PROVIDER]) {
      expect(await captureCommandOutput(first, 'unpublish', address, '1.0.0', '--yes')).toMatch(/^0 .*other replicas/s)
    }
    await down.start()
    expect((await down.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')).status).toBe(404)
    await expect(downloadModuleFiles(down, '1.0.0')).rejects.toThrow('NOT_FOUND')
    await expect.poll(() => largeFilesIn(second.dataDir, down.dataDir, ownDirectory), SOON).toEqual([])
    expect([...(await fleet.objects('blobs/')), ...(await fleet.objects('published/files/'))]).toEqual([])
    expect(await publish(second, { 'main.tf': '# other' }, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^1 .*was unpublished/)

    expect(await captureCommandOutput(first, 'unpublish', IN_HOUSE_MODULE, '1.0.0', '--yes', '--forget')).toMatch(/^0 /)
    expect(await publish(second, { 'main.tf': '# fixed' }, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^0 /)
    await expect.poll(() => downloadModuleFiles(down, '1.0.0'), SOON).toEqual({ 'main.tf': '# fixed' })

    // Once the number is free, only the bucket's records can make a replica discard its pinned copies.
    await publish(
      first,
      await buildReleaseFiles('2.0.0', { sums: key, program: randomBytes(300_000) }),
      IN_HOUSE_PROVIDER,
    )
    await publish(first, leaky(), IN_HOUSE_MODULE, '2.0.0')
    await downloadModuleFiles(down, '2.0.0')
    await down.archive(IN_HOUSE_PROVIDER, '2.0.0', 'linux_amd64')
    await expect.poll(() => fleet.objects('blobs/'), SOON).toHaveLength(3)
    await down.kill()
    for (const address of [IN_HOUSE_MODULE, IN_HOUSE_PROVIDER])
      await captureCommandOutput(first, 'unpublish', address, '2.0.0', '--yes', '--forget')
    await down.start()
    await expect.poll(() => largeFilesIn(down.dataDir), SOON).toEqual([])
  }, 90_000)

  test('a fleet honors the tombstones that a single mirror left in the directory, until --forget', async () => {
    const root = await tempDirectoryWithFiles()
    const copy = () => writeFileTree(root, { [`${MODULES}/1.0.0.zip`]: buildExecutableZip({ 'main.tf': '# leak' }) })
    await copy()
    {
      await using single = await startInHouseMirror(root)
      await captureCommandOutput(single, 'unpublish', IN_HOUSE_MODULE, '1.0.0', '--yes')
    }
    await copy()
    await using fleet = await openFleet()
    const replica = await fleet.start(await configWith(root))
    expect(await fetchModuleVersions(replica)).toEqual([])
    await captureCommandOutput(replica, 'unpublish', IN_HOUSE_MODULE, '1.0.0', '--yes', '--forget')
    expect(await publish(replica, { 'main.tf': '# fixed' }, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^0 Published/)
  })

  test('an unpublished version is not served even if an older replica restores it to the bucket', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start(await configWith())
    await publish(replica, { 'main.tf': '# leaky' }, IN_HOUSE_MODULE, '1.0.0')
    await publish(replica, await buildReleaseFiles('1.0.0', { sums: key }), IN_HOUSE_PROVIDER)
    await downloadModuleFiles(replica, '1.0.0')
    await replica.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')
    await expect
      .poll(async () => (await requestAdmin(replica, '/stats?scope=fleet')).json.fleet.packages.count, SOON)
      .toBe(1)
    const { records } = createTestFleetStore(fleet.bucket)
    const keys = [`modules/${IN_HOUSE_MODULE}/1.0.0`, `releases/${IN_HOUSE_PROVIDER}/1.0.0`].map((name) =>
      name.split('/'),
    )
    const before = await Promise.all(keys.map((each) => records.read(each, z.unknown())))
    const read = async (name: string) => [name, await buffer(streamBucketObject(fleet.bucket, name))] as const
    const archives = await Promise.all((await fleet.objects('blobs/')).map(read))
    for (const address of [IN_HOUSE_MODULE, IN_HOUSE_PROVIDER])
      await captureCommandOutput(replica, 'unpublish', address, '1.0.0', '--yes')

    for (const [name, bytes] of archives) await fleet.overwrite(name, bytes)
    for (const [index, each] of keys.entries()) await records.update(each, z.unknown(), () => before[index])
    await expect(downloadModuleFiles(replica, '1.0.0')).rejects.toThrow('NOT_FOUND')
    expect((await replica.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')).status).toBe(404)
    expect([await fetchModuleVersions(replica), await fetchProviderVersions(replica)]).toEqual([[], []])
    expect((await requestAdmin(replica, '/export?strict=false')).headers['terramirror-items']).toBe('0')
  }, 60_000)

  test('old unreferenced published files are deleted from the bucket, unless a record is invalid', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start(await configWith())
    await publish(replica, { 'main.tf': '# other' }, IN_HOUSE_MODULE, '1.0.0')
    await publish(replica, await buildReleaseFiles('1.0.0', { sums: key }), IN_HOUSE_PROVIDER)
    const needed = await fleet.objects('published/files/')
    await fleet.overwrite(`published/files/${'0'.repeat(64)}`, 'left by a publish that failed')
    const removal = new InHouseBucketReleaseRemover(createTestFleetStore(fleet.bucket))
    expect(await removal.deleteOrphans()).toBe(0)
    vi.spyOn(fleet.bucket, 'now').mockReturnValue(Date.now() + 2 * 3_600_000)
    const invalid = `published/modules/${IN_HOUSE_MODULE}/2.0.0.json`
    await fleet.overwrite(invalid, '{}')
    expect(await removal.deleteOrphans()).toBe(0)
    await fleet.bucket.delete(invalid)
    expect(await removal.deleteOrphans()).toBe(1)
    expect(await fleet.objects('published/files/')).toEqual(needed)
  })

  test('unpublish resumes after kill -9, and keeps a file that another version needs', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.spawn(await configWith())
    const shared = { 'main.tf': '# shared' }
    for (const version of ['1.0.0', '1.0.1']) await publish(replica, shared, IN_HOUSE_MODULE, version)
    expect(await captureCommandOutput(replica, 'unpublish', IN_HOUSE_MODULE, '1.0.0', '--yes')).toMatch(
      /^1 .*also the content of \S+ 1\.0\.1/s,
    )
    expect(await downloadModuleFiles(replica, '1.0.1')).toEqual(shared)

    const [deleting, killed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    replica.link.fault = (request) => {
      if (!request.startsWith('DELETE published/files/')) return undefined
      deleting.resolve()
      return killed.promise.then(() => 'reset' as const)
    }
    const interrupted = captureCommandOutput(replica, 'unpublish', IN_HOUSE_MODULE, '1.0.1', '--yes')
    await deleting.promise
    await replica.kill()
    killed.resolve()
    expect(await interrupted).toMatch(/^1 .*run this command again/s)
    expect(await fleet.objects('published/files/')).toHaveLength(1)
    replica.link.fault = undefined
    await replica.start()
    const everything = async () => [...(await fleet.objects('blobs/')), ...(await fleet.objects('published/files/'))]
    await expect.poll(everything, SOON).toEqual([])
    await expect.poll(() => fetchModuleVersions(replica), SOON).toEqual([])
    expect(await captureCommandOutput(replica, 'unpublish', IN_HOUSE_MODULE, '1.0.1', '--yes')).toMatch(/^0 /)
  }, 90_000)
})
