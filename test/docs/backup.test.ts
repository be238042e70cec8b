import { execFile, execFileSync } from 'node:child_process'
import { chmod, mkdir, mkdtempDisposable, readdir, readFile, rename, stat, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { describe, expect, onTestFinished, test } from 'vitest'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../fixtures/module-client.ts'
import { BASE_ENV } from '../programs.ts'
import { useFleetS3Server } from '../server/fleet/fleet.suite.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  publishWidgetProvider,
  waitForFinishedJob,
} from '../server/fleet/fleet-client.ts'
import { NET_MODULE, publishNetModule, WIDGET_PROVIDER } from '../server/fleet/fleet-fixture.ts'
import { writeFileTree } from '../server/in-house/in-house-fixture.ts'
import { RECORDED_RELEASES_DIRECTORY } from '../server/upgrade/recording.ts'
import { readDocsCodeBlocks } from './guide.ts'

const [BACK_UP = '', RESTORE = ''] = readDocsCodeBlocks('backup.md', 'sh')

const openFleet = useFleetS3Server('memory')

/** Root can read every file, so it runs the commands as another user. */
const USER = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined
const SMALL_MIRROR = {
  'data/format': '1\n',
  'data/records/a.json': '{}',
  'data/git/example.test/a.git/HEAD': 'ref: refs/heads/main\n',
  'data/blobs/sha256/aa/1': 'a'.repeat(500_000),
  'data/blobs/sha256/aa/2': 'b'.repeat(500_000),
  'data/state/records/pins/base.json': '{}',
  'data/state/journals/audit.ndjson': '{}\n',
  'data/state/unpublished/a.json': '{}',
}

/** Runs a block as a user would paste it, so without `set -e`. */
function run(block: string, cwd: string, variables = {}, user?: typeof USER) {
  const env = { ...BASE_ENV, DATA_DIR: 'data', BACKUP: 'backups/mirror.tar', ...variables }
  return new Promise<{ succeeded: boolean; stderr: string }>((resolve) => {
    execFile('sh', ['-c', block], { cwd, env, ...user }, (error, _, stderr) => resolve({ succeeded: !error, stderr }))
  })
}

/** A directory with a previous backup. */
async function createHost(files: Record<string, string> = {}): Promise<string> {
  const directory = await mkdtempDisposable(join(tmpdir(), 'test backup '))
  onTestFinished(async () => {
    execFileSync('chmod', ['-R', 'u+rwX', directory.path])
    await directory.remove()
  })
  return await writeFileTree(directory.path, { ...files, 'backups/mirror.tar': 'previous' })
}

function backUpAsOwner(host: string, variables: object) {
  if (USER) execFileSync('chown', ['-R', `${USER.uid}:${USER.gid}`, host])
  return run(BACK_UP, host, variables, USER)
}

async function expectFailureToKeepBackup(host: string, variables = {}): Promise<void> {
  expect(await backUpAsOwner(host, variables)).toMatchObject({ succeeded: false })
  expect(await readdir(join(host, 'backups'))).toEqual(['mirror.tar'])
  expect(await readFile(join(host, 'backups/mirror.tar'), 'utf8')).toBe('previous')
}

/** Backs up `data`, and restores it to `restored`. Returns what the backup printed. */
async function backUpAndRestore(host: string, variables = {}): Promise<string> {
  const backup = await backUpAsOwner(host, variables)
  expect(backup).toMatchObject({ succeeded: true })
  expect(await run(RESTORE, host, { DATA_DIR: 'restored' })).toEqual({ succeeded: true, stderr: '' })
  return backup.stderr
}

/** The admin client of the tests looks for the token in the default state directory. */
async function linkAdminToken({ directory, dataDir }: TestMirror, stateDir: string): Promise<void> {
  if (join(directory, stateDir) === join(dataDir, 'state')) return
  await mkdir(join(dataDir, 'state'))
  await symlink(join(directory, stateDir, 'admin-token'), join(dataDir, 'state/admin-token'))
}

async function addModuleAndPin(mirror: TestMirror): Promise<void> {
  await fetchModuleFiles(mirror, NET_MODULE, '1.0.0')
  await expectAdminSuccess(mirror, 'PUT /pins/base', { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] })
}

async function expectRestored(mirror: TestMirror, digest: string): Promise<void> {
  expect(await downloadWidgetProvider(mirror, '1.0.0')).toBe(digest)
  expect(await fetchModuleFiles(mirror, NET_MODULE, '1.0.0')).toEqual({ 'main.tf': '# 1.0.0\n' })
  await expect.poll(async () => (await expectAdminSuccess(mirror, 'GET /pins')).items).toMatchObject([{ name: 'base' }])
  const { id } = await expectAdminSuccess(mirror, 'POST /verify', { repair: true })
  expect(await waitForFinishedJob(mirror, id)).toMatchObject({ state: 'done', outcomes: { failed: 0 } })
}

test.for(['data/state', 'private'])(
  'the documented commands back up a running mirror without its secrets, and restore it, with its state in %s',
  async (stateDir) => {
    await using fleet = await openFleet()
    const { origin } = fleet
    const digest = await publishWidgetProvider(origin, '1.0.0')
    publishNetModule(origin, '1.0.0')
    await using mirror = await startMirror({ origin, config: { stateDir } })
    await linkAdminToken(mirror, stateDir)
    const directory = await createHost()
    const BACKUP = join(directory, 'backups/mirror.tar')
    const variables = stateDir === 'private' ? { BACKUP, STATE_DIR: stateDir } : { BACKUP }
    expect(await run(BACK_UP, mirror.directory, variables), 'a new mirror').toMatchObject({ succeeded: true })
    expect(await downloadWidgetProvider(mirror, '1.0.0')).toBe(digest)
    await addModuleAndPin(mirror)
    expect(await run(BACK_UP, mirror.directory, variables)).toMatchObject({ succeeded: true })
    expect((await stat(BACKUP)).mode & 0o077).toBe(0)
    expect(await run(RESTORE, directory, variables)).toEqual({ succeeded: true, stderr: '' })
    expect((await readdir(join(directory, stateDir))).sort()).toEqual(['journals', 'records'])
    await using restored = await startMirror({ origin, directory, config: { mode: 'sealed', stateDir } })
    await linkAdminToken(restored, stateDir)
    await expectRestored(restored, digest)
  },
)

describe('the documented backup', () => {
  test('restores every record, repository, archive and pin that 1.6.1 wrote', async () => {
    const host = await createHost()
    execFileSync('tar', ['-xzf', join(RECORDED_RELEASES_DIRECTORY, 'e9f2cbdb.tar.gz'), './data'], { cwd: host })
    await backUpAndRestore(host)
    for (const path of ['format', 'records', 'git', 'blobs', 'state/records', 'state/journals']) {
      execFileSync('diff', ['-r', join('data', path), join('restored', path)], { cwd: host })
    }
  })

  test('has the files behind a symbolic link, and the reserved version numbers', async () => {
    const host = await createHost(SMALL_MIRROR)
    await rename(join(host, 'data/blobs'), join(host, 'elsewhere'))
    await symlink('../elsewhere', join(host, 'data/blobs'))
    await backUpAndRestore(host)
    await rename(join(host, 'elsewhere'), join(host, 'lost'))
    for (const path of Object.keys(SMALL_MIRROR)) await stat(join(host, path.replace('data', 'restored')))
  })

  test('succeeds while archives are added and evicted', async () => {
    const host = await createHost(SMALL_MIRROR)
    // This runs when tar has written 200 KB, so during the first archive.
    const TAR_OPTIONS = "--checkpoint=20 --checkpoint-action='exec=cd data/blobs/sha256/aa; rm -f 1 2; touch 3'"
    expect(await backUpAndRestore(host, { TAR_OPTIONS, LC_ALL: 'C' })).toContain('File removed before we read it')
  })

  test.for([
    ['gets a commit', 'git -C work commit --allow-empty -m second && git -C "$COPY" fetch ../../../../work main:main'],
    ['is repacked', 'git -C "$COPY" -c pack.compression=0 repack -a -d -F'],
  ])('has a whole repository that %s while it is copied', async ([, change]) => {
    const identity = '[user]\nname = A\nemail = a@example.test\n'
    const host = await createHost({
      ...SMALL_MIRROR,
      '.gitconfig': identity,
      'work/main.tf': '',
      'change.sh': `[ -e changed ] || { touch changed && ${change}; }`,
      // The checkpoint comes during this file, after tar has listed the objects and before it reads them or the refs.
      padding: 'a'.repeat(400_000),
    })
    const variables = { HOME: host, COPY: 'data/git/example.test/b.git' }
    const create = `git init -b main work && git -C work add . && git -C work commit -m first &&
      git clone --bare --no-local work "$COPY" && mv padding "$COPY/objects/pack/0"`
    expect(await run(create, host, variables)).toMatchObject({ succeeded: true })
    const TAR_OPTIONS = "--sort=name --checkpoint=20 --checkpoint-action='exec=sh change.sh'"
    await backUpAndRestore(host, { ...variables, TAR_OPTIONS })
    await stat(join(host, 'changed'))
    const check = await run('git --git-dir restored/git/example.test/b.git fsck', host)
    expect(check.succeeded, check.stderr).toBe(true)
  })

  test.for(['data', ...Object.keys(SMALL_MIRROR), 'data/state', 'data/state/records/pins', 'data/git', 'data/blobs'])(
    'fails and keeps the previous backup if %s is unreadable',
    async (path) => {
      const host = await createHost(SMALL_MIRROR)
      await chmod(join(host, path), 0)
      await expectFailureToKeepBackup(host)
    },
  )

  test.for<[string, Record<string, string>]>([
    ['DATA_DIR is not set', { DATA_DIR: '' }],
    ['DATA_DIR does not exist', { DATA_DIR: 'typo' }],
    ['DATA_DIR is another directory', { DATA_DIR: 'data/state', STATE_DIR: 'data/state' }],
    ['STATE_DIR is another directory', { STATE_DIR: 'data' }],
    ['BACKUP is a directory', { BACKUP: 'backups' }],
    ['tar is killed', { TAR_OPTIONS: "--checkpoint=20 --checkpoint-action='exec=kill $PPID'" }],
  ])('fails and keeps the previous backup if %s', async ([, variables]) => {
    await expectFailureToKeepBackup(await createHost(SMALL_MIRROR), variables)
  })

  test("fails with a tar that rejects GNU's options and exits with 1, as BusyBox does", async () => {
    const host = await createHost(SMALL_MIRROR)
    await mkdir(join(host, 'bin'))
    await symlink('/bin/false', join(host, 'bin/tar'))
    await expectFailureToKeepBackup(host, { PATH: `${join(host, 'bin')}:${BASE_ENV.PATH}` })
  })
})

test('a fleet is restored from a copy of its bucket under another prefix', async () => {
  await using fleet = await openFleet()
  await using copy = await openFleet()
  const replica = await fleet.start()
  const digest = await cacheWidgetInBucket(fleet, replica, '1.0.0')
  publishNetModule(fleet.origin, '1.0.0')
  await addModuleAndPin(replica)
  const records = (await fleet.objects()).filter((name) => !/^(blobs|leases)\//.test(name))
  for (const name of [...records, ...(await fleet.objects('blobs/'))]) {
    const bytes = (await fleet.bucket.download(name, (body) => buffer(body.bytes))) ?? Buffer.of()
    await copy.bucket.upload(name, { size: bytes.length, read: () => Readable.from([bytes]) })
  }
  await expectRestored(await copy.start({ config: { mode: 'sealed' } }), digest)
})
