import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import manifest from '../../package.json' with { type: 'json' }
import { SERVER_NODE_ENVIRONMENT } from '../../src/base/runtime/bundled-node.ts'
import { readDocsCodeBlocks } from '../docs/guide.ts'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { hasPrograms } from '../prerequisites.ts'
import { shellQuote } from '../programs.ts'
import { type BuiltImage, buildImage } from './image-build.ts'
import { ARBITRARY_UID, canUseMountNamespaces } from './process-isolation.ts'

/*
 * The image, built by buildah and started as an engine would start it. Takes minutes, root and the registries of Debian
 * and npm: run by `npm run test:image`.
 */

const run = promisify(execFile)
const MINUTE = 60_000
const REVISION = '0123456789abcdef0123456789abcdef01234567'
const canBuild = canUseMountNamespaces && hasPrograms('buildah', 'debootstrap', 'curl', 'ip')
const [USUAL_COMMANDS = '', ADMIN_COMMANDS = '', BUILD_COMMAND = ''] = readDocsCodeBlocks(
  'install.md',
  'sh',
  'Container image',
).map((block) => block.replaceAll(/\s*(\\\n|# .*)\s*?/g, '').trim())

describe.runIf(canBuild)('the container image, built from a clone with umask 077', () => {
  let directory: string
  let image: BuiltImage

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'test-image-'))
    const args = ` --build-arg VERSION=1.2.3 --build-arg REVISION=${REVISION} .`
    image = await buildImage(BUILD_COMMAND.replace(/ \.$/, args), directory)
  }, 30 * MINUTE)
  afterAll(async () => {
    await image?.[Symbol.asyncDispose]()
    await rm(directory, { recursive: true, force: true })
  }, 5 * MINUTE)

  /** The start of a command that runs below `root` with the image's variables and working directory. */
  function asUser(user: string, root: string): [string, ...string[]] {
    const { WorkingDir, Env } = image.config
    return ['chroot', `--userspec=${user}`, '--groups=0', root, 'env', '-i', '-C', WorkingDir, ...Env]
  }

  /** Wraps a command to run in the image, which is read-only except for one volume. */
  function inside(user: string, volume: string, at: string, command: readonly string[]): [string, ...string[]] {
    const script = `
      ip link set lo up 2>/dev/null; (umask 022 && mkdir -p "$1$3") && mount --bind "$1" "$1" &&
      mount --bind "$2" "$1$3" && mount --bind /dev "$1/dev" && mount -t proc proc "$1/proc" &&
      mount -o remount,bind,ro "$1" && exec "\${@:4}"`
    return ['bash', '-c', script, 'bash', image.root, volume, at, ...asUser(user, image.root), ...command]
  }

  /** A new volume gets the owner and the mode of the image's directory. */
  async function makeVolume(): Promise<string> {
    const volume = await mkdtemp(join(directory, 'volume-'))
    await run('cp', ['-aT', join(image.root, 'data'), volume])
    return volume
  }

  /** Starts the container of the `docker run` among these commands, and runs the others without a pause. */
  async function followManual(commands: string) {
    const { User, Entrypoint, Cmd } = image.config
    const [, args] = /^docker run .* terramirror(?: (.+))?$/m.exec(commands) ?? expect.unreachable(commands)
    const command = inside(User, await makeVolume(), '/data', [...Entrypoint, ...(args?.split(' ') ?? Cmd)])
    const child = spawn('unshare', ['--mount', '--net', '--pid', '--fork', '--kill-child', ...command])
    onTestFinished(() => void child.kill('SIGKILL'))
    const log = text(child.stderr)
    const banner = text(child.stdout)
    const readPid = async () => (await readFile(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8')).trim()
    // `docker run -d` returns as soon as the entry point runs.
    await expect.poll(async () => readFile(`/proc/${await readPid()}/comm`, 'utf8')).toBe('tini\n')
    const pid = await readPid()
    // Changing the user cancels --kill-child.
    onTestFinished(() => void (child.exitCode === null && process.kill(Number(pid), 'SIGKILL')))
    const enter = async (...words: string[]) =>
      (await run('nsenter', ['--target', pid, '--net', ...words], { cwd: directory })).stdout
    const inContainer = ['--mount', '--pid', '--root', ...asUser(User, '/')]
    const exec = (...words: string[]) => enter(...inContainer, ...words)
    const dockerExec = ['nsenter', '--target', pid, ...inContainer].map(shellQuote).join(' ')
    const docker = `docker() { if [ "$1" = exec ]; then ${dockerExec} "\${@:3}"; fi; }`
    const output = await enter('bash', '-ec', `${docker}\n${commands}`)
    // Like a published port, this address does not reach a listener on 127.0.0.1.
    const options = ['-fsS', '--noproxy', '*', '--connect-to', '::127.0.0.2:', '--cacert', 'terramirror-ca.pem']
    const curl = (...words: string[]) => enter('curl', ...options, ...words)
    return { child, pid: Number(pid), banner, log, output, exec, curl }
  }

  test('contains the application and public CA certificates, but no build tools', async () => {
    const { root } = image
    expect((await readdir(join(root, 'app'))).sort()).toEqual([
      'CHANGELOG.md',
      'CONTRIBUTING.md',
      'LICENSE',
      'README.md',
      'SECURITY.md',
      'THIRD-PARTY-LICENSES.txt',
      'config.example.yaml',
      'deploy',
      'dist',
      'docs',
      'node_modules',
      'package.json',
      'sbom.cdx.json',
    ])
    expect(await readdir(join(root, 'app/deploy'))).toEqual(['config.schema.json'])
    const docs = await readdir(join(root, 'app/docs'), { recursive: true })
    expect(docs).toContain('internals/adr/README.md')
    expect(docs).not.toContain('runbook.md')
    expect((await readdir(join(root, 'app/node_modules'))).sort()).toEqual(['eckey-utils', 'openpgp'])
    expect((await run('chroot', ['--userspec=65532:0', root, 'terramirror', '--help'])).stdout).toContain('serve')
    expect(await readFile(join(root, 'etc/ssl/certs/ca-certificates.crt'), 'utf8')).toContain('BEGIN CERTIFICATE')
    expect(await readdir(join(root, 'var/lib/apt/lists'))).toEqual([])
    const data = await stat(join(root, 'data'))
    expect([data.uid, data.gid, data.mode & 0o777]).toEqual([65532, 0, 0o775])
    const { stdout } = await run('chroot', ['--userspec=65532:0', root, 'id', '-un'])
    expect(stdout).toBe('terramirror\n')
  })

  test('lets every user read the application and its configuration', async () => {
    const paths = ['app', 'etc/terramirror', 'etc/terramirror-defaults.yaml']
    const { stdout } = await run('find', [...paths, '!', '-perm', '-a=rX'], { cwd: image.root })
    expect(stdout).toBe('')
  })

  test('has the user, volume, port and labels that deployments rely on', async () => {
    expect(image.config).toMatchObject({
      User: '65532:0',
      WorkingDir: '/etc/terramirror',
      StopSignal: 'SIGTERM',
      Env: expect.arrayContaining(Object.entries(SERVER_NODE_ENVIRONMENT).map((pair) => pair.join('='))),
      Labels: {
        'org.opencontainers.image.title': 'Terramirror',
        'org.opencontainers.image.version': '1.2.3',
        'org.opencontainers.image.revision': REVISION,
      },
    })
    expect(image.config).toHaveProperty('Volumes', { '/data': {} })
    expect(image.config).toHaveProperty('ExposedPorts', { '8443/tcp': {} })
    const { stdout } = await run('chroot', [image.root, 'terramirror', '--version'])
    expect(stdout).toMatch(new RegExp(`${manifest.version}.*${REVISION.slice(0, 12)}`))
  })

  test("runs the manual's commands as PID 1 on a read-only root, is healthy, and stops on SIGTERM", async () => {
    const { child, pid, banner, log, output, exec, curl } = await followManual(USUAL_COMMANDS)
    expect(output).toMatch(/^packages +0/m)
    expect(await curl('https://localhost:8443/install.sh')).toMatch(/^#!/)
    expect(await curl('https://localhost:8443/docs/install.md')).toContain('Container image')
    await expect(curl('https://localhost:8444/console/')).rejects.toMatchObject({ code: 7 })
    await exec(...image.config.Healthcheck.Test.slice(1))
    expect(await exec('git', '--version')).toMatch(/^git version 2/)
    const bundle = await exec('cat', '/data/trust/ca-bundle.pem')
    expect(bundle.match(/BEGIN CERTIFICATE/g)?.length).toBeGreaterThan(100)
    process.kill(pid, 'SIGTERM')
    expect(await once(child, 'exit')).toEqual([0, null])
    expect(await banner).toContain('https://localhost:8443/providers/')
    expect(await log).toContain('"msg":"stopped"')
  })

  test('serves the console and the admin API to the host if it is started as the manual says', async () => {
    const commands = USUAL_COMMANDS.replace(/^docker run .*/m, ADMIN_COMMANDS)
    const { output, exec, curl } = await followManual(commands)
    expect(await curl('--no-fail', '--location', 'https://localhost:8444/console/')).toContain('<form')
    const token = ['--header', `Authorization: Bearer ${output.split('\n')[0]}`]
    expect(JSON.parse(await curl(...token, 'https://localhost:8444/admin/api/v1/jobs'))).toMatchObject({ items: [] })
    await exec(...image.config.Healthcheck.Test.slice(1))
  })

  test('serves a provider and the installer as an arbitrary UID, on a volume that another user owns', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const volume = await makeVolume()
    const command = image.config.Entrypoint
    const program = ['unshare', '--mount', ...inside(`${ARBITRARY_UID}:0`, volume, volume, command)] as [
      string,
      ...string[],
    ]
    await using mirror = await spawnMirror({ origin, directory: volume, program })
    // SIGKILL would end only tini.
    await using _stop = { [Symbol.asyncDispose]: async () => void (await mirror.stopWith('SIGTERM')) }
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status, mirror.logText).toBe(200)
    const hashes = async () => (await mirror.version('acme/widget', '1.0.0')).json().archives.linux_amd64.hashes
    await expect.poll(hashes, { timeout: MINUTE }).toEqual([expect.any(String), expect.stringMatching(/^h1:/)])
    const script = (await mirror.request('/install.sh')).body.toString()
    expect(script.match(/_sha256='[0-9a-f]{64}'/g)).toHaveLength(3)
  })
})
