import { execFileSync } from 'node:child_process'
import { hash, randomBytes } from 'node:crypto'
import { glob, mkdir, readdir, readFile, rename, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, expect, test, vi } from 'vitest'
import { z } from 'zod'
import { BucketRemoval } from '../../../src/server/in-house/bucket-removal.ts'
import { readObject } from '../../../src/server/store/bucket/read-object.ts'
import { askAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginKey } from '../../fixtures/origin/origin-key.ts'
import { mountSmallDisk } from '../../fixtures/small-disk.ts'
import { useEngine } from '../fleet/fleet.suite.ts'
import { hold } from '../fleet/fleet-client.ts'
import { openStore } from '../fleet/store.suite.ts'
import {
  directoryWith,
  type Files,
  HOST,
  moduleFiles,
  moduleVersions,
  NETWORK,
  operate,
  providerVersions,
  release,
  serve,
  TOOL,
  trusting,
  write,
  zipOf,
} from './in-house-fixture.ts'

const key = await createOriginKey()
const MODULES = 'modules/team/network/aws'
const SOON = { timeout: 30_000 }

/** A module whose archive is larger than any other file of a mirror. */
const leaky = (): Files => ({ 'main.tf': '# leaky', 'key.pem': randomBytes(300_000) })

async function publish(mirror: TestMirror, files: Files, ...item: string[]): Promise<string> {
  return await operate(mirror, 'publish', await directoryWith(files), ...item, '-q')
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

test('unpublish deletes every copy of a module, and reserves its version number until --forget', async () => {
  const root = await directoryWith({ [`${MODULES}/1.0.0/main.tf`]: '# good' })
  const tokens = {
    ci: { sha256: hash('sha256', 'ci'), role: 'publish', addresses: [NETWORK] },
    reader: { sha256: hash('sha256', 'reader'), role: 'read' },
  }
  await using mirror = await serve(root, await trusting(key), { admin: { tokens } })
  const files = leaky()
  await publish(mirror, files, NETWORK, '1.1.0')
  await write(root, { 'modules/Team/network/aws/v1.1.0.zip': zipOf(files) })
  await expect.poll(() => moduleFiles(mirror, '1.1.0'), SOON).toHaveProperty(['key.pem'])
  const otherSpelling = `/v1/modules/${HOST}/Team/Network/aws/1.1.0/download`
  expect((await mirror.request(otherSpelling)).headers).toHaveProperty('x-terraform-get')
  const { digest } = (await askAdmin(mirror, '/modules')).json.items[0]
  await write(mirror.dataDir, { [`quarantine/${digest}`]: randomBytes(300_000) })
  await askAdmin(mirror, '/pins/production', { method: 'PUT', body: { items: [NETWORK] } })
  const exported = join(await directoryWith(), 'before.tar')
  await operate(mirror, 'export', exported, NETWORK, '1.1.0')

  expect(await operate(mirror, 'unpublish', NETWORK, '1.1.0')).toMatch(/^2 .*add --yes/)
  expect(await operate(mirror, 'unpublish', NETWORK, '1.2.0', '--yes')).toMatch(/^1 .*is not published/)
  for (const token of Object.keys(tokens)) {
    const { status } = await askAdmin(mirror, `/unpublish?address=${NETWORK}&version=1.1.0`, { method: 'POST', token })
    expect(status).toBe(403)
  }
  const preview = await operate(mirror, 'unpublish', NETWORK, 'v1.1.0', '--dry-run')
  expect(preview).toMatch(/^0 .*v1\.1\.0\.zip.*pinned by +production.*fetched by +(127\.0\.0\.1|::1)/s)
  expect(await largeFilesIn(root, mirror.dataDir)).toHaveLength(4)

  expect(await operate(mirror, 'unpublish', NETWORK, '1.1.0', '--yes')).toMatch(/^0 .*Unpublished/s)
  expect(await largeFilesIn(root, mirror.dataDir)).toEqual([])
  expect(await moduleVersions(mirror)).toEqual(['1.0.0'])
  expect((await mirror.request(otherSpelling)).status).toBe(404)
  expect(await operate(mirror, 'list', '--modules')).not.toContain('1.1.0')
  const audit = await readFile(join(mirror.dataDir, 'state/journals/audit.ndjson'), 'utf8')
  expect(audit).toContain(`"action":"unpublish","target":"${NETWORK} 1.1.0","result":"done"`)

  expect(await publish(mirror, files, NETWORK, '1.1.0')).toMatch(/^1 .*was unpublished/)
  expect(await publish(mirror, { 'main.tf': '# other' }, NETWORK, '1.1.0+2')).toMatch(/^1 .*was unpublished/)
  expect(await operate(mirror, 'import', exported)).toMatch(/^1 .*was unpublished/s)
  await write(root, { [`${MODULES}/1.1.0.zip`]: zipOf({ 'main.tf': '# copied' }) })
  await using withNewDisk = await serve(root, await trusting(key))
  expect(await moduleVersions(withNewDisk)).toEqual(['1.0.0'])
  expect(withNewDisk.logText).toContain('1.1.0 was unpublished')
  expect(await readdir(join(root, MODULES))).toContain('1.1.0.zip')

  expect(await operate(mirror, 'unpublish', NETWORK, '1.1.0', '--yes', '--forget')).toMatch(/^0 /)
  expect(await publish(mirror, { 'main.tf': '# fixed' }, NETWORK, '1.1.0')).toMatch(/^0 /)
  expect(await moduleFiles(mirror, '1.1.0')).toEqual({ 'main.tf': '# fixed' })
}, 60_000)

test('an unpublished provider disappears from the cache, and from another mirror with the same directory', async () => {
  const root = await directoryWith()
  const leaked = await release('2.0.0', { sums: key, program: randomBytes(300_000), platforms: ['linux_amd64'] })
  await write(join(root, TOOL), await release('1.0.0', { sums: key }))
  await write(join(root, TOOL, 'v2.0.0/dist'), { ...leaked, 'tool_linux_amd64/program': randomBytes(300_000) })
  await using first = await serve(root, await trusting(key))
  await using second = await serve(root, await trusting(key))
  for (const mirror of [first, second, first]) {
    expect(await providerVersions(mirror)).toEqual(['1.0.0', '2.0.0'])
    expect((await mirror.archive(TOOL, '2.0.0', 'linux_amd64')).status).toBe(200)
    expect((await mirror.version(TOOL, '2.0.0')).json().archives).toHaveProperty('linux_amd64')
  }
  expect(await operate(first, 'unpublish', TOOL, '2.0.0', '--yes')).toMatch(/^0 /)
  expect(await providerVersions(first)).toEqual(['1.0.0'])
  expect((await first.version(TOOL, '2.0.0')).json()).toEqual({ archives: {} })
  expect(await largeFilesIn(root, first.dataDir)).toEqual([])
  await expect.poll(() => largeFilesIn(second.dataDir), SOON).toEqual([])
  await expect.poll(() => providerVersions(second), SOON).toEqual(['1.0.0'])
}, 60_000)

test("unpublish reports remaining copies: a symlink's target, and an archive shared with another version", async () => {
  const archive = zipOf({ 'main.tf': '' })
  const root = await directoryWith({ '.pool/net.zip': archive, [`${MODULES}/1.0.1.zip`]: archive })
  await symlink(join(root, '.pool/net.zip'), join(root, MODULES, '1.0.0.zip'))
  await using mirror = await serve(root, await trusting(key))
  for (const version of ['1.0.0', '1.0.1']) await moduleFiles(mirror, version)
  const result = await operate(mirror, 'unpublish', NETWORK, '1.0.0', '--yes', '--forget')
  expect(result).toMatch(/^1 .*remains +\S+\.pool\/net\.zip: .*only a link/s)
  expect(result).toContain(`it is also the content of ${NETWORK} 1.0.1`)
  expect(result).toContain('stays reserved')
  expect(await moduleFiles(mirror, '1.0.1')).toEqual({ 'main.tf': '' })
})

test('a version unpublished from a read-only directory is not served, even after a restart', async ({ skip }) => {
  await using disk = await mountSmallDisk()
  if (disk === undefined) return skip()
  await write(disk.path, { [`${MODULES}/1.0.0.zip`]: zipOf({ 'main.tf': '' }) })
  execFileSync('mount', ['-o', 'remount,ro', disk.path])
  await using mirror = await serve(disk.path, await trusting(key))
  await moduleFiles(mirror, '1.0.0')
  expect(await operate(mirror, 'unpublish', NETWORK, '1.0.0', '--yes')).toMatch(/^1 .*remains .*1\.0\.0\.zip: .*EROFS/s)
  await mirror.restart()
  expect(await moduleVersions(mirror)).toEqual([])
})

test('unpublish fails while the volume is unmounted, but a cached version stays hidden after remounting', async () => {
  const root = join(await directoryWith(), 'volume')
  await using mirror = await serve(root, await trusting(key))
  for (const version of ['1.0.0', '1.1.0']) await publish(mirror, { 'main.tf': '# a' }, NETWORK, version)
  await moduleFiles(mirror, '1.0.0')
  await rename(root, `${root}.away`)
  await mkdir(root)
  for (const args of [['1.0.0', '--forget'], ['1.1.0']]) {
    expect(await operate(mirror, 'unpublish', NETWORK, ...args, '--yes')).toMatch(/^1 .*missing or empty/s)
  }
  await rm(root, { recursive: true })
  await rename(`${root}.away`, root)
  await mirror.restart()
  await expect.poll(() => moduleVersions(mirror), SOON).toEqual(['1.1.0'])
})

describe('unpublishing in a fleet', () => {
  const openFleet = useEngine('memory')
  const configWith = async (filesystem = './none') => ({
    config: { mode: 'sealed', origins: { [HOST]: { filesystem, ...(await trusting(key)) } } },
  })

  test('unpublish does not lose the file of an identical version that is published concurrently', async () => {
    await using fleet = await openFleet()
    const [first, second] = [await fleet.start(await configWith()), await fleet.start(await configWith())]
    const files = { 'main.tf': '# same' }
    await publish(first, files, NETWORK, '1.0.0')
    const deletion = hold(first, /^DELETE published\/files/)
    const unpublishing = askAdmin(first, `/unpublish?address=${NETWORK}&version=1.0.0`, { method: 'POST' })
    await deletion.arrived
    const check = hold(second, /^GET deletions/)
    const publishing = publish(second, files, NETWORK, '1.0.1')
    await Promise.race([publishing, check.arrived])
    for (const request of [check, deletion]) request.release()
    await Promise.all([unpublishing, publishing])
    expect(await fleet.objects('published/files/')).toHaveLength(1)
  })

  test('unpublish deletes the copies in the bucket and at all replicas, including stopped replicas', async () => {
    await using fleet = await openFleet()
    const ownDirectory = await directoryWith()
    const [first, second] = [await fleet.start(await configWith()), await fleet.start(await configWith())]
    const down = await fleet.spawn(await configWith(ownDirectory))
    const files = leaky()
    await publish(first, files, NETWORK, '1.0.0')
    await publish(first, await release('1.0.0', { sums: key, program: randomBytes(300_000) }), TOOL)
    await write(ownDirectory, { [`${MODULES}/1.0.0.zip`]: zipOf(files) })
    await askAdmin(first, '/pins/production', { method: 'PUT', body: { items: [NETWORK, TOOL] } })
    for (const replica of [second, down]) {
      await moduleFiles(replica, '1.0.0')
      expect((await replica.archive(TOOL, '1.0.0', 'linux_amd64')).status).toBe(200)
      await expect.poll(async () => (await askAdmin(replica, '/modules')).json.items[0].pins, SOON).toHaveLength(1)
    }
    await expect.poll(() => fleet.objects('blobs/'), SOON).toHaveLength(2)
    await down.kill()
    // The clock of the bucket has whole seconds.
    const copiedAt = Date.now()
    await expect.poll(Date.now, SOON).toBeGreaterThan(copiedAt + 1_000)

    for (const address of [NETWORK, TOOL]) {
      expect(await operate(first, 'unpublish', address, '1.0.0', '--yes')).toMatch(/^0 .*other replicas/s)
    }
    await down.start()
    expect((await down.archive(TOOL, '1.0.0', 'linux_amd64')).status).toBe(404)
    await expect(moduleFiles(down, '1.0.0')).rejects.toThrow('NOT_FOUND')
    await expect.poll(() => largeFilesIn(second.dataDir, down.dataDir, ownDirectory), SOON).toEqual([])
    expect([...(await fleet.objects('blobs/')), ...(await fleet.objects('published/files/'))]).toEqual([])
    expect(await publish(second, { 'main.tf': '# other' }, NETWORK, '1.0.0')).toMatch(/^1 .*was unpublished/)

    expect(await operate(first, 'unpublish', NETWORK, '1.0.0', '--yes', '--forget')).toMatch(/^0 /)
    expect(await publish(second, { 'main.tf': '# fixed' }, NETWORK, '1.0.0')).toMatch(/^0 /)
    await expect.poll(() => moduleFiles(down, '1.0.0'), SOON).toEqual({ 'main.tf': '# fixed' })

    // Once the number is free, only the bucket's records can make a replica discard its pinned copies.
    await publish(first, await release('2.0.0', { sums: key, program: randomBytes(300_000) }), TOOL)
    await publish(first, leaky(), NETWORK, '2.0.0')
    await moduleFiles(down, '2.0.0')
    await down.archive(TOOL, '2.0.0', 'linux_amd64')
    await expect.poll(() => fleet.objects('blobs/'), SOON).toHaveLength(3)
    await down.kill()
    for (const address of [NETWORK, TOOL]) await operate(first, 'unpublish', address, '2.0.0', '--yes', '--forget')
    await down.start()
    await expect.poll(() => largeFilesIn(down.dataDir), SOON).toEqual([])
  }, 90_000)

  test('a fleet honors the tombstones that a single mirror left in the directory, until --forget', async () => {
    const root = await directoryWith()
    const copy = () => write(root, { [`${MODULES}/1.0.0.zip`]: zipOf({ 'main.tf': '# leak' }) })
    await copy()
    {
      await using single = await serve(root)
      await operate(single, 'unpublish', NETWORK, '1.0.0', '--yes')
    }
    await copy()
    await using fleet = await openFleet()
    const replica = await fleet.start(await configWith(root))
    expect(await moduleVersions(replica)).toEqual([])
    await operate(replica, 'unpublish', NETWORK, '1.0.0', '--yes', '--forget')
    expect(await publish(replica, { 'main.tf': '# fixed' }, NETWORK, '1.0.0')).toMatch(/^0 Published/)
  })

  test('an unpublished version is not served even if an older replica restores it to the bucket', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start(await configWith())
    await publish(replica, { 'main.tf': '# leaky' }, NETWORK, '1.0.0')
    await publish(replica, await release('1.0.0', { sums: key }), TOOL)
    await moduleFiles(replica, '1.0.0')
    await replica.archive(TOOL, '1.0.0', 'linux_amd64')
    await expect
      .poll(async () => (await askAdmin(replica, '/stats?scope=fleet')).json.fleet.packages.count, SOON)
      .toBe(1)
    const { records } = openStore(fleet.bucket)
    const keys = [`modules/${NETWORK}/1.0.0`, `releases/${TOOL}/1.0.0`].map((name) => name.split('/'))
    const before = await Promise.all(keys.map((each) => records.read(each, z.unknown())))
    const read = async (name: string) => [name, await buffer(readObject(fleet.bucket, name))] as const
    const archives = await Promise.all((await fleet.objects('blobs/')).map(read))
    for (const address of [NETWORK, TOOL]) await operate(replica, 'unpublish', address, '1.0.0', '--yes')

    for (const [name, bytes] of archives) await fleet.overwrite(name, bytes)
    for (const [index, each] of keys.entries()) await records.update(each, z.unknown(), () => before[index])
    await expect(moduleFiles(replica, '1.0.0')).rejects.toThrow('NOT_FOUND')
    expect((await replica.archive(TOOL, '1.0.0', 'linux_amd64')).status).toBe(404)
    expect([await moduleVersions(replica), await providerVersions(replica)]).toEqual([[], []])
    expect((await askAdmin(replica, '/export')).headers['terramirror-items']).toBe('0')
  }, 60_000)

  test('old unreferenced published files are deleted from the bucket, unless a record is invalid', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start(await configWith())
    await publish(replica, { 'main.tf': '# other' }, NETWORK, '1.0.0')
    await publish(replica, await release('1.0.0', { sums: key }), TOOL)
    const needed = await fleet.objects('published/files/')
    await fleet.overwrite(`published/files/${'0'.repeat(64)}`, 'left by a publish that failed')
    const removal = new BucketRemoval(openStore(fleet.bucket))
    expect(await removal.deleteOrphans()).toBe(0)
    vi.spyOn(fleet.bucket, 'now').mockReturnValue(Date.now() + 2 * 3_600_000)
    const invalid = `published/modules/${NETWORK}/2.0.0.json`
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
    for (const version of ['1.0.0', '1.0.1']) await publish(replica, shared, NETWORK, version)
    expect(await operate(replica, 'unpublish', NETWORK, '1.0.0', '--yes')).toMatch(
      /^1 .*also the content of \S+ 1\.0\.1/s,
    )
    expect(await moduleFiles(replica, '1.0.1')).toEqual(shared)

    const [deleting, killed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    replica.link.fault = (request) => {
      if (!request.startsWith('DELETE published/files/')) return undefined
      deleting.resolve()
      return killed.promise.then(() => 'reset' as const)
    }
    const interrupted = operate(replica, 'unpublish', NETWORK, '1.0.1', '--yes')
    await deleting.promise
    await replica.kill()
    killed.resolve()
    expect(await interrupted).toMatch(/^1 .*run this command again/s)
    expect(await fleet.objects('published/files/')).toHaveLength(1)
    replica.link.fault = undefined
    await replica.start()
    const everything = async () => [...(await fleet.objects('blobs/')), ...(await fleet.objects('published/files/'))]
    await expect.poll(everything, SOON).toEqual([])
    await expect.poll(() => moduleVersions(replica), SOON).toEqual([])
    expect(await operate(replica, 'unpublish', NETWORK, '1.0.1', '--yes')).toMatch(/^0 /)
  }, 90_000)
})
