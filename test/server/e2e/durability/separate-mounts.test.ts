import { execFileSync } from 'node:child_process'
import { mkdir, mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, type TestContext, test } from 'vitest'
import { findCrossDeviceProblem } from '../../../../src/server/store/disk/file-systems.ts'
import { publishTestArchive, requestTestArchive } from '../../../fixtures/cached-archive.ts'
import { GitTestbed } from '../../../fixtures/git-testbed.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { runCommand } from '../../../fixtures/run-command.ts'
import { prefers } from '../../../prerequisites.ts'

let testbed: GitTestbed
beforeAll(async () => {
  testbed = await GitTestbed.open()
  await publishTestArchive(testbed.origin)
  await testbed.publish('net')
})
afterAll(() => testbed[Symbol.asyncDispose]())

/** Creates a mirror directory in which `data/PART` is a separate mount of the same device, like a Docker volume. */
async function mountSeparately(part: string, context: TestContext) {
  const opened = new AsyncDisposableStack()
  const { path: directory } = opened.use(await mkdtempDisposable(join(tmpdir(), 'test-split-')))
  const path = join(directory, 'data', part)
  await mkdir(path, { recursive: true })
  try {
    execFileSync('mount', ['--bind', path, path], { stdio: 'ignore' })
    opened.defer(() => void execFileSync('umount', ['-l', path]))
  } catch {
    await opened.disposeAsync()
    prefers('permission to mount a directory', false)
    context.skip()
  }
  return { directory, path, [Symbol.asyncDispose]: () => opened.disposeAsync() }
}

test.for(['blobs', 'records', 'git', 'quarantine', 'state/records'])(
  'with %s on another mount, the mirror starts, and the log and doctor name the cause',
  async (part, context) => {
    await using split = await mountSeparately(part, context)
    await using mirror = await startMirror({ ...testbed.options(), directory: split.directory })
    const cause = `${split.path} is on another file system or mount than`
    expect(mirror.logText).toContain(cause)
    const { stdout } = await runCommand(['doctor', '--offline', '--config', join(split.directory, 'config.yaml')])
    expect(stdout).toContain(`warning  folders: ${cause}`)
    if (part === 'git') await expect(testbed.clone(mirror, 'net')).rejects.toThrow()
    else if (part === 'blobs' || part === 'records') expect((await requestTestArchive(mirror)).status).toBe(500)
    else return
    await expect.poll(() => mirror.logText).toContain('are on different file systems or mounts (EXDEV)')
  },
)

test('a first start with tmp on another mount fails with the cause', async (context) => {
  await using split = await mountSeparately('tmp', context)
  await expect(startMirror({ ...testbed.options(), directory: split.directory })).rejects.toThrow(
    `${split.path} and ${split.directory}/data are on different file systems`,
  )
})

test.for(['state', 'trust', '.'])(
  "the mirror works with the data directory's %s on a separate mount",
  async (part, context) => {
    await using split = await mountSeparately(part, context)
    await using mirror = await startMirror({ ...testbed.options(), directory: split.directory })
    expect((await requestTestArchive(mirror)).status).toBe(200)
    expect(await findCrossDeviceProblem(mirror.dataDir)).toBeUndefined()
    expect(mirror.logText).not.toContain('EXDEV')
  },
)
