import { execFileSync } from 'node:child_process'
import { mkdtempDisposable, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { populateClientConfigDir } from '../../../src/server/startup/client-files.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { BASE_ENV } from '../../programs.ts'

test('a reload adds a new origin to the CLI configuration in clientConfigDir', async () => {
  await using origin = await startOrigin()
  const config = { clientConfigDir: './client', listen: { port: await freePort(), tls: 'off' } }
  await using mirror = await startMirror({ origin, config })
  await mirror.reload({ ...config, origins: { 'new.example.test': {} } })
  const text = await readFile(join(mirror.directory, 'client/cli.tfrc'), 'utf8')
  expect(text).toContain(`"http://127.0.0.1:${config.listen.port}/v1/modules/new.example.test/"`)
})

test.each([
  ['./client', 'auto', 'tls: off'],
  ['./config.yaml/client', 'off', 'clientConfigDir: cannot write to'],
])('startup fails if clientConfigDir %s is unusable with tls: %s', async (clientConfigDir, tls, message) => {
  await using origin = await startOrigin()
  const config = { clientConfigDir, listen: { port: await freePort(), tls } }
  await expect(startMirror({ origin, config })).rejects.toThrow(message)
})

describe.runIf(hasPrograms('git'))("a job's own git rule", () => {
  const HOSTS = {
    'git.test': {
      include: ['acme', 'deep', 'top/sub', 'scm/ops', 'old/team', 'A b', 'c%23d']
        .map((owner) => `${owner}/**`)
        .concat('part/tf-*', 'flat/*'),
      aliases: [{ prefix: 'https://git.test/old/', path: 'deep/' }],
    },
    'github.com': { include: ['acme/*'] },
    'all.test': { include: ['**'] },
    'dev.azure.com': { include: ['acme/**'] },
  }
  const JOB = 'https://job.test/'
  const STORE = 'store/git/0123456789abcdef/repo'

  /** Where git would fetch and push `PREFIX/net`, if the job has a rule for `rule`. Git connects to nothing. */
  async function resolve(prefix: string, rule: string, file: string, checkout = '.terraform/modules/m', name = 'net') {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'test-git-rules-'))
    const cwd = directory.path
    const set = [`clientConfigDir=${cwd}`, 'listen.tls=off', `git=${JSON.stringify(HOSTS)}`]
    await populateClientConfigDir(await loadConfig({ set, cwd, env: {} }))
    const env = { ...BASE_ENV, HOME: cwd, GIT_CONFIG_NOSYSTEM: '0', GIT_CONFIG_SYSTEM: join(cwd, file) }
    const git = (...args: string[]) => execFileSync('git', args, { cwd, env, encoding: 'utf8', stdio: 'pipe' })
    git('init', '--template=', checkout)
    git('config', '--global', `url.${JOB}.insteadOf`, rule)
    // Git rejects such a file as soon as any other file has a condition on remote URLs.
    git('config', '--file', 'remotes', 'remote.upstream.url', JOB)
    git('config', '--global', 'includeIf.gitdir:**.path', join(cwd, 'remotes'))
    // Terragrunt's content store fetches by URL.
    if (checkout === STORE) return [git('-C', checkout, 'ls-remote', '--get-url', `${prefix}/net`).trim()]
    git('-C', checkout, 'remote', 'add', 'origin', `${prefix}/${name}`)
    return git('-C', checkout, 'remote', '-v').match(/(?<=origin\t)\S+/g)
  }

  test.each([
    ['https://git.test', 'git.test'],
    ['https://git.test/acme', 'git.test/acme'],
    ['ssh://git@git.test/acme', 'git.test/acme'],
    ['git@git.test:deep', 'git.test/deep'],
    ['https://git.test/top/sub', 'git.test/top/sub'],
    ['https://git.test/A%20b', 'git.test/A%20b'],
    ['https://git.test/c%23d', 'git.test/c%23d'],
    ['ssh://git@git.test:7999/ops', 'git.test/scm/ops'],
    ['git@ssh.dev.azure.com:v3/acme', 'dev.azure.com/v3/acme'],
  ])('for %s leaves modules to the sidecar, and pushes to the host', async (prefix, path) => {
    const expected = [`http://127.0.0.1:8443/git/${path}/net`, `${prefix}/net`]
    for (const rule of [prefix, `${prefix}/`])
      for (const file of ['gitconfig', 'gitconfig-all']) expect(await resolve(prefix, rule, file)).toEqual(expected)
  })

  test.each([
    'git.test/part',
    'git.test/flat',
    'git.test/top',
    'git.test/acme-labs',
    'git.test/Acme',
    'git.test/deep/sub',
    'all.test/acme',
  ])('for %s wins, because include does not name that whole owner', async (owner) => {
    const prefix = `https://${owner}`
    for (const rule of [prefix, `${prefix}/`]) expect((await resolve(prefix, rule, 'gitconfig'))?.[0]).toContain(JOB)
  })

  test("for an owner at GitHub leaves Terragrunt's content store to the sidecar too", async () => {
    const owner = 'https://github.com/acme'
    expect(await resolve(owner, owner, 'gitconfig', STORE)).toEqual(['http://127.0.0.1:8443/git/github.com/acme/net'])
  })

  test('for an owner still fetches the subgroups that include leaves out', async () => {
    for (const rule of ['https://git.test/flat', 'https://git.test/flat/'])
      expect((await resolve('https://git.test/flat/sub', rule, 'gitconfig'))?.[0]).toContain(JOB)
    const [url] = (await resolve('https://git.test/deep/sub', 'https://git.test/deep/', 'gitconfig')) ?? []
    expect(url).toBe('http://127.0.0.1:8443/git/git.test/deep/sub/net')
  })

  test.each(['gitconfig', 'gitconfig-all'])('for an owner wins outside module directories with %s', async (file) => {
    expect((await resolve('https://git.test/acme', 'https://git.test/acme', file, 'own'))?.[0]).toContain(JOB)
  })

  test('does not change where an alias leads', async () => {
    const urls = await resolve('https://git.test/old/team', 'https://git.test/', 'gitconfig')
    expect(urls?.[0]).toBe('http://127.0.0.1:8443/git/git.test/deep/team/net')
  })
})
