import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import {
  createModuleWorkspace,
  expectInitSucceeds,
  fetchModuleFiles,
  parseServedLocation,
  readInstalledModuleDirs,
  readTarballFiles,
  requestModuleDownload,
} from '../../../fixtures/module-client.ts'
import { startReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import { terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../../prerequisites.ts'

type Intercept = NonNullable<Parameters<typeof startReverseProxy>[0]['intercept']>

const VERSION = '1.0.0'
const PLAIN_HTTP = { listen: { port: 0, tls: 'off' } }
/** Longer than every mirror caches a branch. */
const LIFETIME_MS = 3_600_000

const opened = new AsyncDisposableStack()
let testbed: GitTestbed
let parent: TestMirror
let sidecar: InProcessTestMirror
let sidecarSettings: Record<string, unknown>
let intercept: Intercept | undefined
let count = 0

/** Publishes a module whose location names `ref`. `push` changes its `main.tf`, and lets all caches expire. */
async function publish(ref = 'main') {
  const name = `branch${++count}`
  const module = `acme/${name}/aws`
  const repository = await testbed.publish(name)
  const pointAt = (target: string) => {
    const location = `git::https://${REGISTRY_HOST}/git/acme/${name}.git?ref=${target}`
    testbed.origin.publishModule({ module, version: VERSION, location })
  }
  const push = async (text: string, options?: { tag: string }) => {
    await repository.commit({ 'main.tf': text }, options)
    testbed.expire(LIFETIME_MS)
  }
  pointAt(ref)
  return { module, address: `${REGISTRY_HOST}/${module}`, pointAt, push }
}

async function install(mirror: TestMirror, module: string): Promise<string | undefined> {
  return (await fetchModuleFiles(mirror, module, VERSION))['main.tf']
}

async function run(mirror: TestMirror, ...args: string[]): Promise<void> {
  expect(await runAdminCommand(mirror, ...args)).toMatchObject({ code: 0 })
}

async function startSidecarOf({ url, caPem }: Pick<TestMirror, 'url' | 'caPem'>): Promise<TestMirror> {
  const caFile = testbed.newPath()
  await writeFile(caFile, caPem)
  return await testbed.start({ parent: { url, caFile } })
}

async function transfer(from: TestMirror, to: TestMirror, address: string): Promise<void> {
  const file = testbed.newPath()
  await run(from, 'export', file, address)
  await run(to, 'import', file, '--no-strict')
}

/** Restarts the sidecar with the record that 1.6 would have written. */
async function restartWithoutMark(address: string): Promise<void> {
  await sidecar.stop()
  const entries = await readdir(sidecar.dataDir, { recursive: true, withFileTypes: true })
  const records = entries.filter((entry) => entry.isFile() && entry.parentPath.endsWith(`/modules/${address}`))
  expect(records).toHaveLength(1)
  for (const path of records.map((entry) => join(entry.parentPath, entry.name))) {
    const record: unknown = JSON.parse(await readFile(path, 'utf8'))
    await writeFile(
      path,
      JSON.stringify(record, (key, value) => (key === 'moving' ? undefined : value)),
    )
  }
  await sidecar.start()
}

/** The next location is the one that a parent sends while it is still fetching. */
function sendEarlyLocationOnce(): void {
  intercept = (path, outgoing) => {
    if (!path.endsWith('/download')) return false
    intercept = undefined
    outgoing.writeHead(204, { 'x-terraform-get': './archive/module.tar.gz' }).end()
    return true
  }
}

describe.runIf(hasPrograms('git'))('a registry module that follows a branch, in a sidecar', () => {
  beforeAll(async () => {
    testbed = opened.use(await GitTestbed.open())
    parent = opened.use(await testbed.start(PLAIN_HTTP))
    const proxy = opened.use(
      await startReverseProxy({
        prefix: '/central',
        target: parent.url,
        intercept: (...request) => intercept?.(...request) ?? false,
      }),
    )
    const caFile = testbed.newPath()
    await writeFile(caFile, proxy.caPem)
    sidecarSettings = { parent: { url: proxy.url, caFile } }
    sidecar = opened.use(await startMirror(testbed.options(sidecarSettings)))
  })
  afterAll(() => opened.disposeAsync())

  test('moves with the parent at the first request, also after a restart, and keeps earlier links valid', async () => {
    const { module, address, push } = await publish()
    const first = parseServedLocation(await requestModuleDownload(sidecar, module, VERSION), module, VERSION)
    await push('# two')
    expect(await install(sidecar, module)).toBe('# two')
    await sidecar.restart()
    await push('# three')
    expect(await install(sidecar, module)).toBe('# three')
    expect(await readTarballFiles((await sidecar.request(first.path)).body)).toEqual({ 'main.tf': '# one' })
    expect((await runAdminCommand(sidecar, 'explain', address, VERSION, '--json')).stdout).not.toContain('"changed"')
  })

  test('terraform installs the new commit', async (context) => {
    if (terraformAvailable() === undefined) return context.skip()
    const { module, address, push } = await publish()
    await install(sidecar, module)
    await push('# two')
    await using workspace = await createModuleWorkspace(sidecar, { net: { source: address, version: VERSION } })
    await expectInitSucceeds(workspace, sidecar)
    const { net = '' } = await readInstalledModuleDirs(workspace)
    expect(await readFile(join(net, 'main.tf'), 'utf8')).toBe('# two')
  })

  test('is served as stale while the parent is down, and moves when the parent is back', async () => {
    const { module, push } = await publish()
    await install(sidecar, module)
    await push('# two')
    intercept = (_, outgoing) => Boolean(outgoing.writeHead(503).end())
    expect((await requestModuleDownload(sidecar, module, VERSION)).headers['terramirror-cache']).toBe('stale')
    expect(await install(sidecar, module)).toBe('# one')
    intercept = undefined
    testbed.expire(LIFETIME_MS)
    expect(await install(sidecar, module)).toBe('# two')
  })

  describe.each(['with', 'without'])('if the location comes %s a digest', (form) => {
    test.each(['marked', 'unmarked', 'unmarked and evicted'])('a copy that is %s moves', async (copy) => {
      const { module, address, push } = await publish()
      await install(sidecar, module)
      if (copy !== 'marked') await restartWithoutMark(address)
      if (copy.endsWith('evicted')) await run(sidecar, 'purge', address, '--yes')
      await push('# two')
      if (form === 'without') sendEarlyLocationOnce()
      expect(await install(sidecar, module)).toBe('# two')
    })
  })

  test.each([
    ['main', 'true'],
    ['v1.0.0', 'false'],
  ])('an unmarked copy of %s gets the mark %s, and keeps it without the parent', async (ref, mark) => {
    const { module, address } = await publish(ref)
    await install(sidecar, module)
    await restartWithoutMark(address)
    await install(sidecar, module)
    await sidecar.restart()
    intercept = (_, outgoing) => Boolean(outgoing.writeHead(503).end())
    const { headers } = await requestModuleDownload(sidecar, module, VERSION)
    intercept = undefined
    testbed.expire(LIFETIME_MS)
    expect(headers['terramirror-follows-branch']).toBe(mark)
  })

  test.each([
    ['at the same commit', 'v1.0.0', '# one'],
    ['at another commit', 'v2.0.0', '# two'],
  ])('is frozen once its location names a tag %s', async (_, tag, text) => {
    const { module, address, pointAt, push } = await publish()
    await install(sidecar, module)
    await push('# two', { tag: 'v2.0.0' })
    pointAt(tag)
    await run(parent, 'refresh', address, VERSION, '--accept')
    expect(await install(sidecar, module)).toBe(text)
    await push('# three')
    pointAt('main')
    await run(parent, 'refresh', address, VERSION, '--accept')
    expect(await install(sidecar, module)).toBe(text)
    const explain = async () => (await runAdminCommand(sidecar, 'explain', address, VERSION, '--json')).stdout
    await expect.poll(explain).toContain('The parent now has other files')
    expect((await requestModuleDownload(sidecar, module, VERSION)).headers['terramirror-cache']).toBe('stale')
    expect(await install(sidecar, module)).toBe(text)
  })

  test("moves through a second sidecar, and through a sealed parent that imports a sidecar's exports", async () => {
    const { module, address, push } = await publish()
    await using second = await startSidecarOf(sidecar)
    await using sealed = await testbed.start({ mode: 'sealed' })
    await using behindSealed = await startSidecarOf(sealed)
    for (const text of ['# two', '# three']) {
      await push(text)
      expect(await install(second, module)).toBe(text)
      await transfer(sidecar, sealed, address)
      expect(await install(behindSealed, module)).toBe(text)
    }
  })

  test('moves after an import from the parent, and in an online mirror that has imported it from a sidecar', async () => {
    const { module, address, push } = await publish()
    await install(parent, module)
    await transfer(parent, sidecar, address)
    await push('# two')
    expect(await install(sidecar, module)).toBe('# two')
    await using online = await testbed.start()
    await transfer(sidecar, online, address)
    await push('# three')
    expect(await install(online, module)).toBe('# three')
  })

  test('a registry that is not a parent cannot mark a version as a branch', async () => {
    const { module, address, push } = await publish()
    const { url, caFile } = sidecarSettings.parent as { url: string; caFile: string }
    const services = { 'modules.v1': `${url}v1/modules/${REGISTRY_HOST}/` }
    const options = testbed.options({ origins: { [REGISTRY_HOST]: { services, caFile, allowPrivateAddresses: true } } })
    await using mirror = await startMirror({
      ...options,
      origin: { hosts: [] as never, address: '', caPem: testbed.origin.caPem },
    })
    expect(await install(mirror, module)).toBe('# one')
    await push('# two')
    await run(mirror, 'purge', address, '--yes')
    expect((await requestModuleDownload(mirror, module, VERSION)).json()).toMatchObject({ code: 'RELEASE_CHANGED' })
  })
})
