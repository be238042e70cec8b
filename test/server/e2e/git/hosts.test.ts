import { userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { readDocsCodeBlocks } from '../../../docs/guide.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { commitOnNoBranch, FakeGitForge } from '../../../fixtures/git-forge.ts'
import { moveReleaseTag, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { findSshd, TestSshServer } from '../../../fixtures/origin/ssh-host.ts'
import { startForwardProxy } from '../../../fixtures/proxy-fixture.ts'
import { resolveNamesTo } from '../../../fixtures/resolver.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { repetitions } from '../../../repetitions.ts'
import { createTokenConfig, getTestToken } from '../../access/two-teams.ts'

const HOST = 'git.example.test'
const URL = `https://${HOST}/acme/net.git`
const ITEM = `git::https://${HOST}/acme/net`

async function listItems(mirror: TestMirror): Promise<string[]> {
  return (await requestAdmin(mirror, '/repositories')).json.items.map(({ item }: { item: string }) => item)
}

async function run(mirror: TestMirror, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
  expect(code, stdout + stderr).toBe(0)
  return stdout
}

const HOSTS = [
  {
    product: 'Azure DevOps',
    host: 'dev.azure.com',
    settings: { include: ['acme/Cloud Übung/**'] },
    path: 'acme/Cloud%20%C3%9Cbung/_git/net',
    urls: [
      'https://acme@dev.azure.com/acme/Cloud%20%C3%9Cbung/_git/net',
      'https://dev.azure.com/ACME/cloud%20%c3%bcbung/_git/Net',
      'git@ssh.dev.azure.com:v3/acme/Cloud%20%C3%9Cbung/net',
      'ssh://git@ssh.dev.azure.com/v3/acme/Cloud%20%C3%9Cbung/net',
    ],
  },
  {
    product: 'Azure DevOps with its older names',
    host: 'acme.visualstudio.com',
    path: 'infra/_git/net',
    urls: ['https://acme.visualstudio.com/infra/_git/net', 'acme@vs-ssh.visualstudio.com:v3/acme/infra/net'],
  },
  {
    product: 'GitLab and Gitea',
    settings: { aliases: [{ prefix: `ssh://git@${HOST}:2222/` }, { prefix: `gitea@${HOST}:` }] },
    path: 'acme/group/net.git',
    urls: [
      `https://${HOST}/acme/group/net`,
      `ssh://git@${HOST}:2222/acme/group/net.git`,
      `ssh://gitea@${HOST}/acme/group/net.git`,
    ],
  },
  {
    product: 'Bitbucket Data Center',
    settings: { include: ['scm/**'] },
    path: 'scm/~alice/net.git',
    urls: [`https://${HOST}/scm/~alice/net.git`, `ssh://git@${HOST}:7999/~alice/net.git`],
  },
  {
    product: 'Gerrit',
    settings: { url: `https://${HOST}/a/`, aliases: [{ prefix: `ssh://ci@${HOST}:29418/` }] },
    path: 'a/net',
    urls: [`https://${HOST}/net`, `https://${HOST}/a/net`, `ssh://ci@${HOST}:29418/net`],
  },
]

describe.runIf(findGitHttpBackend())('git hosts', () => {
  test.each(HOSTS)('$product: all clone URLs lead to one copy, which survives a restart', async (each) => {
    await using forge = await FakeGitForge.start(each.host ?? HOST)
    await forge.publish([each.path])
    await using mirror = await startMirror(forge.options(each.settings))
    for (const url of each.urls) expect(await forge.checkOut(mirror, url), url).toBe('# one')
    await mirror.restart()
    const items = await listItems(mirror)
    expect(items).toHaveLength(1)
    expect(await run(mirror, 'explain', ...items, 'v1.0.0')).toContain('Clients get commit')
  })

  test('the private git host of docs/origins.md works, and bypasses the proxy of that page', async () => {
    await using forge = await FakeGitForge.start('git.acme.example')
    await (await forge.publish(['platform/network.git'])).commit({ 'main.tf': '# two' }, { annotated: 'v1.2.0' })
    forge.requiredLogin = 'Bearer sesame'
    const { address = '', caPem = '' } = forge.options().origin ?? {}
    const port = Number(address.split(':')[1])
    await using proxy = await startForwardProxy(port)
    await using files = await TempSourceDirectory.create({ 'git-token': 'sesame\n', 'acme-ca.pem': caPem })
    resolveNamesTo('127.0.0.1')
    const read = (language: string, heading: string) =>
      readDocsCodeBlocks('origins.md', language, heading)
        .join('')
        .replaceAll('git.acme.example', `git.acme.example:${port}`)
        .replaceAll('proxy.acme.example:3128', `127.0.0.1:${proxy.port}`)
        .replaceAll('./', `${files.path}/`)
    const config = parse(read('yaml', 'A private git host') + read('yaml', 'Proxies'))
    await using mirror = await startMirror(forge.options({}, config))
    const [, ...args] = read('sh', 'A private git host').trim().replaceAll("'", '').split(' ')
    expect(await run(mirror, ...args)).toMatch(/^warm done .* 1 fetched/m)
    expect(proxy.requests).toEqual([])
  })

  test('warm follows aliases, and reports the sources that git would not send to the mirror', async () => {
    await using forge = await FakeGitForge.start(HOST)
    await forge.publish(['scm/acme/net.git'])
    const aliases = [{ prefix: `https://alice@${HOST}/` }]
    await using mirror = await startMirror(forge.options({ include: ['scm/**'], aliases }))
    const urls = [
      `ssh://git@${HOST}:7999/acme/net.git`,
      `https://alice@${HOST}/scm/acme/net.git`,
      `https://planted@${HOST}/scm/acme/net.git`,
      `ssh://git@${HOST}:2222/scm/acme/net.git`,
    ]
    const modules = urls.map((url, index) => `module "m${index}" { source = "git::${url}?ref=v1.0.0" }\n`)
    await using root = await TempSourceDirectory.create({ 'main.tf': modules.join('') })
    const report = await run(mirror, 'warm', root.path, '--no-strict')
    expect(Array.from(report.matchAll(/main\.tf:(\d): .* bypasses the mirror/g), ([, line]) => line)).toEqual([
      '3',
      '4',
    ])
    expect(report).toContain(`Write it as git::https://${HOST}/scm/acme/net?ref=v1.0.0,`)
    expect(report).not.toContain('planted')
    expect(await listItems(mirror)).toEqual([`git::https://${HOST}/scm/acme/net`])
  })

  test.runIf(findSshd())('a repository on an ssh-only git server is served over https', async () => {
    await using forge = await FakeGitForge.start(HOST)
    await using ssh = await TestSshServer.start()
    const { path } = await forge.publish([])
    const url = `ssh://${userInfo().username}@127.0.0.1:${ssh.port}${dirname(path)}/`
    const hosts = { [`127.0.0.1:${ssh.port}`]: { sshKeyFile: ssh.keyFile, knownHostsFile: ssh.knownHostsFile } }
    await using mirror = await startMirror(forge.options({ url, address: `127.0.0.1:${ssh.port}` }, { hosts }))
    expect(await forge.checkOut(mirror, url + path.slice(dirname(path).length + 1))).toBe('# one')
  })

  test.each([
    ['is missing', {}],
    ['is rejected', { token: 'expired' }],
  ])('if the token for a git host %s, the error is not about a prompt', async (_, credentials) => {
    await using forge = await FakeGitForge.start(HOST)
    await forge.publish(['acme/net.git'])
    forge.requiredLogin = 'Bearer planted'
    await using mirror = await startMirror(forge.options({}, credentials))
    const { stdout, stderr } = await runAdminCommand(mirror, 'warm', `git::${URL}?ref=v1.0.0`)
    expect(stdout + stderr).toContain(`set or check the credentials in hosts.${HOST}`)
    expect(stdout + stderr + mirror.logText).not.toMatch(/askpass|prompt/)
  })

  test.each([403, 503, ...repetitions(400, 404)])(
    'a token that a git host echoes with status %i is redacted',
    async (status) => {
      await using forge = await FakeGitForge.start(HOST)
      const encoded = btoa('x-access-token:planted')
      forge.failure = { status, text: `bad planted in Basic ${encoded}\n` }
      await using mirror = await startMirror(forge.options({}, { token: 'planted' }))
      const { stdout, stderr } = await runAdminCommand(mirror, 'warm', `git::${URL}?ref=v1.0.0`)
      const shown = stdout + stderr + (await forge.checkOut(mirror, URL)) + mirror.logText
      for (const secret of ['planted', encoded]) expect(shown).not.toContain(secret)
      expect(shown).toContain('bad (redacted) in Basic (redacted)')
    },
  )

  test.each([
    ['bitbucket.org', 'ATCTT-planted', `Basic ${btoa('x-token-auth:ATCTT-planted')}`],
    ['bitbucket.org', 'ATATT-planted', `Basic ${btoa('x-bitbucket-api-token-auth:ATATT-planted')}`],
    [HOST, 'planted', 'Bearer planted'],
  ])(
    '%s gets the token %s in the format that it requires, and later requests use only that format',
    async (host, token, login) => {
      await using forge = await FakeGitForge.start(host)
      await forge.publish(['acme/net.git'])
      forge.requiredLogin = login
      await using mirror = await startMirror(forge.options({}, { token }))
      expect(await forge.checkOut(mirror, `git@${host}:acme/net.git`)).toBe('# one')
      forge.logins.length = 0
      await forge.checkOut(mirror, `git@${host}:acme/net.git`)
      expect(forge.logins).toEqual([login])
      expect(mirror.logText).not.toContain('planted')
    },
  )
})

describe.runIf(findGitHttpBackend())('commits on no branch', () => {
  test.each(['refs/pull/7/merge', 'refs/merge-requests/7/head', 'refs/changes/07/107/1'])(
    'the ref %s can be fetched by name and by commit ID, and tracks changes at the origin',
    async (ref) => {
      await using forge = await FakeGitForge.start(HOST)
      const repository = await forge.publish(['acme/net.git'])
      await using mirror = await startMirror(forge.options())
      expect(await forge.checkOut(mirror, URL, { ref: await commitOnNoBranch(repository, '# first', ref) })).toBe(
        '# first',
      )
      for (const text of ['# second', '# third']) {
        await commitOnNoBranch(repository, text, ref)
        expect(await forge.checkOut(mirror, URL, { ref })).toBe(text)
      }
    },
  )

  test('unlisted github.com commits, which may be from a fork, are fetched only with commitsById: any', async () => {
    await using forge = await FakeGitForge.start('github.com')
    const repository = await forge.publish(['acme/net.git'])
    const pull = await commitOnNoBranch(repository, '# pull', 'refs/pull/7/head')
    const fork = await commitOnNoBranch(repository, '# fork')
    await using mirror = await startMirror(forge.options())
    const checkOut = (ref: string) => forge.checkOut(mirror, 'https://github.com/acme/net', { ref })
    expect(await checkOut(pull)).toBe('# pull')
    expect(await checkOut(fork)).toMatch(/not our ref.*git\.github\.com\.commitsById/)
    await mirror.reload(forge.options({ commitsById: 'any' }).config ?? {})
    expect(await checkOut(fork)).toBe('# fork')
  })

  test('concurrent fetches of different commits all succeed', async () => {
    await using forge = await FakeGitForge.start(HOST)
    const repository = await forge.publish(['acme/net.git'])
    const texts = ['# a', '# b', '# c', '# d']
    const commits: string[] = []
    for (const text of texts) commits.push(await commitOnNoBranch(repository, text))
    await using mirror = await startMirror(forge.options())
    expect(await Promise.all(commits.map((ref) => forge.checkOut(mirror, URL, { ref })))).toEqual(texts)
  })

  test('warm fetches a commit that is on no branch, and an export carries it to a sealed mirror', async () => {
    await using forge = await FakeGitForge.start(HOST)
    const ref = await commitOnNoBranch(await forge.publish(['acme/net.git']), '# loose')
    await using online = await startMirror(forge.options())
    await using sealed = await startMirror(forge.options({}, { mode: 'sealed' }))
    const file = join(online.directory, 'export.tar')
    await run(online, 'warm', ITEM, ref, '--no-strict')
    await run(online, 'export', file)
    await run(sealed, 'import', file)
    expect(await forge.checkOut(sealed, URL, { ref })).toBe('# loose')
    expect(
      String((await sealed.request(`/git/${HOST}/acme/net/info/refs?service=git-upload-pack`)).body),
    ).not.toContain(ref)
  })
})

describe.runIf(findGitHttpBackend())('repository names that differ in case', () => {
  test('case variants of a repository name share one copy, its pins, and its frozen tags after a purge', async () => {
    await using forge = await FakeGitForge.start(HOST)
    const repository = await forge.publish(['Acme/Net.git', 'acme/net.git'])
    await using mirror = await startMirror(forge.options({ include: ['acme/*'] }))
    await forge.checkOut(mirror, `https://${HOST}/Acme/Net.git`)
    await moveReleaseTag(repository)
    await run(mirror, 'pin', 'set', 'prod', ITEM)
    expect((await runAdminCommand(mirror, 'purge', ITEM, '--yes')).stdout).toContain('pinned')
    await run(mirror, 'pin', 'set', 'prod', `${ITEM}work`)
    await run(mirror, 'purge', ITEM, '--yes')
    await mirror.restart()
    expect(await forge.checkOut(mirror, URL)).toBe('# one')
    expect(await listItems(mirror)).toEqual([`git::https://${HOST}/Acme/Net`])
    await run(mirror, 'refresh', ITEM, 'v1.0.0', '--accept')
    expect(await forge.checkOut(mirror, URL)).toBe('# moved')
  })

  test('case variants are separate repositories on a case-sensitive host, and stay so once both are cached', async () => {
    await using forge = await FakeGitForge.start(HOST)
    await forge.publish(['acme/net.git'], '# lower')
    await forge.publish(['acme/NET.git'], '# upper')
    await using mirror = await startMirror(forge.options())
    for (const caseSensitive of [true, false]) {
      await mirror.reload(forge.options({ caseSensitive }).config ?? {})
      expect(await forge.checkOut(mirror, URL)).toBe('# lower')
      expect(await forge.checkOut(mirror, URL.replace('net', 'NET'))).toBe('# upper')
    }
  })
})

test.runIf(findGitHttpBackend())('a renamed repository is served only to callers who may use both names', async () => {
  await using forge = await FakeGitForge.start(HOST)
  await forge.publish(['acme/net.git', 'red/net.git'])
  const tokens = {
    red: createTokenConfig('red', { policy: 'red' }),
    blue: createTokenConfig('blue', { policy: 'blue' }),
  }
  const policies = { red: { git: {} }, blue: { git: { exclude: [`${HOST}/red/*`] } } }
  await using mirror = await startMirror(forge.options({}, { auth: { tokens }, policies }))
  const checkOut = (team: string) => forge.checkOut(mirror, URL, { token: getTestToken(team) })
  expect(await checkOut('blue')).toBe('# one')
  forge.redirects.set('acme/net.git', 'red/net.git')
  const denial = await checkOut('blue')
  expect(denial).toContain(`does not serve ${HOST}/acme/net`)
  expect(denial).not.toContain('red/net')
  expect(await checkOut('red')).toBe('# one')
  await mirror.restart()
  forge.requiredLogin = 'nobody has this'
  expect(await checkOut('blue')).toContain('does not serve')
  forge.requiredLogin = undefined
  forge.redirects.clear()
  expect(await checkOut('blue')).toBe('# one')
})
