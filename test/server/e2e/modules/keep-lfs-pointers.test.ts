import { describe, expect, test } from 'vitest'
import { GitTestbed, getGitItemName, moveReleaseTag, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend, formatLfsPointer } from '../../../fixtures/origin/git-host.ts'
import { startSidecarOf } from '../../../fixtures/sidecar.ts'
import { TestFleet } from '../../fleet/fleet-fixture.ts'
import { startS3Server } from '../../fleet/s3-server.ts'

const VIDEO = 'the video\n'
const POINTER = formatLfsPointer(VIDEO)
const MODULE = 'acme/demo/aws'
const ADDRESS = `${REGISTRY_HOST}/${MODULE}`
const SETTING = `archives.keepLfsPointers: ["${ADDRESS}"]`
const LISTED = { archives: { keepLfsPointers: ['*/Acme/*/*'] } }

/** A mirror, and a module whose checkout also converts a file. */
async function setUp(config = {}) {
  await using opened = new AsyncDisposableStack()
  const testbed = opened.use(await GitTestbed.open())
  const repository = await testbed.publish('demo', {
    '.gitattributes': '*.mp4 filter=lfs -text\n*.ps1 text eol=crlf\n',
    'main.tf': '',
    'setup.ps1': 'one\n',
    'demo.mp4': POINTER,
  })
  const location = `${getGitItemName('demo')}.git?ref=v1.0.0`
  testbed.origin.publishModule({ module: MODULE, version: '1.0.0', location })
  const serveObjects = (...lfsObject: string[]) =>
    testbed.origin.serveGit('acme/demo', { path: repository.path, lfsObject })
  serveObjects(VIDEO)
  const mirror = opened.use(await startMirror(testbed.options(config)))
  const reload = (changed: Record<string, unknown>) => mirror.reload(testbed.options(changed).config ?? {})
  return Object.assign(opened.move(), { testbed, repository, mirror, serveObjects, reload })
}

const readVideo = async (mirror: TestMirror) => (await fetchModuleFiles(mirror, MODULE, '1.0.0'))['demo.mp4']
const run = (mirror: TestMirror, command: string, ...flags: string[]) =>
  runAdminCommand(mirror, command, ADDRESS, '1.0.0', ...flags)
const refresh = async (mirror: TestMirror, ...flags: string[]) =>
  JSON.parse((await run(mirror, 'refresh', '--json', ...flags)).stdout)

/** Like an eviction, this keeps the version's digests, unless `flags` has `--forget`. */
async function purge(mirror: TestMirror, ...flags: string[]): Promise<void> {
  expect(await run(mirror, 'purge', '--yes', ...flags)).toMatchObject({ code: 0 })
}

describe.runIf(findGitHttpBackend())('archives.keepLfsPointers', () => {
  test('is named by warm and in the log if an object is missing, and applies after a reload', async () => {
    await using world = await setUp()
    const { mirror, testbed } = world
    world.serveObjects()
    expect(await run(mirror, 'warm')).toMatchObject({ code: 1, stdout: expect.stringContaining(SETTING) })
    expect(mirror.logText).toContain(JSON.stringify(SETTING).slice(1, -1))
    await world.reload(LISTED)
    testbed.origin.reset()
    expect(await run(mirror, 'warm')).toMatchObject({ code: 0, stdout: expect.not.stringContaining('LFS') })
    expect(await fetchModuleFiles(mirror, MODULE, '1.0.0')).toMatchObject({
      'demo.mp4': POINTER,
      'setup.ps1': 'one\r\n',
    })
    expect(testbed.origin.requests.filter(({ url }) => url.includes('/lfs/'))).toEqual([])
  })

  test('takes no files from a frozen version, until that is forgotten', async () => {
    await using world = await setUp()
    const { mirror } = world
    expect(await readVideo(mirror)).toBe(VIDEO)
    await world.reload(LISTED)
    expect(await refresh(mirror, '--accept')).toMatchObject({ outcome: 'unchanged' })
    await purge(mirror)
    expect(await readVideo(mirror)).toBe(VIDEO)

    await world.repository.commit({})
    world.repository.git('tag', '--force', 'v1.0.0')
    await purge(mirror)
    expect(await readVideo(mirror), 'another commit with the same files').toBe(VIDEO)

    await purge(mirror)
    world.serveObjects()
    expect((await run(mirror, 'warm')).stdout).toContain('needs no file in Git LFS, purge this version with --forget')
    await purge(mirror, '--forget')
    expect(await readVideo(mirror)).toBe(POINTER)
  })

  test('is not advised, nor is a purge, if a refresh cannot fetch the files that the cache has', async () => {
    await using world = await setUp()
    expect(await readVideo(world.mirror)).toBe(VIDEO)
    world.serveObjects()
    const { stderr } = await run(world.mirror, 'refresh')
    expect(stderr).toContain('already has files from Git LFS, and keeps them')
    expect(stderr).not.toMatch(/keepLfsPointers|purge/)
  })

  test('leaves pointers that outlast the setting and an eviction, and that only refresh --accept replaces', async () => {
    await using world = await setUp(LISTED)
    const { mirror } = world
    expect(await readVideo(mirror)).toBe(POINTER)
    expect(await refresh(mirror, '--accept')).toMatchObject({ outcome: 'unchanged' })
    await world.reload({})
    await purge(mirror)
    const stdout = expect.stringContaining(`terramirror refresh ${ADDRESS} 1.0.0 --accept`)
    expect(await run(mirror, 'warm')).toMatchObject({ code: 1, stdout })
    expect(await refresh(mirror)).toMatchObject({ outcome: 'changed', lacksCheckout: true })
    expect(await readVideo(mirror)).toBe(POINTER)
    expect(await refresh(mirror, '--accept')).toMatchObject({ outcome: 'replaced' })
    expect(await readVideo(mirror)).toBe(VIDEO)
    expect(await run(mirror, 'warm')).toMatchObject({ code: 0 })
  })

  test('applies to a moved tag that an operator accepts', async () => {
    await using world = await setUp(LISTED)
    await readVideo(world.mirror)
    world.serveObjects()
    await moveReleaseTag(world.repository)
    expect(await refresh(world.mirror, '--accept')).toMatchObject({ outcome: 'replaced' })
    expect(await readVideo(world.mirror)).toBe(POINTER)
  })

  test('counts for a warm only at the mirror that runs it', async () => {
    await using world = await setUp(LISTED)
    const { mirror, testbed } = world
    const failure = { code: 1, stdout: expect.stringContaining(SETTING) }
    await using sidecar = await startSidecarOf(mirror, REGISTRY_HOST)
    expect(await run(sidecar, 'warm')).toMatchObject(failure)

    const file = testbed.newPath()
    expect(await runAdminCommand(mirror, 'export', file)).toMatchObject({ code: 0 })
    await using sealed = await startMirror(testbed.options({ mode: 'sealed' }))
    expect(await runAdminCommand(sealed, 'import', file)).toMatchObject({ code: 0 })
    expect(await run(sealed, 'warm')).toMatchObject(failure)
    await sealed.reload(testbed.options({ mode: 'sealed', ...LISTED }).config ?? {})
    expect(await run(sealed, 'warm')).toMatchObject({ code: 0 })
  })

  test.each([
    ['pointers', LISTED, {}, POINTER],
    ['files', {}, LISTED, VIDEO],
  ])('does not change the %s that another replica has frozen', async (_, firstConfig, secondConfig, expected) => {
    await using world = await setUp()
    await using s3 = await startS3Server('memory')
    await using fleet = await TestFleet.open(s3)
    const first = await fleet.start(world.testbed.options(firstConfig))
    expect(await readVideo(first)).toBe(expected)
    await purge(first)
    expect(await readVideo(await fleet.start(world.testbed.options(secondConfig)))).toBe(expected)
  })
})
