import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, moveReleaseTag, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, requestModuleDownload } from '../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { useFleetS3Server } from '../fleet/fleet.suite.ts'
import { signInToConsole } from './console-client.ts'

const [LINUX, DARWIN] = ['linux_amd64', 'darwin_arm64']
const PURGED = `${REGISTRY_HOST}/acme/purged/aws`
const openFleet = useFleetS3Server('memory')

describe.runIf(findGitHttpBackend()).each(['one mirror', 'two replicas'])('alerts at %s', (setup) => {
  const opened = new AsyncDisposableStack()
  let testbed: GitTestbed
  /** Clients use the first, and operators act at the last. */
  let mirrors: TestMirror[]
  let first: TestMirror
  const sessions = new Map<TestMirror, Awaited<ReturnType<typeof signInToConsole>>>()

  async function restart(): Promise<void> {
    await first.restart()
    sessions.clear()
  }

  async function open(mirror: TestMirror, page: string) {
    const session = sessions.get(mirror) ?? (await signInToConsole(mirror, await readAdminToken(mirror)))
    sessions.set(mirror, session)
    return await session.open(page)
  }

  async function run(...args: string[]): Promise<void> {
    const { code, stdout, stderr } = await runAdminCommand(mirrors.at(-1) ?? first, ...args)
    expect(code, stdout + stderr).toBe(0)
  }

  /** Reads every overview in each round, because that also saves a replica's history. */
  async function expectAlert(title: string, isShown: boolean, at = mirrors): Promise<void> {
    const read = () => Promise.all(at.map(async (mirror) => (await open(mirror, '')).text.includes(title)))
    await expect.poll(read, { timeout: 10_000, message: title }).toEqual(at.map(() => isShown))
  }

  /** Overview, the item's page and `explain` agree. */
  async function expectChange(address: string, version: string, isChanged: boolean): Promise<void> {
    const name = `${address} ${version}`.trim()
    const change = version === '' ? 'has a moved release tag' : 'was republished'
    await expectAlert(`${name.replace(/^.*acme/, 'acme')} ${change}`, isChanged)
    for (const mirror of mirrors) {
      const query = new URLSearchParams({ address, ...(version && { version }) })
      const explain = async () => (await requestAdmin(mirror, `/explain?${query}`)).text.includes('"changed"')
      await expect.poll(explain).toBe(isChanged)
      const { html } = await open(mirror, `item?q=${encodeURIComponent(name)}`)
      expect(html.includes('<li class="warn">')).toBe(isChanged)
    }
  }

  beforeAll(async () => {
    testbed = opened.use(await GitTestbed.open())
    const options = { ...testbed.options({ defaultOrigin: REGISTRY_HOST }), shared: { syncEvery: '50ms' } }
    const fleet = setup === 'two replicas' ? opened.use(await openFleet()) : undefined
    first = fleet ? await fleet.start(options) : opened.use(await testbed.start(options.config))
    mirrors = fleet ? [first, await fleet.start(options)] : [first]
  })
  afterEach(() => testbed.origin.reset())
  afterAll(() => opened.disposeAsync())

  test('a change has an alert, also after a restart, until it is accepted or undone', async () => {
    const { origin } = testbed
    const [moved, undone] = [await testbed.publish('moved'), await testbed.publish('undone')]
    const original = undone.git('rev-parse', 'v1.0.0')
    const publish = async (text: string) => {
      await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: [LINUX] })
      publishModuleFiles(origin, 'acme/purged/aws', '1.0.0', { 'main.tf': text })
    }
    origin.publishModule({
      module: 'acme/tagged/aws',
      version: '1.0.0',
      location: `${getGitItemName('moved')}.git?ref=v1.0.0`,
    })
    const use = async () => {
      await first.archive('acme/widget', '1.0.0', LINUX)
      await first.version('acme/widget', '1.0.0')
      for (const name of ['tagged', 'purged']) await requestModuleDownload(first, `acme/${name}/aws`, '1.0.0')
      for (const name of ['moved', 'undone']) await testbed.clone(first, name)
    }
    await publish('# one')
    await use()
    await fetchModuleFiles(first, 'acme/purged/aws', '1.0.0')
    await run('purge', PURGED, '1.0.0', '--yes')
    await publish('# two')
    for (const repository of [moved, undone]) await moveReleaseTag(repository)
    testbed.expire(2 * 3_600_000)
    await use()
    const items = [
      ['acme/widget', '1.0.0'],
      ['acme/tagged/aws', '1.0.0'],
      ['acme/purged/aws', '1.0.0'],
      [getGitItemName('moved'), ''],
      [getGitItemName('undone'), ''],
    ] as const
    for (const [address, version] of items) await expectChange(address, version, true)
    if (mirrors.length === 1) {
      await restart()
      for (const [address, version] of items) await expectChange(address, version, true)
    }
    await runAdminCommand(first, 'refresh', PURGED, '1.0.0')
    const { text } = await open(first, `item?q=${PURGED}+1.0.0`)
    expect(text, "an operator's refresh is no rejected request").toMatch(/Rejected requests.* 1 time .*has changed/)

    undone.git('update-ref', 'refs/tags/v1.0.0', original)
    await run('refresh', 'acme/widget', '1.0.0', '--accept')
    await run('refresh', 'acme/tagged/aws', '1.0.0', '--accept')
    await run('refresh', PURGED, '1.0.0', '--accept')
    await run('refresh', getGitItemName('moved'), 'v1.0.0', '--accept')
    await run('refresh', getGitItemName('undone'))
    for (const [address, version] of items) await expectChange(address, version, false)
  })

  test('a bad signature has an alert until the provider is repaired and installed', async () => {
    const release = { provider: 'acme/forged', version: '1.0.0', platforms: [LINUX] }
    const key = await createOriginSigningKey()
    await testbed.origin.publish({ ...release, key, listedKeys: [testbed.origin.key] })
    await first.version('acme/forged', '1.0.0')
    await expectAlert('acme/forged 1.0.0 failed verification', true)
    await testbed.origin.publish(release)
    testbed.expire(600_000)
    expect((await (mirrors.at(-1) ?? first).archive('acme/forged', '1.0.0', LINUX)).status).toBe(200)
    await expectAlert('acme/forged 1.0.0 failed verification', false, mirrors.toReversed())
  })

  test('a tampered archive has an alert until that platform is cached', async () => {
    const title = 'acme/tampered 1.0.0 failed verification'
    await testbed.origin.publish({ provider: 'acme/tampered', version: '1.0.0', platforms: [LINUX, DARWIN] })
    const fault = testbed.origin.fault({ kind: 'archive', platform: LINUX }, { wrongBytes: true })
    await first.archive('acme/tampered', '1.0.0', LINUX).catch(() => undefined)
    await expectAlert(title, true)
    await first.archive('acme/tampered', '1.0.0', DARWIN)
    await expectAlert(title, true, [first])
    expect((await open(first, 'item?q=acme/tampered+1.0.0')).html).toContain('<li class="bad">')
    fault.clear()
    testbed.expire(600_000)
    expect((await first.archive('acme/tampered', '1.0.0', LINUX)).status).toBe(200)
    await expectAlert(title, false)
  })

  test.runIf(setup === 'one mirror')(
    'a deleted repository has an alert, also after a restart, until it is back',
    async () => {
      const title = 'acme/deleted cannot be updated'
      await testbed.publish('deleted')
      await testbed.clone(first, 'deleted')
      const fault = testbed.origin.fault({ kind: 'git' }, { status: 404 })
      testbed.expire()
      await testbed.clone(first, 'deleted')
      await restart()
      await expectAlert(title, true)
      const { html } = await open(first, `item?q=${getGitItemName('deleted')}`)
      expect(html).toMatch(/<li class="warn">.*purge it if it was deleted/s)
      fault.clear()
      await run('refresh', getGitItemName('deleted'))
      await restart()
      expect((await requestAdmin(first, `/explain?address=${getGitItemName('deleted')}`)).text).not.toContain(
        'NOT_FOUND',
      )
      await expectAlert(title, false)
    },
  )

  test.runIf(setup === 'one mirror')('a full disk has an alert until the item that failed is cached', async () => {
    let isFull = true
    const full = new MirrorError('STORAGE_FULL', 'the disk is full', { operation: 'write' })
    await using mirror = await startMirror({
      origin: testbed.origin,
      wrapBlobs(blobs) {
        const create = blobs.create.bind(blobs)
        return Object.assign(blobs, {
          create: (...args: Parameters<typeof create>) => (isFull ? Promise.reject(full) : create(...args)),
        })
      },
    })
    await testbed.origin.publish({ provider: 'acme/big', version: '1.0.0', platforms: [LINUX] })
    expect((await mirror.archive('acme/big', '1.0.0', LINUX)).status).toBe(507)
    await expectAlert('Storage failed', true, [mirror])
    isFull = false
    expect((await mirror.archive('acme/big', '1.0.0', LINUX)).status).toBe(200)
    await expectAlert('Storage failed', false, [mirror])
  })
})
