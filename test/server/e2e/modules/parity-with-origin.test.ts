import { readdir, readFile, stat } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { gzipSync } from 'node:zlib'
import fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import {
  newestMatchingModuleVersion,
  parseModuleVersionConstraint,
} from '../../../../src/terraform/protocol/versions/version-constraint.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import {
  createModuleWorkspace,
  fetchModuleFiles,
  readInstalledModuleDirs,
  requestModuleVersions,
  type TestModuleCall,
} from '../../../fixtures/module-client.ts'
import { findGitHttpBackend, formatLfsPointer } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { bufferBody, fileReply } from '../../../fixtures/origin/reply.ts'
import { runCommand } from '../../../fixtures/run-command.ts'
import { startSidecarOf } from '../../../fixtures/sidecar.ts'
import { packSparseTar } from '../../../fixtures/sparse-tar.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { formatHostBlock, type TerraformWorkspace, terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../../prerequisites.ts'

/*
 * The real client is the oracle: it must install the same version and files through the mirror as from the origin.
 */

/** What `git lfs install` configures. */
const GIT_LFS_ENV: Record<string, string> = {
  GIT_CONFIG_COUNT: '1',
  GIT_CONFIG_KEY_0: 'filter.lfs.process',
  GIT_CONFIG_VALUE_0: 'git-lfs filter-process',
}

const DEEP_DIRECTORY = Array.from({ length: 10 }, () => 'd'.repeat(99)).join('/')
const LFS_ARCHIVES = ['code.zip', 'test/fixtures/code.zip', 'examples/full/code.zip', `${DEEP_DIRECTORY}/code.zip`]
/** They are read through a variable, by a template, by another program, and never. */
const LFS_PICTURES = ['site/logo.png', 'img/logo.png', 'app/static/logo.png', 'docs/diagram.png']

let opened: AsyncDisposableStack
let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  opened = new AsyncDisposableStack()
  origin = opened.use(await startOrigin())
  const origins = { [REGISTRY_HOST]: { allowPrivateAddresses: true } }
  mirror = opened.use(
    await startMirror({ origin, config: { origins, archives: { keepLfsPointers: ['*/acme/listed/aws'] } } }),
  )
})
afterAll(() => opened.disposeAsync())

function createWorkspace(calls: Record<string, TestModuleCall>, route: 'direct' | 'mirror', gitEnv = GIT_LFS_ENV) {
  if (route === 'mirror') return createModuleWorkspace(mirror, calls)
  const env = { ...gitEnv, GIT_SSL_CAINFO: join(mirror.directory, 'origin-ca.pem') }
  return createModuleWorkspace(
    { ...mirror, caPem: origin.caPem },
    calls,
    formatHostBlock(REGISTRY_HOST, origin.services()),
    env,
  )
}

async function listedBy(server: TestMirror, module: string) {
  const { modules } = (await requestModuleVersions(server, module)).json()
  return modules[0].versions.map(({ version }: { version: string }) => version)
}

function run({ adminUrl, dataDir }: TestMirror, ...args: string[]) {
  const secrets = ['--token-file', join(dataDir, 'state/admin-token'), '--ca-file', join(dataDir, 'state/tls/ca.pem')]
  return runCommand([...args, '--server', adminUrl, ...secrets])
}

function serve(name: string, bytes: Buffer): string {
  origin.page(REGISTRY_HOST, `/files/${name}`, fileReply(bufferBody(bytes), 'etag'))
  return `${origin.url()}files/${name}`
}

/** Runs `init`, and returns the installed files as `MODULE/PATH`, without `.git`. Their bytes are read as Latin-1. */
async function installFiles(creating: Promise<TerraformWorkspace>) {
  await using workspace = await creating
  const { code, output } = await workspace.run(['init'])
  expect(code, output).toBe(0)
  const root = join(workspace.dir, '.terraform/modules')
  const files: Record<string, { bytes: string; isExecutable: boolean }> = {}
  for (const entry of await readdir(root, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    const name = relative(root, path)
    if (entry.isDirectory() || name === 'modules.json' || name.includes('/.git/')) continue
    files[name] = { bytes: await readFile(path, 'latin1'), isExecutable: ((await stat(path)).mode & 0o100) !== 0 }
  }
  return files
}

describe.skipIf(terraformAvailable() === undefined || findGitHttpBackend() === undefined)('the real client', () => {
  test('selects the same module version through the mirror as from the origin, and so does warm', async () => {
    const joined = (...parts: (readonly string[])[]) =>
      fc.tuple(...parts.map((choices) => fc.constantFrom(...choices))).map((all) => all.join(''))
    const builds = ['', '', '+1', '+2', '+a~b']
    const release = joined(
      ['', '', 'v'],
      ['1', '01.0', '1.0.0', '1.0.0.0', '1.0.0.1', '1.0.1', '1.1', '2.0.0.0.1'],
      builds,
    )
    const prerelease = joined(['1.2', '1.2.0'], ['-rc1', 'rc1', '-rc.01', '-rc.1'], ['', '+1'])
    const odd = fc.constantFrom('latest', '1.0.0_1', 'V3.0.0', '3.0.0~pre', '3.0.0.1-rc', '9'.repeat(20))
    const operator = fc.constantFrom('', '= ', '!= ', '>= ', '> ', '< ', '<= ', '~> ')
    const term = fc.tuple(operator, release).map((parts) => parts.join(''))
    const exactPrerelease = joined(['1.2.0'], ['-rc1', '-rc.01', '-rc.1'], ['', '+1'])
    const cases = fc.sample(
      fc.record({
        listed: fc.array(fc.oneof(release, release, prerelease, odd), { minLength: 3, maxLength: 10 }),
        constraints: fc.tuple(term, term, fc.tuple(term, term).map(String), exactPrerelease, fc.constant('>= 0')),
      }),
      { numRuns: process.env.HEAVY === undefined ? 30 : 300, seed: 1 },
    )
    const calls: Record<string, TestModuleCall> = {}
    const warmed: Record<string, string> = {}
    for (const [index, { listed, constraints }] of cases.entries()) {
      const module = `acme/random${index}/aws`
      for (const version of listed) origin.publishModule({ module, version, location: '/unused.zip' })
      // The client prints its selection before the download, so the download can be skipped.
      origin.fault({ kind: 'module-download', module }, { status: 404 })
      const versions = await listedBy(mirror, module)
      for (const [at, version] of constraints.entries()) {
        calls[`m${index}_${at}`] = { source: `${REGISTRY_HOST}/${module}`, version }
        const chosen = newestMatchingModuleVersion(versions, parseModuleVersionConstraint(version))
        if (chosen !== undefined) warmed[`m${index}_${at}`] = chosen
      }
    }
    const select = async (route: 'direct' | 'mirror') => {
      await using workspace = await createWorkspace(calls, route)
      const { stdout } = await workspace.run(['get'], { timeoutMs: 300_000 })
      return Object.fromEntries(
        [...stdout.matchAll(/aws (\S+) for (\w+)\.\.\./g)].map(([, version, name]) => [name, version]),
      )
    }
    const direct = await select('direct')
    expect(Object.keys(direct).length).toBeGreaterThan(2 * cases.length)
    expect(await select('mirror')).toEqual(direct)
    expect(warmed).toEqual(direct)
  }, 600_000)

  test('installs the same files through the mirror as from the origin for unusual archives and locations', async () => {
    const script = `import io, tarfile, zipfile
def tar(name, *entries):
    with tarfile.open(name, 'w:gz') as archive:
        for path, text in entries:
            info = tarfile.TarInfo(path); info.size = len(text); archive.addfile(info, io.BytesIO(text.encode()))
tar('twice.tgz', ('main.tf', '# first'), ('main.tf', '# last'))
tar('names.tgz', ('/main.tf', '# rooted'), ('Icon\\r', ''), ('a\\\\b', ''), ('c:d', ''))
tar('space.tgz', ('my dir/módulo/main.tf', 'module "up" { source = "../up" }'), ('my dir/up/main.tf', '# up'), ('my%20dir/x', ''))
with zipfile.ZipFile('padded.zip', 'w') as archive: archive.writestr('main.tf', '# padded')
open('padded.zip', 'ab').write(bytes(900))`
    await using directory = await TempSourceDirectory.create({ 'make.py': script })
    directory.run('python3', 'make.py')
    const file = (name: string) => serve(name, directory.run('cat', name))
    await using repository = await TestGitRepository.create()
    await repository.commit({ 'main.tf': '# tagged\n', outside: { link: '/nonexistent/file' } }, { tag: 'v1' })
    await repository.commit({ 'main.tf': '# branch\n', 'a b/main.tf': '# spaced\n' })
    origin.serveGit('acme/odd', { path: repository.path })
    const git = `git::${origin.url()}git/acme/odd.git`
    const locations = [
      ...['twice.tgz', 'names.tgz', 'padded.zip'].map(file),
      `${file('space.tgz')}//my dir/módulo`,
      ...['?ref=origin/main', '?ref=HEAD', '//.?ref=v1^{}', '//x/../a b?ref=refs/remotes/origin/main'].map(
        (rest) => git + rest,
      ),
    ]
    const calls: Record<string, TestModuleCall> = {}
    for (const [index, location] of locations.entries()) {
      origin.publishModule({ module: `acme/odd${index}/aws`, version: '1.0.0.1', location })
      calls[`m${index}`] = { source: `${REGISTRY_HOST}/acme/odd${index}/aws` }
    }
    const install = async (route: 'direct' | 'mirror') => {
      await using workspace = await createWorkspace(calls, route)
      const { code, output } = await workspace.run(['get'])
      expect(code, output).toBe(0)
      const installed = Object.entries(await readInstalledModuleDirs(workspace))
      const texts = installed.map(async ([key, path]) => [key, await readFile(join(path, 'main.tf'), 'utf8')])
      return Object.fromEntries(await Promise.all(texts))
    }
    const direct = await install('direct')
    expect(Object.keys(direct)).toHaveLength(locations.length + 1)
    expect(await install('mirror')).toEqual(direct)
  })

  test.runIf(hasPrograms('git-lfs'))(
    'installs the files of the origin through a mirror, its sidecar and a sealed mirror',
    async () => {
      const [code, picture] = ['the code\n', 'the picture\n']
      await using lfs = await TestGitRepository.create()
      await lfs.commit(
        {
          '.gitattributes': '*.zip filter=lfs -text\n*.png filter=lfs -text\n',
          'main.tf': `variable "directory" { default = "site" }
module "deep" { source = "./${DEEP_DIRECTORY}" }
output "code" { value = filesha256("\${path.module}/code.zip") }
output "files" { value = fileset("\${path.module}/\${var.directory}", "**") }
output "page" { value = templatefile("\${path.module}/page.tftpl", { top = path.module }) }
resource "terraform_data" "image" {
  provisioner "local-exec" { command = "docker build app" }
}
`,
          'page.tftpl': `\${filebase64("\${top}/img/logo.png")}\n`,
          [`${DEEP_DIRECTORY}/main.tf`]: '',
          'examples/full/main.tf': '',
          ...Object.fromEntries(LFS_ARCHIVES.map((path) => [path, formatLfsPointer(code)])),
          ...Object.fromEntries(LFS_PICTURES.map((path) => [path, formatLfsPointer(picture)])),
        },
        { tag: 'v1' },
      )
      origin.serveGit('acme/lfs', { path: lfs.path, lfsObject: [code, picture], lfsLinkUser: 'acme' })
      await using attributes = await TestGitRepository.create()
      await attributes.commit(
        {
          '.gitattributes': '*.ps1 text eol=crlf\n*.sh ident\n',
          'main.tf': '',
          'setup.ps1': 'one\ntwo\n',
          'run.sh': { run: '# $Id$\n' },
        },
        { tag: 'v1' },
      )
      origin.serveGit('acme/attributes', { path: attributes.path })
      await using directory = await TempSourceDirectory.create({ 'main.tf': '', 'bin/run': { run: 'run\n' }, late: '' })
      const v7 = directory.run('tar', '-c', '--format=v7', 'main.tf', 'bin')
      const sparse = await packSparseTar({
        size: 2_000,
        ranges: [
          [0, 2],
          [1_024, 3],
        ],
        data: 'abcde',
      })
      const locations = {
        lfs: `git::${origin.url()}git/acme/lfs.git?ref=v1`,
        attributes: `git::${origin.url()}git/acme/attributes.git?ref=v1`,
        sparse: serve('sparse.tgz', gzipSync(sparse)),
        labeled: serve('labeled.tgz', directory.run('tar', '-cz', '--format=gnu', '--label=release', 'main.tf')),
        v7: serve('v7.tgz', gzipSync(v7)),
        joined: serve('joined.tgz', gzipSync(Buffer.concat([v7, directory.run('tar', '-c', 'late')]))),
      }
      const calls: Record<string, TestModuleCall> = {}
      for (const [name, location] of Object.entries(locations)) {
        origin.publishModule({ module: `acme/${name}/aws`, version: '1.0.0', location })
        calls[name] = { source: `${REGISTRY_HOST}/acme/${name}/aws` }
      }

      const direct = await installFiles(createWorkspace(calls, 'direct'))
      expect(direct).toMatchObject({
        ...Object.fromEntries(LFS_ARCHIVES.map((path) => [`lfs/${path}`, { bytes: code }])),
        ...Object.fromEntries(LFS_PICTURES.map((path) => [`lfs/${path}`, { bytes: picture }])),
        'attributes/setup.ps1': { bytes: 'one\r\ntwo\r\n' },
        'attributes/run.sh': { bytes: expect.stringMatching(/Id: [0-9a-f]{40}/), isExecutable: true },
        'sparse/bin/run': { bytes: `${'ab'.padEnd(1_024, '\0')}cde`.padEnd(2_000, '\0'), isExecutable: true },
      })
      const installFrom = (server: TestMirror) => installFiles(createModuleWorkspace(server, calls))
      expect(await installFrom(mirror), 'host blocks').toEqual(direct)

      await using sidecar = await startSidecarOf(mirror, REGISTRY_HOST)
      expect(await installFrom(sidecar), 'a sidecar').toEqual(direct)

      await using sealed = await startMirror({ origin, config: { mode: 'sealed' } })
      const file = join(directory.path, 'export.tar')
      expect(await run(mirror, 'export', file)).toMatchObject({ code: 0 })
      expect(await run(sealed, 'import', file)).toMatchObject({ code: 0 })
      expect(await installFrom(sealed), 'a sealed mirror').toEqual(direct)
    },
  )

  test('without Git LFS installs the same files as a mirror that keeps the pointers', async () => {
    await using repository = await TestGitRepository.create()
    const files = { 'main.tf': '', 'setup.ps1': 'one\n', 'test/fixtures/code.zip': formatLfsPointer('out of reach') }
    const attributes = '*.zip filter=lfs -text\n*.ps1 text eol=crlf\n'
    await repository.commit({ ...files, '.gitattributes': attributes }, { tag: 'v1' })
    origin.serveGit('acme/listed', { path: repository.path })
    const location = `git::${origin.url()}git/acme/listed.git?ref=v1`
    origin.publishModule({ module: 'acme/listed/aws', version: '1.0.0', location })
    const calls = { listed: { source: `${REGISTRY_HOST}/acme/listed/aws` } }
    const direct = await installFiles(createWorkspace(calls, 'direct', { GIT_LFS_SKIP_SMUDGE: '1' }))
    expect(await installFiles(createWorkspace(calls, 'mirror'))).toEqual(direct)
  })
})

test("a sealed mirror lists imported builds of a module version in the origin's order, with the same files", async () => {
  await using directory = await TempSourceDirectory.create({ 'a b/main.tf': '# a\n' })
  const location = `${serve('builds.tgz', directory.run('tar', '-cz', 'a b'))}//a b`
  const module = 'acme/builds/aws'
  const builds = ['1.0.0+2', '1.0.0.0', '1.0.0+3', '1.0.0+1']
  for (const version of builds) origin.publishModule({ module, version, location })
  await using online = await startMirror({
    origin,
    config: { origins: { [REGISTRY_HOST]: { allowPrivateAddresses: true } } },
  })
  for (const version of builds.toReversed()) await fetchModuleFiles(online, module, version)
  await using sealed = await startMirror({ origin, config: { mode: 'sealed' } })
  const file = join(directory.path, 'export.tar')
  expect(await run(online, 'export', file)).toMatchObject({ code: 0 })
  expect(await run(sealed, 'import', file)).toMatchObject({ code: 0 })
  await sealed.restart()
  expect(await listedBy(sealed, module)).toEqual(builds)
  expect(await fetchModuleFiles(sealed, module, '1.0.0.0')).toEqual({
    'a b/main.tf': '# a\n',
    'a%20b/main.tf': '# a\n',
  })
})

test('a module that is listed as v1.0 but downloadable only as 1.0.0 is served', async () => {
  await using directory = await TempSourceDirectory.create({ 'main.tf': '# a\n' })
  const module = 'acme/spelled/aws'
  origin.publishModule({ module, version: '1.0.0', location: serve('a.tgz', directory.run('tar', '-cz', 'main.tf')) })
  origin.fault({ kind: 'module-versions', module }, { body: '{"modules":[{"versions":[{"version":"v1.0"}]}]}' })
  expect(await fetchModuleFiles(mirror, module, '1.0.0')).toEqual({ 'main.tf': '# a\n' })
})
