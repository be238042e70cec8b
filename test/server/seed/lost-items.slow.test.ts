import { existsSync } from 'node:fs'
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { beforeAll, describe, expect, test } from 'vitest'
import { freePort } from '../../fixtures/free-port.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { requestModuleDownload, requestModuleVersions } from '../../fixtures/module-client.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { requestDownloadMetadata, requestProviderVersions } from '../../fixtures/registry-client.ts'
import { AirGapTestbed } from '../e2e/transfers/air-gap.ts'
import { prepareSeededMirror, type SeedFiles } from '../e2e/transfers/seeded-mirror.ts'

const [WIDGET, NET] = ['acme/widget', 'acme/net/aws']
const [LINUX, MAC] = ['linux_amd64', 'darwin_arm64']
/** Clients print only the status line of an error. */
const LOST = expect.stringMatching(/^500 STORAGE_FAILED: .{0,120}restore that file, or ban the version/)
const COMPLETE = { providers: ['1.0.0', '1.1.0'], modules: ['1.0.0', '1.1.0'], downloads: ['200', '200', '204'] }
const WITH_LOSS = { ...COMPLETE, downloads: [LOST, LOST, LOST] }
const WITHOUT = { providers: ['1.0.0'], modules: ['1.0.0'], downloads: ['404', 'empty', '404'] }

const airGap = new AirGapTestbed()
/** The second week brings 1.1.0 of both items, and a further platform of the provider's 1.0.0. */
let first: Buffer, second: Buffer, third: Buffer

beforeAll(async () => {
  const { origin } = airGap.testbed
  for (const version of ['1.0.0', '1.1.0']) {
    await origin.publish({ provider: WIDGET, version, platforms: [LINUX, MAC] })
    for (const module of [NET, 'acme/dns/aws'])
      publishModuleFiles(origin, module, version, { 'main.tf': `# ${module} ${version}` })
  }
  let after: string[] = []
  const exportWeek = async (...warms: string[][]) => {
    for (const args of warms) await airGap.run('warm', ...args)
    const file = await airGap.export(...after)
    after = ['--after', file]
    return await readFile(file)
  }
  first = await exportWeek([`${WIDGET}@1.0.0`, `${NET}@1.0.0`, '--platform', LINUX])
  second = await exportWeek(
    [`${WIDGET}@1.1.0`, `${NET}@1.1.0`, '--platform', LINUX],
    [`${WIDGET}@1.0.0`, '--platform', MAC],
  )
  third = await exportWeek(['acme/dns/aws@1.0.0'])
})

const createSidecar = (files: SeedFiles, config?: Record<string, unknown>) =>
  prepareSeededMirror(airGap.testbed, files, { seedInPlace: true, ...config })

function describeResponse({ status, json }: Awaited<ReturnType<TestMirror['request']>>): string {
  if (status === 500) return `500 ${json().code}: ${json().error}`
  return status === 200 && Object.keys(json().archives ?? { any: 0 }).length === 0 ? 'empty' : String(status)
}

/** What clients see of version 1.1.0, in the provider registry, network mirror and module registry protocols. */
async function observe(mirror: TestMirror) {
  const providers = Object.keys((await mirror.index(WIDGET)).json().versions)
  const listed: { version: string }[] = (await requestProviderVersions(mirror, WIDGET)).json().versions
  expect(listed.map(({ version }) => version)).toEqual(providers)
  const modules: { version: string }[] = (await requestModuleVersions(mirror, NET)).json().modules[0].versions
  const responses = [
    await requestDownloadMetadata(mirror, WIDGET, '1.1.0', LINUX),
    await mirror.version(WIDGET, '1.1.0'),
    await requestModuleDownload(mirror, NET, '1.1.0'),
  ]
  return { providers, modules: modules.map(({ version }) => version), downloads: responses.map(describeResponse) }
}

describe.each([
  ['in place', (file: Buffer) => file, true],
  ['copied', (file: Buffer) => file, false],
  ['compressed', (file: Buffer) => gzipSync(file), true],
])('a seed that is %s', (_, encode, seedInPlace) => {
  test('lists the versions of a lost export and fails their downloads, also after a restart, until it arrives', async () => {
    const sidecar = await createSidecar({ '1.tar': encode(first), '3.tar': encode(third) }, { seedInPlace })
    {
      await using mirror = await sidecar.start()
      expect(await observe(mirror)).toEqual(WITH_LOSS)
    }
    await using mirror = await sidecar.start()
    expect(mirror.logText).toMatch(/acme\/net\/aws 1\.1\.0.*an export is missing from the seed/)
    expect(await observe(mirror)).toEqual(WITH_LOSS)
    await sidecar.write({ '2.tar': encode(second) })
    await sidecar.reload(mirror)
    expect(await observe(mirror)).toEqual(COMPLETE)
  })

  test('logs a gap only for an omitted item that no later file has', async () => {
    const sidecar = await createSidecar({ '1.tar': encode(third), '2.tar': encode(first) }, { seedInPlace })
    await using mirror = await sidecar.start()
    expect(mirror.logText.match(/(?<=gap: the export omits \S+?\/)acme[^,]+/g)?.sort()).toEqual([
      `${NET} 1.1.0`,
      `${WIDGET} 1.0.0 ${MAC}`,
      `${WIDGET} 1.1.0 ${LINUX}`,
    ])
  })

  test('counts lost items in a metric, and doctor names them until they are banned', async () => {
    const sidecar = await createSidecar({ '1.tar': encode(first), '3.tar': encode(third) }, { seedInPlace })
    await using mirror = await sidecar.start()
    expect(await mirror.metrics()).toContain('\nterramirror_seed_lost_items 3\n')
    await mirror.reload({
      ...sidecar.options.config,
      policy: { versions: { [`${REGISTRY_HOST}/${NET}`]: '!= 1.1.0' } },
    })
    await expect.poll(sidecar.doctor).not.toContain(NET)
    expect(await sidecar.doctor()).toContain(`${WIDGET} 1.1.0`)
    expect(await mirror.metrics()).toContain('\nterramirror_seed_lost_items 2\n')

    await sidecar.write({ '.2.tar': second })
    await runAdminCommand(mirror, 'import', sidecar.pathOf('.2.tar'))
    expect(await mirror.metrics()).toContain('\nterramirror_seed_lost_items 0\n')
    await mirror.restart()
    // The next pod still lacks the provider.
    expect(await sidecar.doctor()).toContain(`${WIDGET} 1.1.0`)
    expect(await sidecar.doctor()).not.toContain(NET)
  })

  test('does not take a purged version for a lost one while a file has it', async () => {
    const files = { '1.tar': encode(first), '2.tar': encode(second), '3.tar': encode(third) }
    const sidecar = await createSidecar(files, { seedInPlace })
    {
      await using mirror = await sidecar.start()
      for (const item of [WIDGET, NET])
        await runAdminCommand(mirror, 'purge', `${REGISTRY_HOST}/${item}`, '1.1.0', '--yes')
    }
    await using mirror = await sidecar.start()
    expect(await observe(mirror)).toMatchObject({ providers: ['1.0.0'], modules: ['1.0.0'] })
  })
})

describe('after a purge of versions whose export has left the seed', () => {
  type Sidecar = Awaited<ReturnType<typeof createSidecar>>
  const GONE = { providers: ['1.0.0'], modules: ['1.0.0'] }
  const [widget, net] = [`${REGISTRY_HOST}/${WIDGET}`, `${REGISTRY_HOST}/${NET}`]
  const purgeRecords = (sidecar: Sidecar) => join(sidecar.folder, 'data/records/purges')
  const deletePurgeRecords = (sidecar: Sidecar) => rm(purgeRecords(sidecar), { recursive: true })
  const deleteAuditLog = (sidecar: Sidecar) => rm(join(sidecar.folder, 'data/state/journals/audit.ndjson'))

  async function purge(mirror: TestMirror, ...args: string[]): Promise<void> {
    const { code, stderr } = await runAdminCommand(mirror, 'purge', ...args, '--yes')
    expect(code, stderr).toBe(0)
  }

  async function purgeNewVersions(mirror: TestMirror, ...options: string[]): Promise<void> {
    for (const item of [widget, net]) await purge(mirror, item, '1.1.0', ...options)
  }

  /** A stopped mirror that has imported all three weeks, and has done `work` without the second week's file. */
  async function prepare(work: (mirror: TestMirror) => Promise<unknown>, { seedInPlace = false } = {}) {
    const sidecar = await createSidecar({ '1.tar': first, '2.tar': second, '3.tar': third }, { seedInPlace })
    await using mirror = await sidecar.start()
    if (seedInPlace) await work(mirror)
    await rename(sidecar.pathOf('2.tar'), sidecar.pathOf('.2.tar'))
    await sidecar.reload(mirror)
    if (!seedInPlace) await work(mirror)
    return sidecar
  }

  async function restartAndObserve(sidecar: Sidecar) {
    await using mirror = await sidecar.start()
    return await observe(mirror)
  }

  test.each<[string, (mirror: TestMirror) => Promise<unknown>]>([
    ['a version', purgeNewVersions],
    ['a version with --forget', (mirror) => purgeNewVersions(mirror, '--forget')],
    [
      'a platform',
      async (mirror) => {
        await purge(mirror, widget, '1.1.0', LINUX)
        await purge(mirror, net, '1.1.0')
      },
    ],
    [
      'an address',
      async (mirror) => {
        await runAdminCommand(mirror, 'pin', 'set', 'old', `${widget} 1.0.0`, `${net} 1.0.0`)
        for (const item of [widget, net]) await runAdminCommand(mirror, 'purge', item, '--yes')
      },
    ],
    [
      'everything unpinned',
      async (mirror) => {
        await runAdminCommand(mirror, 'pin', 'set', 'old', `${widget} 1.0.0`, `${net} 1.0.0`)
        await purge(mirror, '--unpinned')
      },
    ],
  ])('purging %s loses nothing, by its record or by the audit log alone', async (_, work) => {
    const sidecar = await prepare(async (mirror) => {
      await work(mirror)
      expect(await observe(mirror)).toMatchObject(GONE)
    })
    await deletePurgeRecords(sidecar)
    expect(await restartAndObserve(sidecar)).toMatchObject(GONE)
    await deleteAuditLog(sidecar)
    await using mirror = await sidecar.start()
    expect(await observe(mirror)).toMatchObject(GONE)
    expect(mirror.logText).not.toContain('an export is missing')
  })

  test('the records suffice, and a version with a damaged one is lost until it is purged with --forget', async () => {
    const sidecar = await prepare(purgeNewVersions)
    await deleteAuditLog(sidecar)
    await writeFile(join(purgeRecords(sidecar), net, '1.1.0.json'), '{"items": 1}')
    await using mirror = await sidecar.start()
    expect(await observe(mirror)).toMatchObject({ ...GONE, modules: COMPLETE.modules })
    await purge(mirror, net, '1.1.0', '--forget')
    expect(await observe(mirror)).toMatchObject(GONE)
  })

  test('versions in place that return and then lose their file again are lost', async () => {
    const sidecar = await prepare(purgeNewVersions, { seedInPlace: true })
    {
      await using mirror = await sidecar.start()
      expect(await observe(mirror)).toMatchObject(GONE)
      await sidecar.write({ '2.tar': second })
      await sidecar.reload(mirror)
      await rm(sidecar.pathOf('2.tar'))
      await sidecar.reload(mirror)
      expect(await observe(mirror)).toEqual(WITH_LOSS)
    }
    expect(await restartAndObserve(sidecar)).toEqual(WITH_LOSS)
    await deletePurgeRecords(sidecar)
    expect(await restartAndObserve(sidecar)).toEqual(WITH_LOSS)
  })

  test('versions that are fetched again and evicted while the mirror has no seed are lost', async () => {
    const sidecar = await prepare(purgeNewVersions)
    const startOnline = (archives = {}) =>
      startMirror({ ...airGap.testbed.options({ archives }), directory: sidecar.folder })
    {
      await using mirror = await startOnline()
      await runAdminCommand(mirror, 'warm', `${widget}@1.1.0`, `${net}@1.1.0`, '--platform', LINUX)
    }
    {
      await using mirror = await startOnline({ minFree: '1000TB' })
      await expect.poll(async () => (await runAdminCommand(mirror, 'list', '--modules')).stdout).not.toContain(NET)
      await expect.poll(async () => (await runAdminCommand(mirror, 'list')).stdout).not.toContain(WIDGET)
    }
    expect(await restartAndObserve(sidecar)).toMatchObject({ downloads: WITH_LOSS.downloads })
  })

  test('a version that was never imported stays lost', async () => {
    const sidecar = await createSidecar({ '1.tar': first, '3.tar': third })
    {
      await using mirror = await sidecar.start()
      for (const item of [widget, net]) {
        expect(await runAdminCommand(mirror, 'purge', item, '1.1.0', '--forget', '--yes')).toMatchObject({ code: 1 })
        await purge(mirror, item)
      }
    }
    expect(await restartAndObserve(sidecar)).toEqual({ ...WITH_LOSS, providers: ['1.1.0'], modules: ['1.1.0'] })
  })

  test.each([
    ['goes with its version', [], ['1.1.0']],
    ['stays lost if another platform is purged', [LINUX], ['1.0.0', '1.1.0']],
  ])('a platform that was never imported %s', async (_, platform, providers) => {
    const sidecar = await createSidecar({ '1.tar': first, '3.tar': third })
    {
      await using mirror = await sidecar.start()
      await purge(mirror, widget, '1.0.0', ...platform)
      expect(await observe(mirror)).toMatchObject({ providers })
    }
    await deletePurgeRecords(sidecar)
    expect(await restartAndObserve(sidecar)).toMatchObject({ providers })
  })

  test('a mirror without a seed records nothing', async () => {
    const directory = airGap.testbed.newPath()
    await using mirror = await startMirror({ ...airGap.testbed.options({}), directory })
    await runAdminCommand(mirror, 'warm', `${net}@1.1.0`)
    await purge(mirror, net)
    expect(['module-pins', 'purges'].map((name) => existsSync(join(directory, 'data/records', name)))).toEqual([
      true,
      false,
    ])
  })
})

test('a lost platform fails only its own downloads', async () => {
  await using mirror = await (await createSidecar({ '1.tar': first, '3.tar': third })).start()
  const download = (platform: string) => requestDownloadMetadata(mirror, WIDGET, '1.0.0', platform)
  expect([await download(LINUX), await download(MAC)].map(describeResponse)).toEqual(['200', LOST])
  expect(Object.keys((await mirror.version(WIDGET, '1.0.0')).json().archives)).toEqual([LINUX])
  expect((await mirror.archive(WIDGET, '1.0.0', LINUX)).status).toBe(200)
})

test('a running sidecar notices the loss when the next file arrives, and a manual import ends it', async () => {
  const sidecar = await createSidecar({ '1.tar': first, '.2.tar': second })
  await using mirror = await sidecar.start()
  expect(await observe(mirror)).toEqual(WITHOUT)
  await sidecar.write({ '3.tar': third })
  await sidecar.reload(mirror)
  expect(await observe(mirror)).toEqual(WITH_LOSS)
  // 1.1.0 lacks the further platform, which is a gap.
  expect(await runAdminCommand(mirror, 'import', sidecar.pathOf('.2.tar'), '--no-strict')).toMatchObject({ code: 0 })
  expect(await observe(mirror)).toEqual(COMPLETE)
})

test.each([
  [true, WITH_LOSS],
  [false, COMPLETE],
])('removing a file loses only the versions that were not copied (seedInPlace: %s)', async (seedInPlace, expected) => {
  const sidecar = await createSidecar({ '1.tar': first, '2.tar': second, '3.tar': third }, { seedInPlace })
  await using mirror = await sidecar.start()
  await rm(sidecar.pathOf('2.tar'))
  await sidecar.reload(mirror)
  expect(await observe(mirror)).toEqual(expected)
})

test('a file that was cut off counts as lost', async () => {
  const sidecar = await createSidecar({ '1.tar': first })
  await using mirror = await sidecar.start()
  await sidecar.write({ '2.tar': second.subarray(0, 3_000), '3.tar': third })
  await sidecar.reload(mirror)
  expect(await observe(mirror)).toEqual(WITH_LOSS)
})

test('versions stay lost while the seed cannot be read', async () => {
  const sidecar = await createSidecar({ '1.tar': first, '3.tar': third }, { seedInPlace: false })
  await using mirror = await sidecar.start()
  await rename(sidecar.pathOf(''), airGap.testbed.newPath())
  await sidecar.reload(mirror)
  expect(await observe(mirror)).toEqual(WITH_LOSS)
})

test('versions stay lost while the watcher waits for the file that omits them', async () => {
  const config = { clientConfigDir: airGap.testbed.newPath(), listen: { port: await freePort(), tls: 'off' } }
  const sidecar = await createSidecar({ '1.tar': first, '3.tar': third }, config)
  await using mirror = await sidecar.start()
  mirror.clearLog()
  // An empty file counts as still being copied. The other file shows when the watcher has looked.
  await sidecar.write({ '3.tar': '', '4.tar': gzipSync(first) })
  await expect.poll(() => mirror.logText).toContain('imported a seed file')
  expect(await observe(mirror)).toEqual(WITH_LOSS)
})

test('a start fails with the cause if an unreadable record hides which versions are lost', async () => {
  const sidecar = await createSidecar({ '1.tar': first, '3.tar': third }, { seedInPlace: false })
  await (await sidecar.start())[Symbol.asyncDispose]()
  const record = join(sidecar.folder, 'data/records/providers', REGISTRY_HOST, WIDGET, 'versions/1.0.0/release.json')
  for (const file of [record, join(sidecar.folder, 'data/inventory.ndjson')]) await rm(file)
  await mkdir(record)
  await expect(sidecar.start()).rejects.toThrow('release.json: EISDIR')
})

test('doctor names several lost items', async () => {
  const findings = await (await createSidecar({ '1.tar': first, '3.tar': third })).doctor()
  for (const item of [`${NET} 1.1.0`, `${WIDGET} 1.1.0 ${LINUX}`, `${WIDGET} 1.0.0 ${MAC}`])
    expect(findings).toContain(item)
})

test('explain names a lost version', async () => {
  await using mirror = await (await createSidecar({ '1.tar': first, '3.tar': third })).start()
  const { stdout } = await runAdminCommand(mirror, 'explain', `${REGISTRY_HOST}/${NET}`, '--json')
  expect(stdout).toContain('aws 1.1.0 is in an export that is missing from the seed')
})

test('a ban hides a lost version, so that jobs install the older one', async () => {
  const versions = Object.fromEntries([WIDGET, NET].map((item) => [`${REGISTRY_HOST}/${item}`, '!= 1.1.0']))
  const sidecar = await createSidecar({ '1.tar': first, '3.tar': third }, { policy: { versions } })
  await using mirror = await sidecar.start()
  expect(await sidecar.doctor()).not.toContain('1.1.0')
  expect(await observe(mirror)).toEqual(WITHOUT)
  expect(mirror.logText).not.toMatch(/1\.1\.0.*an export is missing/)
})

test('a minimum age does not hide a lost version, whose date is unknown', async () => {
  const policy = { minimumAge: '1s' }
  await using mirror = await (await createSidecar({ '1.tar': first, '3.tar': third }, { policy })).start()
  airGap.testbed.expire()
  expect(await observe(mirror)).toEqual(WITH_LOSS)
})
