import { describe, expect, test } from 'vitest'
import { getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed } from './air-gap.ts'

const POINTER = `version https://git-lfs.github.com/spec/v1\noid sha256:${'a'.repeat(64)}\nsize 17\n`
/** The exclusion leaves pointers in the archive, as in a version that release 1.6.1 has stored. */
const RULE = { '.gitattributes': '*.zip filter=lfs\n*.png filter=lfs\n', '.lfsconfig': '[lfs]\nfetchexclude = *\n' }
const airGap = new AirGapTestbed()
const warm = (...args: string[]) => runAdminCommand(airGap.online, 'warm', ...args)

async function publishModule(name: string, files: Record<string, string>, { version = '1.0.0' } = {}) {
  await airGap.testbed.publish(`${name}-${version}`, { 'main.tf': '', ...files })
  const location = `${getGitItemName(`${name}-${version}`)}.git?ref=v1.0.0`
  airGap.testbed.origin.publishModule({ module: `acme/${name}/aws`, version, location })
  return `${REGISTRY_HOST}/acme/${name}/aws`
}

describe.runIf(findGitHttpBackend())('registry modules', () => {
  test('a Git LFS pointer fails a strict warm, cached or not, unless GIT_LFS_SKIP_SMUDGE is set', async () => {
    const source = await publishModule('function', { ...RULE, 'examples/a.png': POINTER })
    const root = await airGap.write({ 'main.tf': `module "a" { source = "${source}" }` })
    const stdout = expect.stringContaining(`main.tf:1: ${source} 1.0.0 has files in Git LFS, such as examples/a.png`)
    expect(await warm(root, '--no-strict')).toMatchObject({ code: 0, stdout })
    for (const flag of ['--quiet', '--dry-run', '--no-follow-modules'])
      expect(await warm(root, flag), flag).toMatchObject({ code: 1, stdout })
    expect((await warm(root, '--json')).stdout).toContain('"notCoveredCount":1,"pointerCount":1')
    expect(await airGap.run('warm', root, '--env', 'GIT_LFS_SKIP_SMUDGE=1')).not.toContain('LFS')
  })

  test.each([
    ['rule', RULE],
    ['pointer', { 'code.zip': POINTER }],
  ])('a Git LFS %s alone is not reported', async (name, files) => {
    expect(await airGap.run('warm', await publishModule(name, files))).not.toContain('LFS')
  })

  test('a new version with Git LFS pointers is no gap in export or import', async () => {
    for (const [version, files] of Object.entries({ '1.0.0': {}, '1.1.0': { ...RULE, 'code.zip': POINTER } })) {
      const source = await publishModule('grown', files, { version })
      const listPinned = async () => JSON.parse(await airGap.run('pin', 'show', 'grown', '--json')).items
      await runAdminCommand(airGap.online, 'warm', source, version, '--pin=grown')
      expect(await listPinned()).toContain(`${source} 1.0.0`)
      await airGap.run('warm', source, version, '--pin=grown', '--no-strict')
      expect(await listPinned()).toContain(`${source} ${version}`)
      const file = await airGap.export('--pins=grown')
      expect(await runAdminCommand(airGap.sealed, 'import', file)).toMatchObject({ code: 0 })
    }
  })

  test('export --layout mirror succeeds, and names the modules and repositories that it leaves out', async () => {
    await airGap.testbed.origin.publish({ provider: 'acme/static', version: '1.0.0' })
    const [source, repository] = [await publishModule('static', {}), getGitItemName('static-1.0.0')]
    await airGap.pin('static', 'acme/static', source, repository)
    const command = ['export', airGap.testbed.newPath(), '--layout=mirror']
    expect(await airGap.run(...command, '--pins=static')).toContain(`leaves out ${source} 1.0.0, ${repository};`)
    expect(await airGap.run(...command, 'acme/static', '1.0.0')).not.toContain('leaves out')
  })
})

test('a platform with broken metadata fails only a strict warm with --platform all, also after a restart', async () => {
  const { origin } = airGap.testbed
  await origin.publish({
    provider: 'acme/broken',
    version: '1.0.0',
    platforms: ['linux_amd64', 'darwin_arm64'],
    document: (given, name) => (name === 'darwin_arm64' ? { ...given, shasum: 'a'.repeat(64) } : given),
  })
  const all = ['acme/broken@1.0.0', '--platform=all']
  const stdout = expect.stringContaining('acme/broken 1.0.0: darwin_arm64 is left out')
  expect(await warm(...all, '--no-strict')).toMatchObject({ code: 0, stdout })
  expect(await warm(...all)).toMatchObject({ code: 1, stdout })
  await airGap.run('warm', 'acme/broken@1.0.0')
  await airGap.online.restart()
  expect(await warm(...all, '--dry-run')).toMatchObject({ code: 1, stdout })
  await airGap.online.restart()
  using _ = origin.fault({ provider: 'acme/broken' }, { status: 403 })
  expect(await warm(...all)).toMatchObject({ code: 1, stdout: expect.stringContaining('may be left out') })
})
