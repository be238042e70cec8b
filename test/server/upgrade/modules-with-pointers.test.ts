import { execFileSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, requestModuleDownload } from '../../fixtures/module-client.ts'
import { findGitHttpBackend, formatLfsPointer } from '../../fixtures/origin/git-host.ts'

/**
 * The data directory of release 2.0.0 (112f074c), after it fetched the modules of `publishModules`. It left the
 * pointers of pictures in place.
 */
const RECORDING = join(import.meta.dirname, 'modules-with-pointers.tar.gz')
const CONTENT = 'the file\n'
const POINTER = formatLfsPointer(CONTENT)
const MODULES = { none: { 'logo.png': POINTER }, some: { 'logo.png': POINTER, 'code.zip': POINTER } }

async function publishModules(testbed: GitTestbed): Promise<void> {
  for (const [name, files] of Object.entries(MODULES)) {
    const repository = await testbed.publish(name, {
      '.gitattributes': '*.png filter=lfs\n*.zip filter=lfs\n*.tf eol=crlf\n',
      'main.tf': '# converted\n',
      ...files,
    })
    // The recording has this commit's id.
    const person = 'a <a@example.test> 1 +0000'
    const tree = repository.git('rev-parse', 'HEAD^{tree}')
    await repository.directory.write({ '.git/commit': `tree ${tree}\nauthor ${person}\ncommitter ${person}\n\nsame\n` })
    repository.git('tag', '--force', 'v1.0.0', repository.git('hash-object', '-w', '-t', 'commit', '.git/commit'))
    testbed.origin.serveGit(`acme/${name}`, { path: repository.path, lfsObject: CONTENT })
    const location = `${getGitItemName(name)}.git?ref=v1.0.0`
    testbed.origin.publishModule({ module: `acme/${name}/aws`, version: '1.0.0', location })
  }
}

async function startUpgradedMirror(testbed: GitTestbed): Promise<TestMirror> {
  await publishModules(testbed)
  const directory = testbed.newPath()
  await mkdir(directory)
  execFileSync('tar', ['--no-same-owner', '-xzf', RECORDING], { cwd: directory })
  return await startMirror({ ...testbed.options(), directory })
}

const run = (mirror: TestMirror, command: string, name: string, ...flags: string[]) =>
  runAdminCommand(mirror, command, `${REGISTRY_HOST}/acme/${name}/aws`, '1.0.0', ...flags)
const readLogo = async (mirror: TestMirror, name: string) =>
  (await fetchModuleFiles(mirror, `acme/${name}/aws`, '1.0.0'))['logo.png']

describe.runIf(findGitHttpBackend())('a module that 2.0.0 stored with Git LFS pointers', () => {
  test.each(Object.keys(MODULES))('and %s of its files fails a warm until refresh --accept', async (name) => {
    await using testbed = await GitTestbed.open()
    await using mirror = await startUpgradedMirror(testbed)
    expect(await run(mirror, 'warm', name)).toMatchObject({ code: 1, stdout: expect.stringContaining('logo.png') })
    expect(JSON.parse((await run(mirror, 'refresh', name, '--json')).stdout)).toMatchObject({ lacksCheckout: true })
    expect(await readLogo(mirror, name)).toBe(POINTER)
    await run(mirror, 'refresh', name, '--accept')
    expect(await readLogo(mirror, name)).toBe(CONTENT)
    expect(await run(mirror, 'warm', name)).toMatchObject({ code: 0 })
  })

  test('comes back after an eviction, or needs refresh --accept if it had some of its files', async () => {
    await using testbed = await GitTestbed.open()
    await using mirror = await startUpgradedMirror(testbed)
    for (const name of Object.keys(MODULES))
      expect(await run(mirror, 'purge', name, '--yes')).toMatchObject({ code: 0 })
    expect(await readLogo(mirror, 'none')).toBe(POINTER)
    const failure = (await requestModuleDownload(mirror, 'acme/some/aws', '1.0.0')).json()
    expect(failure).toMatchObject({ code: 'RELEASE_CHANGED', error: expect.stringMatching(/same commit.*--accept/) })
    expect(globSync('records/only-copies/**', { cwd: mirror.dataDir }), 'it is not republished').toEqual([])
    await run(mirror, 'refresh', 'some', '--accept')
    expect(await readLogo(mirror, 'some')).toBe(CONTENT)
  })
})
