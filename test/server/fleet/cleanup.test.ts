import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { GitStage, itemOf, operate as runCommand } from '../../fixtures/git-stage.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModule, moduleDownloadPath } from '../../fixtures/module-client.ts'
import { gitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { useEngine } from './fleet.suite.ts'
import { cacheWidget, download, hold, jobEnd, operate, publishWidget } from './fleet-client.ts'
import { LINUX, NET, publishNet, type TestFleet, WIDGET } from './fleet-fixture.ts'

const openFleet = useEngine('memory')
/** With this setting, a replica learns of a purge only by reading the item's record. */
const NO_POLLING = { syncEvery: '1h' }
let stage: GitStage
let exporter: TestMirror
let digest: string

const KINDS = [
  {
    kind: 'provider',
    item: `${HOST}/${WIDGET}`,
    purge: `/packages/${HOST}/${WIDGET}?forget=true`,
    use: async (mirror: TestMirror) => expect(await download(mirror, '1.0.0')).toBe(digest),
  },
  {
    kind: 'module',
    item: `${HOST}/${NET}`,
    purge: `/modules/${HOST}/${NET}?forget=true`,
    use: async (mirror: TestMirror) => expect(await fetchModule(mirror, NET, '1.0.0')).toHaveProperty(['main.tf']),
  },
  {
    kind: 'repository',
    item: itemOf('net'),
    purge: `/repositories?address=${itemOf('net')}&forget=true`,
    use: async (mirror: TestMirror) => expect(await stage.clone(mirror, 'net', 'v1.0.0')).toBe('# one'),
  },
]

async function run(mirror: TestMirror, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await runCommand(mirror, ...args)
  expect(code, stdout + stderr).toBe(0)
}

async function verify(mirror: TestMirror): Promise<void> {
  const { id } = await operate(mirror, 'POST /verify', { repair: true })
  expect(await jobEnd(mirror, id)).toMatchObject({ state: 'done' })
}

function startSealed(fleet: TestFleet) {
  return fleet.start({ ...stage.options({ mode: 'sealed' }), shared: NO_POLLING })
}

describe.skipIf(gitHttpBackend() === undefined)('a purge at one replica', () => {
  beforeAll(async () => {
    stage = await GitStage.open()
    await stage.publish('net')
    digest = await publishWidget(stage.origin, '1.0.0')
    publishNet(stage.origin, '1.0.0')
    exporter = await startMirror(stage.options())
    for (const { kind, item, use } of KINDS) {
      await use(exporter)
      await run(exporter, 'export', join(exporter.directory, `${kind}.tar`), item)
    }
  })
  afterAll(async () => {
    await exporter?.[Symbol.asyncDispose]()
    await stage?.[Symbol.asyncDispose]()
  })

  describe.each(KINDS)('races with a $kind purge', ({ kind, purge, use }) => {
    const importAt = (mirror: TestMirror) => run(mirror, 'import', join(exporter.directory, `${kind}.tar`))
    const purgeAt = (mirror: TestMirror) => operate(mirror, `DELETE ${purge}`)

    test('an item imported at another replica during its purge ends up in the bucket under its usual name', async () => {
      await using fleet = await openFleet()
      const [cleaner, importer] = [await startSealed(fleet), await startSealed(fleet)]
      await importAt(importer)
      const blobs = await fleet.objects('blobs/')
      const deletion = hold(cleaner, /^DELETE blobs/)
      const purging = purgeAt(cleaner)
      await deletion.arrived
      await importAt(importer)
      deletion.release()
      await purging
      await use(await startSealed(fleet))
      await verify(cleaner)
      expect(await fleet.objects('blobs/')).toEqual(blobs)
    })

    test('an item imported after a retried purge survives the late DELETE, and can be purged again', async () => {
      await using fleet = await openFleet()
      const [cleaner, importer] = [await startSealed(fleet), await startSealed(fleet)]
      await importAt(cleaner)
      const [blob = ''] = await fleet.objects('blobs/')
      let resets = 1
      cleaner.link.fault = (request) => (request.startsWith('DELETE blobs') && resets-- > 0 ? 'reset' : undefined)
      await purgeAt(cleaner)
      await importAt(importer)
      await verify(cleaner)
      await fleet.bucket.delete(blob)
      await use(await startSealed(fleet))
      await purgeAt(cleaner)
      // The new replica may still be uploading the missing object, and then deletes it itself.
      await expect.poll(() => fleet.objects('blobs/')).toEqual([])
    })

    test('an upload that finishes after a purge does not leave its archive in the bucket', async () => {
      await using fleet = await openFleet()
      const [cleaner, holder] = [await startSealed(fleet), await startSealed(fleet)]
      await importAt(holder)
      for (const name of await fleet.objects('blobs/')) await fleet.bucket.delete(name)
      const upload = hold(holder, /^PUT blobs/)
      const verifying = verify(holder)
      await upload.arrived
      await purgeAt(cleaner)
      upload.release()
      await verifying
      await expect.poll(() => fleet.objects('blobs/')).toEqual([])
    })
  })

  test('a late DELETE from a replica killed during a purge does not lose an archive fetched afterward', async () => {
    await using fleet = await openFleet()
    const [cleaner, other] = [await fleet.spawn(), await fleet.start()]
    const digest = await cacheWidget(fleet, cleaner, '1.0.0')
    const [blob = ''] = await fleet.objects('blobs/')
    const deletion = hold(cleaner, /^DELETE blobs/)
    const purging = operate(cleaner, `DELETE /packages/${HOST}/${WIDGET}`).catch(() => undefined)
    await deletion.arrived
    cleaner.child.kill('SIGKILL')
    await purging
    expect(await download(other, '1.0.0')).toBe(digest)
    await expect.poll(() => fleet.read(`releases/${HOST}/${WIDGET}/1.0.0.json`)).toContain('"stored"')
    await fleet.bucket.delete(blob)
    expect(await download(await fleet.start({ config: { mode: 'sealed' } }), '1.0.0')).toBe(digest)
  })

  test('a purge does not lose the archive of a concurrent import that has yet to write its record', async () => {
    await using fleet = await openFleet()
    const [cleaner, importer] = [await startSealed(fleet), await startSealed(fleet)]
    const file = join(exporter.directory, 'module.tar')
    await run(cleaner, 'import', file)
    const announcement = hold(cleaner, /^PUT deletions/)
    const purging = operate(cleaner, `DELETE /modules/${HOST}/${NET}`)
    await announcement.arrived
    const record = hold(importer, /^PUT modules/)
    const importing = run(importer, 'import', file)
    await record.arrived
    announcement.release()
    await purging
    record.release()
    await importing
    expect(await fetchModule(await startSealed(fleet), NET, '1.0.0')).toHaveProperty(['main.tf'])
  })

  test('warm restores purged items to the bucket from a replica that still has them', async () => {
    await using fleet = await openFleet()
    const [cleaner, holder] = [await fleet.start(), await fleet.start({ shared: NO_POLLING })]
    await cacheWidget(fleet, holder, '1.0.0')
    publishNet(fleet.origin, '1.0.0')
    await fetchModule(holder, NET, '1.0.0')
    const blobs = await fleet.objects('blobs/')
    await operate(cleaner, `DELETE /packages/${HOST}/${WIDGET}`)
    await operate(cleaner, `DELETE /modules/${HOST}/${NET}`)
    await run(holder, 'warm', `${HOST}/${WIDGET}@1.0.0`, `${HOST}/${NET}@1.0.0`, '--platform', LINUX)
    expect(await fleet.objects('blobs/')).toEqual(blobs)
  })

  test('fetches that began before a purge do not restore the items, but a new request does', async () => {
    await using fleet = await openFleet()
    const [cleaner, late] = [await fleet.start(), await fleet.start()]
    const digest = await cacheWidget(fleet, cleaner, '1.0.0')
    publishNet(fleet.origin, '1.0.0')
    await fetchModule(cleaner, NET, '1.0.0')
    const outage = hold(late, /./)
    const waiting = download(late, '1.0.0')
    // The client is sent on to the archive, while the fetch continues in the background.
    expect((await late.request(moduleDownloadPath(NET, '1.0.0'))).status).toBe(204)
    await expect.poll(() => late.link.requests).toContainEqual(expect.stringMatching(/^GET releases/))
    // Replicas know the clock of the bucket only to a second.
    await sleep(2_100)
    await operate(cleaner, `DELETE /packages/${HOST}/${WIDGET}`)
    await operate(cleaner, `DELETE /modules/${HOST}/${NET}`)
    outage.release()
    expect(await waiting).toBe('503 ITEM_PURGED')
    await expect.poll(() => late.logText).toContain(`${NET} 1.0.0 was purged`)
    expect(await fleet.objects('blobs/')).toEqual([])
    expect(await download(late, '1.0.0')).toBe(digest)
    expect(await fetchModule(late, NET, '1.0.0')).toHaveProperty(['main.tf'])
  })
})

test('a replica allows no direct download of a module that only another replica has cached', async () => {
  await using fleet = await openFleet()
  publishNet(fleet.origin, '1.0.0')
  const [first, second] = [await fleet.start({ shared: NO_POLLING }), await fleet.start({ shared: NO_POLLING })]
  const isAllowed = async () =>
    (await second.request(`/v1/client/direct?address=${HOST}/${NET}&version=1.0.0`)).json().allowed
  expect(await isAllowed()).toBe(true)
  await fetchModule(first, NET, '1.0.0')
  expect(await isAllowed()).toBe(false)
})
