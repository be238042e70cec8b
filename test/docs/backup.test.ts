import { execFile } from 'node:child_process'
import { readdir } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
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
import { readDocsCodeBlocks } from './guide.ts'

const [BACK_UP = '', RESTORE = ''] = readDocsCodeBlocks('backup.md', 'sh')

const openFleet = useFleetS3Server('memory')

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

test('the documented commands back up a running mirror without its secrets, and restore it', async () => {
  await using fleet = await openFleet()
  const { origin } = fleet
  const digest = await publishWidgetProvider(origin, '1.0.0')
  publishNetModule(origin, '1.0.0')
  await using mirror = await startMirror({ origin })
  expect(await downloadWidgetProvider(mirror, '1.0.0')).toBe(digest)
  await addModuleAndPin(mirror)
  const [BACKUP, directory] = [join(mirror.directory, 'backup.tar'), join(mirror.directory, 'restored')]
  const restoredDir = join(directory, relative(mirror.directory, mirror.dataDir))
  const shell = (script: string, DATA_DIR: string) =>
    promisify(execFile)('sh', ['-ec', script], { env: { ...BASE_ENV, BACKUP, DATA_DIR } })
  await shell(BACK_UP, mirror.dataDir).catch((error) => expect(error.code).toBe(1))
  await shell(RESTORE, restoredDir)
  expect((await readdir(join(restoredDir, 'state'))).sort()).toEqual(['journals', 'records'])
  await using restored = await startMirror({ origin, directory, config: { mode: 'sealed' } })
  await expectRestored(restored, digest)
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
