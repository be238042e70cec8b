import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, requestModuleDownload } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend, formatLfsPointer, type ServedGitRepository } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { FileTree } from '../../../fixtures/temp-source-directory.ts'

const CODE = 'the code\n'
const POINTER = formatLfsPointer(CODE)
/** No server has its object. */
const LOST = formatLfsPointer('lost')
const RULE = { '.gitattributes': '*.zip filter=lfs -text\n*.png filter=lfs -text\n' }
const LOGIN = 'mirror:planted-password'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror

const getRepositoryUrl = (name: string) => `https://${REGISTRY_HOST}/git/acme/${name}.git`
const listLfsRequests = () => origin.requests.filter(({ url }) => url.includes('/lfs/'))

async function serve(name: string, files: FileTree, served: Partial<ServedGitRepository> = {}) {
  const repository = opened.use(await TestGitRepository.create())
  await repository.commit({ 'main.tf': '', ...files }, { tag: 'v1.0.0' })
  origin.serveGit(`acme/${name}`, { path: repository.path, lfsObject: CODE, ...served })
  return repository
}

function publish(name: string, directory = ''): string {
  const module = `acme/${name}/aws`
  origin.publishModule({ module, version: '1.0.0', location: `git::${getRepositoryUrl(name)}${directory}?ref=v1.0.0` })
  return module
}

const install = (name: string, directory?: string) => fetchModuleFiles(mirror, publish(name, directory), '1.0.0')

async function requestFailure(name: string, from = mirror): Promise<string> {
  const { status, body } = await requestModuleDownload(from, publish(name), '1.0.0')
  expect(status).toBe(502)
  return JSON.parse(body.toString()).error
}

function start(useHostCredentials: boolean): Promise<TestMirror> {
  const origins = { [REGISTRY_HOST]: { useHostCredentials } }
  return startMirror({
    origin,
    config: { upstream: { retries: 0 }, origins, hosts: { [REGISTRY_HOST]: { basic: LOGIN } } },
  })
}

describe.runIf(findGitHttpBackend())('a registry module with files in Git LFS', () => {
  beforeAll(async () => {
    origin = opened.use(await startOrigin())
    mirror = opened.use(await start(true))
  })
  afterAll(() => opened.disposeAsync())
  beforeEach(() => origin.reset())

  test('has all files of a checkout, and fetches each object once', async () => {
    const kept = {
      'no-attribute.bin': LOST,
      'unset/code.zip': LOST,
      'damaged.zip': LOST.replace('size', 'length'),
    }
    const replaced = { 'code.zip': POINTER, 'modules/a/logo.png': POINTER, 'examples/a/code.zip': POINTER }
    const files = {
      ...RULE,
      ...kept,
      ...replaced,
      'unset/.gitattributes': '*.zip -filter\n',
      'run.zip': { run: POINTER },
      'link.bin': { link: 'code.zip' },
      'empty.zip': formatLfsPointer(''),
    }
    await serve('mixed', files, { login: LOGIN })
    expect(await install('mixed')).toMatchObject({
      ...kept,
      ...Object.fromEntries(Object.keys(replaced).map((path) => [path, CODE])),
      'run.zip': `x ${CODE}`,
      'link.bin': CODE,
      'empty.zip': '',
    })
    expect(listLfsRequests().map(({ method }) => method)).toEqual(['POST', 'GET'])
  })

  test('in a subdirectory has the files of its neighbors too', async () => {
    await serve('nested', { ...RULE, 'a/main.tf': '', 'b/code.zip': POINTER })
    expect(await install('nested', '//a')).toMatchObject({ 'b/code.zip': CODE })
  })

  test('follows the server and the patterns in its .lfsconfig', async () => {
    await serve('store', {})
    const settings = `[lfs]\nurl = ${getRepositoryUrl('store')}/info/lfs\nfetchinclude = in/, *.png\nfetchexclude = big*\n`
    const kept = { 'out.zip': LOST, 'in/deep/big.zip': LOST }
    await serve(
      'configured',
      { ...RULE, ...kept, '.lfsconfig': `\ufeff${settings}`, 'in/deep/code.zip': POINTER },
      { lfsObject: [] },
    )
    expect(await install('configured')).toMatchObject({ ...kept, 'in/deep/code.zip': CODE })
  })

  test('installs despite an .lfsconfig that cannot be parsed, if that is a link or there is no pointer', async () => {
    await serve('unneeded', { ...RULE, 'diagram.png': CODE, '.lfsconfig': '[lfs' })
    expect(await install('unneeded')).toMatchObject({ 'diagram.png': CODE })
    await serve('linked', { ...RULE, 'code.zip': POINTER, 'etc/lfs': '', '.lfsconfig': { link: 'etc/lfs' } })
    expect(await install('linked')).toMatchObject({ 'code.zip': CODE })
  })

  test('cannot make the mirror read one of its own files through an include in .lfsconfig', async () => {
    const { path } = await serve('local', { settings: '[lfs]\nfetchexclude = *\n' })
    await serve('including', { ...RULE, 'code.zip': POINTER, '.lfsconfig': `[include]\npath = ${path}/settings\n` })
    expect(await install('including')).toMatchObject({ 'code.zip': CODE })
  })

  test("gets a submodule's files from that submodule's server, unless clients skip the submodule", async () => {
    const outer = await serve('outer', {}, { lfsObject: [] })
    for (const [name, pointer, update] of [
      ['inner', POINTER, 'checkout'],
      ['optional', LOST, 'none'],
    ] as const) {
      const commit = (await serve(name, { ...RULE, 'code.zip': pointer })).git('rev-parse', 'HEAD')
      outer.git('update-index', '--add', '--cacheinfo', `160000,${commit},${name}`)
      for (const [key, value] of Object.entries({ path: name, url: `../${name}.git`, update }))
        outer.git('config', '--file=.gitmodules', `submodule.${name}.${key}`, value)
    }
    outer.git('add', '.gitmodules')
    outer.git('commit', '--quiet', '-m', 'submodules')
    outer.git('tag', '--force', 'v1.0.0')
    expect(await install('outer')).toMatchObject({ 'inner/code.zip': CODE, 'optional/code.zip': LOST })
  })

  test('fails while an object is missing, and is then complete for a strict warm', async () => {
    const { path } = await serve('late', { ...RULE, 'code.zip': POINTER }, { lfsObject: [] })
    expect(await requestFailure('late')).toMatch(/"code.zip" from Git LFS.*git lfs push/)
    origin.serveGit('acme/late', { path, lfsObject: CODE })
    const warmed = await runAdminCommand(mirror, 'warm', `--module=${REGISTRY_HOST}/acme/late/aws`)
    expect(warmed).toMatchObject({ code: 0, stdout: expect.not.stringContaining('LFS') })
    expect(await install('late')).toMatchObject({ 'code.zip': CODE })
  })

  test.each([
    ['huge', () => ({ 'code.zip': POINTER.replace(/size \d+/, 'size 99000000000') }), 'archives.maxArchiveSize'],
    ['extended', () => ({ 'code.zip': POINTER.replace('oid', `ext-0-a sha256:${'a'.repeat(64)}\noid`) }), 'extension'],
    ['misconfigured', () => ({ 'code.zip': POINTER, '.lfsconfig': '[lfs' }), 'cannot parse its .lfsconfig'],
    ['relative', () => ({ 'code.zip': POINTER, '.lfsconfig': '[lfs]\nurl = ../lfs' }), 'without an https or ssh URL'],
    [
      'internal',
      () => ({ 'code.zip': POINTER, '.lfsconfig': `[lfs]\nurl = ${origin.url('cdn.example.test')}lfs\n` }),
      'Refused to connect',
    ],
  ])('is rejected before any request if it is %s, and the error names the setting', async (name, listFiles, reason) => {
    await serve(name, { ...RULE, ...listFiles() })
    const error = await requestFailure(name)
    expect(error).toContain(reason)
    expect(error).toContain(`archives.keepLfsPointers: ["${REGISTRY_HOST}/acme/${name}/aws"]`)
    expect(listLfsRequests()).toEqual([])
  })

  test('gets no private object if its origin must not use the credentials of hosts', async () => {
    await serve('private', {}, { login: LOGIN })
    const settings = `[lfs]\nurl = ${getRepositoryUrl('private')}/info/lfs\n`
    await serve('public', { ...RULE, 'code.zip': POINTER, '.lfsconfig': settings })
    await using publicOnly = await start(false)
    expect(await requestFailure('public', publicOnly)).toContain('useHostCredentials is false')
    expect(listLfsRequests().map(({ headers }) => headers.authorization)).toEqual([undefined])
  })
})
