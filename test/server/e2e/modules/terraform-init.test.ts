import { readFile, readlink, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import {
  createModuleWorkspace,
  expectInitSucceeds,
  getMirrorIpUrl,
  providerAndModuleHostBlock,
  readInstalledModuleDirs,
  requestModuleDownload,
  requestModuleVersions,
  type TestModuleCall,
} from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { bufferBody, fileReply } from '../../../fixtures/origin/reply.ts'
import { findSshd, TestSshServer } from '../../../fixtures/origin/ssh-host.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

/*
 * The real CLI installs modules from every form of location that an origin can give, in one configuration. Then it does
 * so again while the origin and its git hosts are down.
 */

const TOKEN = 'token-of-the-git-host'
const ready = [terraformAvailable(), findGitHttpBackend(), findSshd()].every((program) => program !== undefined)

let origin: TestOrigin
let mirror: TestMirror
let sshHost: TestSshServer
let opened: AsyncDisposableStack
let calls: Record<string, TestModuleCall>

/** The expected text of `main.tf` in each installed module. */
const expectedTexts: Record<string, string> = {}

/** Publishes version 1.0.0 of `acme/NAME/aws` and adds a call of it. */
function publish(
  name: string,
  location: string,
  more: { responseStyle?: 'header200' | 'json'; spelling?: string; subdirectory?: string; expected: string },
): void {
  const { responseStyle, spelling = '1.0.0', subdirectory = '', expected } = more
  origin.publishModule({
    module: `acme/${name}/aws`,
    version: spelling,
    location,
    ...(responseStyle && { responseStyle }),
  })
  calls[name] = { source: `${REGISTRY_HOST}/acme/${name}/aws${subdirectory}`, version: '1.0.0' }
  expectedTexts[name] = expected
}

beforeAll(async () => {
  if (!ready) return
  opened = new AsyncDisposableStack()
  origin = opened.use(await startOrigin())
  sshHost = opened.use(await TestSshServer.start())
  calls = {}
  await publishArchives()
  await publishRepositories()
  await publishNested()
  mirror = opened.use(
    await startMirror({
      origin,
      config: {
        origins: { [REGISTRY_HOST]: { allowPrivateAddresses: true, useHostCredentials: true } },
        hosts: {
          [origin.address]: { token: TOKEN, caFile: './origin-ca.pem' },
          [`127.0.0.1:${sshHost.port}`]: { sshKeyFile: sshHost.keyFile, knownHostsFile: sshHost.knownHostsFile },
        },
      },
    }),
  )
})
afterAll(async () => {
  if (ready) await opened.disposeAsync()
})

async function publishArchives(): Promise<void> {
  await using source = await TempSourceDirectory.create({
    'top/main.tf': '# top\n',
    'top/link.tf': { link: 'sub/main.tf' },
    'top/run.sh': { run: '#!/bin/sh\n' },
    'top/sub/main.tf': '# sub\n',
    'top/sub/deep/main.tf': '# deep\n',
    'top/a%20b/main.tf': '# as written\n',
    'top/a b/main.tf': '# decoded\n',
  })
  const tar = (letter: string, ...what: string[]) => bufferBody(source.run('tar', `-c${letter}`, ...what))
  const zip = "import shutil,sys; print(end='')\nshutil.make_archive('z', 'zip', 'top')"
  source.run('python3', '-c', zip)
  const pages: Record<string, ReturnType<typeof bufferBody>> = {
    '/files/a.zip': bufferBody(source.run('cat', 'z.zip')),
    '/files/a.tar.gz': tar('z', '-C', 'top', '.'),
    '/files/a.tar.bz2': tar('j', '-C', 'top', '.'),
    '/files/a.tar.xz': tar('J', '-C', 'top', '.'),
    '/files/tarball/v1': tar('z', 'top'),
    '/v1/modules/acme/dotted/aws/1.0.0/archive.tar.gz': tar('z', '-C', 'top', '.'),
    '/v1/modules/acme/up/aws/archive': tar('z', '-C', 'top', '.'),
  }
  for (const [path, body] of Object.entries(pages)) origin.page(REGISTRY_HOST, path, fileReply(body, 'etag'))
  const files = (name: string) => `${origin.url()}files/${name}`

  publish('zip', files('a.zip'), { expected: '# top\n' })
  publish('targz', '/files/a.tar.gz', { expected: '# top\n' })
  publish('tarbz', '/files/a.tar.bz2', { responseStyle: 'header200', expected: '# top\n' })
  publish('tarxz', '/files/a.tar.xz', { responseStyle: 'json', spelling: 'v1.0.0', expected: '# top\n' })
  publish('dotted', './archive.tar.gz', { expected: '# top\n' })
  publish('up', '../archive?archive=tgz', { expected: '# top\n' })
  publish('glob', files('tarball/v1//*?archive=tar.gz'), { expected: '# top\n' })
  publish('globsub', files('tarball/v1//*/sub?archive=tar.gz'), { expected: '# sub\n' })
  publish('location', '/files/a.tar.gz//sub', { expected: '# sub\n' })
  publish('encoded', '/files/a.tar.gz//a%20b', { expected: '# as written\n' })
  publish('caller', '/files/a.tar.gz', { subdirectory: '//sub/deep', expected: '# deep\n' })
  publish('both', '/files/a.tar.gz//sub', { subdirectory: '//deep', expected: '# deep\n' })
}

async function publishRepositories(): Promise<void> {
  const inner = opened.use(await TestGitRepository.create())
  await inner.commit({ 'main.tf': '# of a submodule\n' })
  const net = opened.use(await TestGitRepository.create())
  const first = await net.commit({ 'main.tf': '# one\n', 'run.sh': { run: '#!/bin/sh\n' } }, { tag: 'v1.0.0' })
  net.git('-c', 'protocol.file.allow=always', 'submodule', '--quiet', 'add', `file://${inner.path}`, 'inner')
  net.git('config', '--file', '.gitmodules', 'submodule.inner.url', '../inner.git')
  await net.commit(
    {
      'main.tf': '# two\n',
      'modules/a/main.tf': { link: '../../main.tf' },
      linked: { link: 'modules/a' },
    },
    { annotated: 'v2.0.0+build' },
  )
  origin.serveGit('acme/net', { path: net.path })
  origin.serveGit('acme/inner', { path: inner.path })
  origin.serveGit('acme/dumb', { path: inner.path, style: 'dumb' })
  origin.serveGit('acme/old', { path: net.path, style: 'v0' })
  origin.serveGit('acme/private', { path: net.path, login: `x-access-token:${TOKEN}` })
  const git = (name: string, rest: string) => `git::https://${REGISTRY_HOST}/git/acme/${name}.git${rest}`
  const elsewhere = (name: string, rest: string) => `git::${origin.url()}git/acme/${name}.git${rest}`

  publish('tag', git('net', '?ref=v1.0.0'), { expected: '# one\n' })
  publish('plus', git('net', '?ref=v2.0.0+build'), { responseStyle: 'json', expected: '# two\n' })
  publish('branch', git('net', '?ref=main'), { expected: '# two\n' })
  publish('none', git('net', ''), { expected: '# two\n' })
  publish('commit', git('net', `?ref=${first}`), { expected: '# one\n' })
  publish('short', git('old', `?ref=${first.slice(0, 9)}`), { expected: '# one\n' })
  publish('depth', git('net', '?depth=1&ref=v1.0.0'), { expected: '# one\n' })
  publish('folder', git('net', '//modules/a?ref=v2.0.0+build'), { expected: '# two\n' })
  publish('linked', git('net', '//linked?ref=v2.0.0+build'), { expected: '# two\n' })
  publish('behind', git('net', '?ref=v2.0.0+build//modules'), { subdirectory: '//a', expected: '# two\n' })
  publish('submodule', git('net', '?ref=main'), { subdirectory: '//inner', expected: '# of a submodule\n' })
  publish('dumb', git('dumb', ''), { expected: '# of a submodule\n' })
  publish('old', git('old', '?ref=v1.0.0'), { expected: '# one\n' })
  publish('token', elsewhere('private', '?ref=v1.0.0'), { expected: '# one\n' })
  publish('ssh', sshHost.source(net.path, '?ref=v1.0.0'), { expected: '# one\n' })
}

async function publishNested(): Promise<void> {
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  const outer = opened.use(await TestGitRepository.create())
  await outer.commit(
    {
      'main.tf':
        `terraform {\n  required_providers {\n    widget = { source = "${REGISTRY_HOST}/acme/widget" }\n  }\n}\n` +
        `module "inner" {\n  source = "${REGISTRY_HOST}/acme/both/aws//deep"\n  version = "1.0.0"\n}\n`,
    },
    { tag: 'v1.0.0' },
  )
  origin.serveGit('acme/outer', { path: outer.path })
  const main = await readFile(join(outer.path, 'main.tf'), 'utf8')
  publish('nested', `git::https://${REGISTRY_HOST}/git/acme/outer.git?ref=v1.0.0`, { expected: main })
}

/** Runs `init` with all calls. Each module must have the right files. */
async function expectAllInstalled(cliConfig?: string): Promise<void> {
  await using workspace = await createModuleWorkspace(mirror, calls, cliConfig)
  await expectInitSucceeds(workspace, mirror)
  const directories = await readInstalledModuleDirs(workspace)
  const found: Record<string, string> = {}
  for (const name of Object.keys(calls))
    found[name] = await readFile(join(directories[name] ?? 'none', 'main.tf'), 'utf8').catch(String)
  expect(found).toEqual(expectedTexts)
  expect(await readFile(join(directories['nested.inner'] ?? 'none', 'main.tf'), 'utf8')).toBe('# deep\n')
  expect(await workspace.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
  // Links have become files, and execute permissions are kept.
  await expect(readlink(join(directories.targz ?? '', 'link.tf'))).rejects.toMatchObject({ code: 'EINVAL' })
  expect(await readFile(join(directories.targz ?? '', 'link.tf'), 'utf8')).toBe('# sub\n')
  for (const name of ['zip', 'targz', 'tag', 'ssh']) {
    const { mode } = await stat(join(directories[name] ?? '', 'run.sh'))
    expect(mode & 0o111, name).not.toBe(0)
  }
}

/** Everything that clients see of modules except the archives. */
async function fetchModuleResponses(): Promise<string> {
  const shown: unknown[] = []
  for (const name of Object.keys(calls)) {
    const list = await requestModuleVersions(mirror, `acme/${name}/aws`)
    const { headers } = await requestModuleDownload(mirror, `acme/${name}/aws`, '1.0.0')
    shown.push(list.headers, list.json(), headers)
  }
  return JSON.stringify(shown)
}

describe.skipIf(!ready)('terraform init with every form of module location', () => {
  test(
    'installs providers through the network mirror and modules through a host block',
    () => expectAllInstalled(),
    120_000,
  )

  test('installs providers and modules through a host block, without fetching them again', async () => {
    origin.reset()
    await expectAllInstalled(providerAndModuleHostBlock(getMirrorIpUrl(mirror)))
    expect([origin.gitFetches, origin.count('archive'), origin.count('module-download')]).toEqual([0, 0, 0])
  })

  test('module responses reveal no upstream host or URL', async () => {
    expect(await fetchModuleResponses()).not.toMatch(/:\/\/|example\.test|127\.0\.0\.1|git::/)
  })

  test('installs cached modules while the origin and its git hosts are down, also after a restart', async () => {
    await origin.stop()
    await sshHost.stop()
    await expectAllInstalled()
    await mirror.restart()
    await expectAllInstalled()
    expect(mirror.logLines.filter(({ status }) => Number(status) >= 400)).toEqual([])
  }, 120_000)
})
