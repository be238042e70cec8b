import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, formatModuleCalls, requestModuleDownload } from '../../../fixtures/module-client.ts'
import { bufferBody, fileReply } from '../../../fixtures/origin/reply.ts'
import { type FileTree, TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { hasPrograms } from '../../../prerequisites.ts'

const call = (source: string) => formatModuleCalls({ m: { source } })
const WITHOUT_LINK = {
  'main.tf': call('./modules/net'),
  'vendor/net/main.tf': call('../tags'),
  'vendor/tags/main.tf': call(`${REGISTRY_HOST}/acme/by-vendor/aws`),
  'modules/tags/main.tf': call(`${REGISTRY_HOST}/acme/by-modules/aws`),
}
const LINKED: FileTree = { ...WITHOUT_LINK, 'modules/net': { link: '../vendor/net' } }
const DIVERTED = 'would reach "modules/tags" instead of "vendor/tags"'

describe.runIf(hasPrograms('git'))('a call from a linked directory', () => {
  let testbed: GitTestbed
  let mirror: TestMirror

  beforeAll(async () => {
    testbed = await GitTestbed.open()
    await testbed.publish('leaf')
    for (const name of ['by-vendor', 'by-modules']) publishModule(name, `${getGitItemName('leaf')}.git?ref=v1.0.0`)
    const linked = await testbed.publish('linked', {
      ...LINKED,
      'example/main.tf': call('./root'),
      'example/root': { link: '..' },
    })
    const outer = await testbed.publish('outer', {
      'direct/main.tf': call('../inner/modules/net'),
      'indirect/main.tf': call('./net'),
      'indirect/net': { link: '../inner/vendor/net' },
    })
    outer.git('-c', 'protocol.file.allow=always', 'submodule', '--quiet', 'add', linked.path, 'inner')
    outer.git('config', '--file=.gitmodules', 'submodule.inner.url', '../linked.git')
    await outer.commit({})
    mirror = await testbed.start()
  })
  afterAll(async () => {
    await mirror?.[Symbol.asyncDispose]()
    await testbed?.[Symbol.asyncDispose]()
  })

  function publishModule(name: string, location: string): string {
    testbed.origin.publishModule({ module: `acme/${name}/aws`, version: '1.0.0', location })
    return `${REGISTRY_HOST}/acme/${name}/aws`
  }

  const warmModule = (address: string) => runAdminCommand(mirror, 'warm', `${address}@1.0.0`)

  test.each([
    ['a link that a local call goes through', 'linked.git', 'by-vendor'],
    ['a link to a parent directory', 'linked.git//example', 'by-vendor'],
    ['a link in a submodule', 'outer.git//direct', 'by-vendor'],
    ['a link into a submodule', 'outer.git//indirect', 'by-vendor'],
    ['a link that is the //subdirectory', 'linked.git//modules/net', 'by-modules'],
    ["a submodule's link that is the //subdirectory", 'outer.git//inner/modules/net', 'by-modules'],
  ])('is warmed as clients follow it, with %s in a git source', async (_, source, expected) => {
    await using root = await TempSourceDirectory.create({ 'main.tf': call(`${getGitItemName(source)}?ref=main`) })
    await using cold = await testbed.start()
    testbed.origin.reset()
    expect(await runAdminCommand(cold, 'warm', root.path)).toMatchObject({ code: 0 })
    expect(new Set(JSON.stringify(testbed.origin.requests).match(/by-\w+/g))).toEqual(new Set([expected]))
  })

  test('fails a registry module from git, and names the git:: source as the remedy', async () => {
    const { code, stdout, stderr } = await warmModule(
      publishModule('git', `${getGitItemName('linked')}.git?ref=v1.0.0`),
    )
    expect(code).not.toBe(0)
    expect(stdout + stderr).toMatch(new RegExp(`call this module by its git:: source: .*${DIVERTED}`))
    // For this code, `exec` sends the client to the origin.
    const { body } = await requestModuleDownload(mirror, 'acme/git/aws', '1.0.0')
    expect(body.toString()).toContain('MODULE_SOURCE_REFUSED')
  })

  test.each([
    ['plain', '', []],
    ['wrapped', '//*', ['--transform=s,^,top/,S']],
  ])('fails a registry module from a %s archive', async (name, subdirectory, options) => {
    await using directory = await TempSourceDirectory.create(LINKED)
    const archive = directory.run('tar', '-cz', ...options, '.')
    testbed.origin.page(REGISTRY_HOST, `/${name}.tgz`, fileReply(bufferBody(archive), 'archive'))
    const { stdout, stderr } = await warmModule(
      publishModule(name, `https://${REGISTRY_HOST}/${name}.tgz${subdirectory}`),
    )
    expect(stdout + stderr).toMatch(new RegExp(`ask its publisher to remove the link: .*${DIVERTED}`))
  })

  test('does not fail a registry module whose location names the link', async () => {
    const address = publishModule('subdirectory', `${getGitItemName('linked')}.git//modules/net?ref=v1.0.0`)
    expect(await warmModule(address)).toMatchObject({ code: 0 })
  })

  test('does not fail a version that was served with the same files before its eviction', async () => {
    const repository = await testbed.publish('frozen', { ...WITHOUT_LINK, 'modules/net/main.tf': call('../tags') })
    const address = publishModule('frozen', `${getGitItemName('frozen')}.git?ref=v1.0.0`)
    const served = await fetchModuleFiles(mirror, 'acme/frozen/aws', '1.0.0')
    repository.git('rm', '-r', 'modules/net')
    await repository.commit(LINKED)
    repository.git('tag', '--force', 'v1.0.0')
    expect(await runAdminCommand(mirror, 'purge', `${address}@1.0.0`, '--yes')).toMatchObject({ code: 0 })
    testbed.origin.reset()
    expect(await fetchModuleFiles(mirror, 'acme/frozen/aws', '1.0.0')).toEqual(served)
    expect(testbed.origin.gitFetches).toBe(1)
  })
})
