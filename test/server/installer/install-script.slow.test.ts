import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readdir, readFile, readlink, rm, symlink, utimes, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { waitForProcessResult } from '../../client/laptop.ts'
import { readAdminToken } from '../../fixtures/admin-client.ts'
import { type SpawnedMirror, spawnMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { startReverseProxy } from '../../fixtures/reverse-proxy.ts'
import { createTestCa } from '../../fixtures/tls-fixture.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { BASE_ENV } from '../../programs.ts'
import { copyProgramWithSmallNode } from './small-node.ts'

/**
 * These machines report a different CPU type than the mirror's, so they use the Node.js on their PATH. That saves a
 * large download.
 */

let directory: string
let program: readonly [string, string]
let origin: TestOrigin
let mirror: SpawnedMirror
let script: string
/** The script of another release: the archive differs by the mirror's name. */
let nextScript: string
let home: string

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-install-'))
  // Node.js caches compiled code by path, so every test gets its new home in the same place.
  home = join(directory, "it's home")
  program = await copyProgramWithSmallNode(join(directory, 'program'))
  origin = await startOrigin()
  mirror = await spawnMirror({ origin, program })
  script = (await mirror.request('/install.sh')).body.toString()
  nextScript = (await mirror.request('/install.sh', byIpAddress())).body.toString()
})
afterAll(async () => {
  for (const each of [mirror, origin]) await each[Symbol.asyncDispose]()
  await rm(directory, { recursive: true })
})
beforeEach(async () => {
  await mkdir(join(home, 'tools'), { recursive: true })
  await addTool('uname', 'case $1 in -s) echo Linux ;; *) echo s390x ;; esac')
  await addTool('sleep', '')
  await symlink(process.execPath, join(home, 'tools/node'))
})
afterEach(() => rm(home, { recursive: true }))

const byIpAddress = () => ({ headers: { host: `127.0.0.1:${new URL(mirror.url).port}` } })
const addTool = (name: string, body: string) =>
  writeFile(join(home, 'tools', name), `#!/bin/sh\n${body}\n`, { mode: 0o755 })
const listReleases = () => readdir(join(home, 'bin/.terramirror'))
const activeRelease = async () => dirname(await readlink(join(home, 'bin/terramirror'))).split('/')[1]

function start(command: string, args: string[], env: NodeJS.ProcessEnv = {}) {
  const PATH = `${home}/bin:${home}/tools:/usr/bin:/bin`
  return spawn(command, args, { cwd: home, env: { HOME: home, TMPDIR: directory, PATH, ...env }, detached: true })
}

function startInstall(text: string, ...args: string[]) {
  const child = start('sh', ['-s', '--', ...args])
  child.stdin.on('error', () => undefined).end(text)
  return child
}

const install = (text = script, ...args: string[]) => waitForProcessResult(startInstall(text, 'bin', ...args))
const terramirror = (args: string[], env?: NodeJS.ProcessEnv) => waitForProcessResult(start('terramirror', args, env))

/** Serves the package of `nextScript` over http. `respond` may damage it. */
async function startRelay(respond: (archive: Buffer, attempt: number) => Buffer | undefined) {
  const { body } = await mirror.request('/install/terramirror.tgz', byIpAddress())
  let attempts = 0
  const server = createServer((_, outgoing) => {
    const bytes = respond(body, ++attempts)
    outgoing.writeHead(200, { 'Content-Length': body.length, Connection: 'close' })
    if (bytes === undefined) outgoing.write(body.subarray(0, 1_000))
    else outgoing.end(bytes)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    server,
    args: ['--mirror', `http://127.0.0.1:${(server.address() as AddressInfo).port}`],
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}

describe.runIf(hasPrograms('curl'))('install.sh', () => {
  test("installs a CLI that knows its mirror's URL and CA, also for the admin API", async () => {
    const { code, stderr } = await install()
    expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringContaining(`as ${home}/bin/terramirror.`) })
    mirror.clearLog()
    expect(await terramirror(['exec', '--', 'true'])).toMatchObject({ code: 0 })
    await expect.poll(() => mirror.logText).toContain('/v1/client')
    const env = { TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(mirror) }
    expect(await terramirror(['stats', '--server', mirror.adminUrl], env)).toMatchObject({ code: 0 })
    expect((await terramirror(['logout'])).stdout).toContain(mirror.url)
  })

  test('does not apply the installed CA to another mirror that TERRAMIRROR_URL names', async () => {
    await install()
    const { code, stderr } = await terramirror(['exec', '--', 'true'], {
      TERRAMIRROR_URL: `https://${byIpAddress().headers.host}/`,
    })
    expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining('127.0.0.1') })
    expect(stderr).toContain('is not trusted')
  })

  test('downloads nothing on a second run, but repairs a damaged installation', async () => {
    await install()
    expect((await install()).stderr).not.toContain('downloading')
    await rm(join(home, 'bin/.terramirror', `${await activeRelease()}`, 'lib/dist/main-exec.js'))
    expect(await install()).toMatchObject({ code: 0, stderr: expect.stringContaining('downloading') })
    expect(await terramirror(['--version'])).toMatchObject({ code: 0 })
  })

  test('upgrades in place, and deletes the old release only days after it was replaced', async () => {
    await install()
    const [first] = await listReleases()
    const age = () => utimes(join(home, 'bin/.terramirror', `${first}`), 0, 0)
    await age()
    expect(await waitForProcessResult(startInstall(nextScript))).toMatchObject({ code: 0 })
    expect(await activeRelease()).not.toBe(first)
    expect(await listReleases()).toContain(first)
    await age()
    const own = join(home, 'bin/.terramirror/work.yaml')
    await writeFile(own, '').then(() => utimes(own, 0, 0))
    await install(nextScript)
    expect(await listReleases()).toEqual([await activeRelease(), 'work.yaml'])
  })

  test.runIf(hasPrograms('wget'))('prefers wget to the curl of Snap, which cannot write everywhere', async () => {
    await mkdir(join(home, 'snap/bin'), { recursive: true })
    await symlink('/bin/false', join(home, 'snap/bin/curl'))
    const child = start('sh', ['-c', 'PATH=$HOME/snap/bin:$PATH; sh -s bin'])
    child.stdin.end(script)
    expect(await waitForProcessResult(child)).toMatchObject({ code: 0 })
  })

  test.each([
    ['Mirror.corp.test', { no_proxy: 'other.test, CORP.test' }, 'none'],
    ['mirror.corp.test:8443/path', { NO_PROXY: '*.corp.test' }, 'none'],
    ['mirror.corp.test', { no_proxy: '.corp.test:443' }, 'none'],
    ['mirror.corp.test', { no_proxy: '*' }, 'none'],
    ['127.1.2.3:8443', { no_proxy: '127.0.0.0/15' }, 'none'],
    ['[::1]', { no_proxy: '::1' }, 'none'],
    ['127.1.2.3', { no_proxy: '127.0.0.0/16' }, 'set'],
    ['mirror.corp.test', { no_proxy: 'orp.test,,corp.test:80,127.0.0.0/8' }, 'set'],
  ])('applies no_proxy to downloads: for the host %s with %j, the proxy is %s', async (host, env, proxy) => {
    await addTool('curl', 'echo "proxy: $(printenv http_proxy || echo none)" >&2; exit 1')
    const child = start('sh', ['-s', 'bin', '--mirror', `https://${host}`], { ...env, http_proxy: 'set' })
    child.stdin.end(script)
    expect((await waitForProcessResult(child)).stderr).toContain(`proxy: ${proxy}`)
  })

  test('reports a redirect as a redirect, not as a damaged archive', async () => {
    await using moved = createServer((_, outgoing) => outgoing.writeHead(301, { Location: mirror.url }).end())
    await once(moved.listen(0, '127.0.0.1'), 'listening')
    const { stderr } = await install(script, '--mirror', `http://127.0.0.1:${(moved.address() as AddressInfo).port}`)
    expect(stderr).toMatch(/redirects.*by another URL/s)
  })

  describe.runIf(hasPrograms('busybox', 'wget')).each(['curl', 'GNU wget', 'BusyBox'])('with %s', (downloader) => {
    const PASSWORD = 'hunter@ #?%zz%2Fhunter'

    /** Installs through a reverse proxy that responds with `status` unless it gets the password. */
    async function installWithPassword(status: number, password = PASSWORD) {
      const { body } = await mirror.request('/install/terramirror.tgz', byIpAddress())
      const logins = new Set<string>()
      await using proxy = createServer(({ headers: { authorization } }, outgoing) => {
        if (authorization) logins.add(atob(authorization.slice('Basic '.length)))
        const challenge = { 'WWW-Authenticate': 'Basic realm="mirror"', Connection: 'close' }
        outgoing.writeHead(authorization && status === 401 ? 200 : status, challenge).end(body)
      })
      await once(proxy.listen(0, '127.0.0.1'), 'listening')
      await mkdir(join(home, 'snap/bin'), { recursive: true })
      if (downloader !== 'curl') await symlink('/bin/false', join(home, 'snap/bin/curl'))
      if (downloader === 'BusyBox') await addTool('wget', 'exec busybox wget "$@"')
      const url = `http://ci:${password}@127.0.0.1:${(proxy.address() as AddressInfo).port}`
      const child = start('sh', ['-c', 'PATH=$HOME/snap/bin:$PATH; sh -s bin --mirror "$0"', url])
      child.stdin.end(nextScript)
      const { code, stdout, stderr } = await waitForProcessResult(child)
      expect(stdout + stderr).not.toContain('hunter')
      return { code, stderr, logins: [...logins] }
    }

    test.runIf(downloader !== 'BusyBox')('sends a password with odd characters, and never prints it', async () => {
      expect(await installWithPassword(401)).toMatchObject({ code: 0, logins: ['ci:hunter@ #?%zz/hunter'] })
      expect((await terramirror(['exec', '--help'])).stdout).not.toContain('hunter')
    })

    test.runIf(downloader === 'BusyBox').each([
      [200, 0, 'installed'],
      [401, 1, 'install curl'],
    ])('sends no password: after HTTP %i, it exits with %i and says "%s"', async (status, code, text) => {
      expect(await installWithPassword(status)).toEqual({ code, stderr: expect.stringContaining(text), logins: [] })
    })

    test.each([PASSWORD, 'hunter/hunter', 'hunter\nhunter'])(
      'fails without printing the password %j',
      async (password) => {
        expect(await installWithPassword(404, password)).toMatchObject({ code: 1 })
      },
    )
  })

  test.each([
    [['--mirror=https://ci:hunter@localhost:1']],
    [['https://ci:hunter@localhost:1']],
    [['--mirror', 'https://ci:hunter', 'hunter@localhost:1']],
    [['--ca-file', 'https://ci:hunter@localhost:1']],
  ])('rejects the arguments %j without printing the password', async (args) => {
    const { code, stderr } = await waitForProcessResult(startInstall(script, ...args))
    expect(code).toBeGreaterThan(0)
    expect(stderr).not.toContain('hunter')
  })

  test('works with a .curlrc that adds the headers to the output', async () => {
    await writeFile(join(home, '.curlrc'), 'include\n')
    expect(await install()).toMatchObject({ code: 0 })
  })

  test('succeeds when several jobs run the script concurrently', async () => {
    const runs = await Promise.all([install(), install(), install()])
    expect(runs.map(({ code }) => code)).toEqual([0, 0, 0])
    expect(await listReleases()).toEqual([await activeRelease()])
    expect(await terramirror(['--version'])).toMatchObject({ code: 0 })
  })

  test('installs nothing if the script is truncated at any line', async () => {
    const lineCount = script.trimEnd().split('\n').length
    const loop = `for count in $(seq ${lineCount - 1}); do printf %s "$1" | head -n $count | sh -s bin; done`
    const { stderr } = await waitForProcessResult(start('sh', ['-c', loop, 'sh', script]))
    expect(stderr).toMatch(/syntax error/i)
    expect(await readdir(home)).toEqual(['tools'])
  })

  test.each([
    ['a changed archive', (archive: Buffer) => Buffer.from(archive).fill(0, 5_000, 5_001), 'this script expects'],
    ['half an archive', (archive: Buffer) => archive.subarray(0, archive.length / 2), 'curl: (18)'],
  ])('rejects %s, and leaves the installed CLI unchanged', async (_, damage, reason) => {
    await install()
    const before = await listReleases()
    using relay = await startRelay(damage)
    expect(await install(nextScript, ...relay.args)).toMatchObject({ code: 1, stderr: expect.stringContaining(reason) })
    expect([await listReleases(), [await activeRelease()]]).toEqual([before, before])
    expect(await terramirror(['exec', '--', 'true'])).toMatchObject({ code: 0 })
  })

  test('keeps the previous mirror if it is given a URL that does not respond, has no scheme, or is empty', async () => {
    await install()
    for (const url of ['https://localhost:1/', 'localhost', ''])
      expect(await install(script, '--mirror', url), url).toMatchObject({ code: 1 })
    expect(await terramirror(['exec', '--', 'true'])).toMatchObject({ code: 0 })
  })

  test('copies no private key from the CA file', async () => {
    const { cert, key } = await (await createTestCa()).issue(['localhost'])
    await writeFile(join(home, 'both.pem'), `${key}\n${cert}`)
    await install(script, '--ca-file', 'both.pem')
    const files = ['given-ca.pem', 'lib/mirror/ca.pem'].map(async (name) =>
      readFile(join(home, 'bin/.terramirror', `${await activeRelease()}`, name), 'utf8'),
    )
    for (const text of await Promise.all(files))
      expect([text.includes(cert.trim()), text.includes('PRIVATE')]).toEqual([true, false])
  })

  test('retries the download if a replica serves an archive with another checksum', async () => {
    using relay = await startRelay((archive, attempt) => (attempt < 3 ? Buffer.alloc(archive.length) : archive))
    expect(await install(nextScript, ...relay.args)).toMatchObject({ code: 0 })
  })

  test.each([
    ['SIGINT', 1],
    ['SIGKILL', 2],
  ] as const)('%s during a download leaves the previously installed CLI working', async (signal, entries) => {
    await install()
    using relay = await startRelay(() => undefined)
    const child = startInstall(nextScript, ...relay.args)
    await once(relay.server, 'request')
    process.kill(-Number(child.pid), signal)
    await waitForProcessResult(child)
    expect(await listReleases()).toHaveLength(entries)
    expect(await terramirror(['exec', '--', 'true'])).toMatchObject({ code: 0 })
    expect(await install(nextScript)).toMatchObject({ code: 0 })
  })

  test.each([
    ['Linux', 'offline package'],
    ['Darwin', 'brew install node'],
    ['MINGW64_NT-10.0', 'npm install --global'],
  ])('prints installation advice on %s if there is no usable Node.js', async (system, line) => {
    await rm(join(home, 'tools/node'))
    await addTool('node', 'exit 1')
    await addTool('uname', `case $1 in -s) echo ${system} ;; *) echo s390x ;; esac`)
    expect(await install()).toMatchObject({ code: 1, stderr: expect.stringContaining(line) })
    expect(await readdir(join(home, 'bin')).catch(() => [])).not.toContain('terramirror')
  })

  test('warns if the install directory is not on the PATH, or another terramirror comes first', async () => {
    expect((await waitForProcessResult(startInstall(script, 'other'))).stderr).toContain(
      `export PATH="${home}/other:$PATH"`,
    )
    await mkdir(join(home, 'bin'))
    await writeFile(join(home, 'bin/terramirror'), '', { mode: 0o755 })
    expect((await waitForProcessResult(startInstall(script, 'tools'))).stderr).toContain(
      `${home}/bin/terramirror comes first`,
    )
  })

  test("reports replacing another installation's symlink, and a copied launcher names what is missing", async () => {
    await mkdir(join(home, 'bin'))
    await symlink('/opt/terramirror/terramirror', join(home, 'bin/terramirror'))
    expect((await install()).stderr).toContain('replacing the link to /opt/terramirror/terramirror')
    await addTool('copy', await readFile(join(home, 'bin/terramirror'), 'utf8'))
    expect(await waitForProcessResult(start('copy', []))).toMatchObject({
      code: 127,
      stderr: expect.stringContaining('.terramirror'),
    })
  })

  test('remembers --mirror and --ca-file for later runs, behind a reverse proxy with a path prefix', async () => {
    await using plain = await spawnMirror({ origin, program, config: { listen: { port: 0, tls: 'off' } } })
    await using proxy = await startReverseProxy({ prefix: '/mirror', target: plain.url })
    await writeFile(join(home, 'company.pem'), proxy.caPem)
    const text = (await plain.request('/install.sh', { headers: { host: new URL(proxy.url).host } })).body.toString()
    const forwarded = { headers: { host: 'mirror.example.test', 'x-forwarded-proto': 'https' } }
    expect((await plain.request('/install.sh', forwarded)).body.toString()).toContain("='https://mirror.example.test/'")
    expect(await install(text)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('--mirror URL --ca-file FILE'),
    })
    expect(await install(text, '--mirror', proxy.url, '--ca-file', 'company.pem')).toMatchObject({ code: 0 })
    await rm(join(home, 'company.pem'))
    expect(await install(text)).toMatchObject({ code: 0, stderr: expect.stringContaining(proxy.url) })
    expect(await terramirror(['exec', '--', 'true'])).toMatchObject({ code: 0 })
  })

  test("also trusts the system's CAs, as needed for a reverse proxy in front of a mirror with its own CA", async () => {
    await writeFile(join(home, 'system.pem'), mirror.caPem)
    const env = { SSL_CERT_FILE: join(home, 'system.pem') }
    const child = start('sh', ['-s', 'bin'], env)
    child.stdin.end(script.replace(mirror.caPem, (await createTestCa()).caPem))
    expect(await waitForProcessResult(child)).toMatchObject({ code: 0 })
    expect(
      await readFile(join(home, 'bin/.terramirror', `${await activeRelease()}`, 'lib/mirror/ca.pem'), 'utf8'),
    ).not.toBe(mirror.caPem)
    expect(await terramirror(['exec', '--', 'true'], env)).toMatchObject({ code: 0 })
  })
})

test.runIf(hasPrograms('npm'))(
  "npm installs the CLI from the mirror without a registry, and the CLI knows the mirror's URL",
  async () => {
    await writeFile(join(home, 'ca.pem'), mirror.caPem)
    const flags = ['--global', '--prefix', home, '--cafile', 'ca.pem', '--registry', 'http://127.0.0.1:9', '--no-audit']
    const npm = start('npm', ['install', ...flags, `${mirror.url}install/terramirror.tgz`], BASE_ENV)
    const { code, stderr } = await waitForProcessResult(npm)
    expect(code, stderr).toBe(0)
    expect(await readdir(join(home, 'lib/node_modules/terramirror/node_modules'))).toEqual(['eckey-utils', 'openpgp'])
    mirror.clearLog()
    expect(await terramirror(['exec', '--', 'true'])).toMatchObject({ code: 0 })
    await expect.poll(() => mirror.logText).toContain('/v1/client')
  },
)
