import { execFileSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, moveReleaseTag, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { expectAdminSuccess, waitForFinishedJob } from '../fleet/fleet-client.ts'
import { TestFleet } from '../fleet/fleet-fixture.ts'
import { startS3Server } from '../fleet/s3-server.ts'

/**
 * The data directory of release 1.6.1 (e9f2cbdb), after it fetched the versions of `publishModules`. It
 * ignored `.gitattributes`.
 */
const RECORDING = join(import.meta.dirname, 'modules-as-committed.tar.gz')
const MODULE = `${REGISTRY_HOST}/acme/vm/aws`
const [TAG, BRANCH, LFS] = ['1.0.0', '2.0.0', '3.0.0']
const COMMITTED = 'ready\n'
/** Converting this again would change it. */
const CHECKED_OUT = 'r\0e\0a\0d\0y\0\r\0\n\0'
const POINTER = `version https://git-lfs.github.com/spec/v1\noid sha256:${'a'.repeat(64)}\nsize 5\n`

/** The git host has no LFS server. */
async function publishModules(testbed: GitTestbed) {
  const vm = await testbed.publish('vm', {
    '.gitattributes': '*.ps1 text eol=crlf working-tree-encoding=UTF-16LE\n',
    'my dir/boot.ps1': CHECKED_OUT,
    'my dir/main.tf': '# vm\n',
  })
  // The recording has this commit's id.
  const person = 'a <a@example.test> 1 +0000'
  const commit = `tree ${vm.git('rev-parse', 'HEAD^{tree}')}\nauthor ${person}\ncommitter ${person}\n\nsame id\n`
  await vm.directory.write({ '.git/commit': commit })
  vm.git('update-ref', 'HEAD', vm.git('hash-object', '-w', '-t', 'commit', '.git/commit'))
  vm.git('tag', '--force', 'v1.0.0')
  await testbed.publish('lfs', {
    '.gitattributes': '*.ps1 filter=lfs\n',
    'my dir/boot.ps1': POINTER,
    'main.tf': `locals {\n  boot = file("\${path.module}/my dir/boot.ps1")\n}\n`,
  })
  const locations = {
    [TAG]: `${getGitItemName('vm')}.git//my dir?ref=v1.0.0`,
    [BRANCH]: `${getGitItemName('vm')}.git?ref=main`,
    [LFS]: `${getGitItemName('lfs')}.git?ref=v1.0.0`,
  }
  for (const module of ['acme/vm/aws', 'acme/VM/aws'])
    for (const [version, location] of Object.entries(locations))
      testbed.origin.publishModule({ module, version, location })
  return vm
}

async function unpackRecording(testbed: GitTestbed): Promise<string> {
  const directory = testbed.newPath()
  await mkdir(directory)
  execFileSync('tar', ['--no-same-owner', '-xzf', RECORDING], { cwd: directory })
  return directory
}

async function startUpgradedMirror(testbed: GitTestbed): Promise<TestMirror> {
  return await startMirror({ ...testbed.options(), directory: await unpackRecording(testbed) })
}

/** The script in the archive that a client gets, or the code of the error. */
async function downloadScript(mirror: TestMirror, version: string, module = MODULE): Promise<string> {
  const path = `/v1/modules/${module}/${version}/download`
  const located = await mirror.request(path)
  if (located.status >= 400) return located.json().code
  const { pathname } = new URL(String(located.headers['x-terraform-get']), new URL(path, mirror.url))
  const { body: input } = await mirror.request(pathname.replace(/\/\/.*/, ''))
  return execFileSync('tar', ['-xzOf', '-', 'my dir/boot.ps1'], { input, encoding: 'utf8' })
}

/** Like an eviction, this keeps the version's digests. */
async function purge(mirror: TestMirror, version: string): Promise<void> {
  await expectAdminSuccess(mirror, `DELETE /modules/${MODULE}/${version}`)
}

async function refresh(mirror: TestMirror, version: string, { accept = false } = {}) {
  return (await requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: MODULE, version, accept } })).json
}

describe.runIf(hasPrograms('git'))('a module that 1.6.1 stored without applying its .gitattributes', () => {
  test('keeps its bytes after a loss or an eviction, and in another letter case, and needs no LFS server', async () => {
    await using testbed = await GitTestbed.open()
    await publishModules(testbed)
    await using mirror = await startUpgradedMirror(testbed)
    const downloadAll = () => Promise.all([TAG, BRANCH, LFS].map((version) => downloadScript(mirror, version)))
    expect(await downloadAll()).toEqual([COMMITTED, COMMITTED, POINTER])
    const listBlobs = () => globSync('blobs/**/*', { cwd: mirror.dataDir }).filter((name) => /\w{60}/.test(name))
    const blobs = listBlobs()
    for (const blob of blobs) await rm(join(mirror.dataDir, blob))
    await waitForFinishedJob(mirror, (await expectAdminSuccess(mirror, 'POST /verify', {})).id)
    expect([blobs.length, listBlobs()]).toEqual([3, blobs])
    for (const version of [TAG, BRANCH, LFS]) await purge(mirror, version)
    expect(await downloadAll()).toEqual([COMMITTED, COMMITTED, POINTER])
    expect(await downloadScript(mirror, TAG, MODULE.replace('vm', 'VM'))).toBe(COMMITTED)
  })

  test('is reported by refresh, replaced only with --accept, and not converted again by an import', async () => {
    await using testbed = await GitTestbed.open()
    await publishModules(testbed)
    await using mirror = await startUpgradedMirror(testbed)
    const { code, stdout } = await runAdminCommand(mirror, 'refresh', MODULE, TAG)
    expect([code, stdout]).toEqual([1, expect.stringContaining('the same commit, but cached with other')])
    expect(stdout).not.toContain('publisher')
    for (const version of [TAG, BRANCH]) {
      expect(await refresh(mirror, version)).toMatchObject({ outcome: 'changed', lacksCheckout: true })
      expect(globSync('records/only-copies/**', { cwd: mirror.dataDir })).toEqual([])
      expect(await downloadScript(mirror, version)).toBe(COMMITTED)
      expect(await refresh(mirror, version, { accept: true })).toMatchObject({ outcome: 'replaced' })
      expect(await refresh(mirror, version)).toMatchObject({ outcome: 'unchanged' })
      await purge(mirror, version)
      expect(await downloadScript(mirror, version)).toBe(CHECKED_OUT)
    }
    const file = testbed.newPath()
    await runAdminCommand(mirror, 'export', file)
    await using sealed = await testbed.start({ mode: 'sealed' })
    await runAdminCommand(sealed, 'import', file)
    expect(await downloadScript(sealed, TAG)).toBe(CHECKED_OUT)
  })

  test('is still rejected if its tag brings other files, and is checked out once its branch moves', async () => {
    await using testbed = await GitTestbed.open()
    const repository = await publishModules(testbed)
    await using mirror = await startUpgradedMirror(testbed)
    await repository.commit({})
    await purge(mirror, BRANCH)
    expect(await downloadScript(mirror, BRANCH)).toBe(CHECKED_OUT)
    await moveReleaseTag(repository)
    const { outcome, lacksCheckout } = await refresh(mirror, TAG)
    expect([outcome, lacksCheckout]).toEqual(['changed', undefined])
    expect(globSync('records/only-copies/**', { cwd: mirror.dataDir })).not.toEqual([])
    await purge(mirror, TAG)
    expect(await downloadScript(mirror, TAG)).toBe('RELEASE_CHANGED')
  })

  test("keeps its bytes at a replica that has only the bucket's record, until any replica accepts", async () => {
    await using testbed = await GitTestbed.open()
    await publishModules(testbed)
    await using s3 = await startS3Server('memory')
    await using fleet = await TestFleet.open(s3)
    const first = await fleet.start({ ...testbed.options(), directory: await unpackRecording(testbed) })
    await purge(first, TAG)
    const second = await fleet.start(testbed.options())
    expect(await downloadScript(second, TAG)).toBe(COMMITTED)
    await refresh(first, TAG, { accept: true })
    await expect.poll(() => downloadScript(second, TAG), { timeout: 20_000 }).toBe(CHECKED_OUT)
  })
})
