// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are placeholders of the configuration
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmod, mkdir, mkdtemp, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { rootCertificates } from 'node:tls'
import { describe, expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { PROJECT_ROOT } from '../../../packaging/bundle.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { MIRROR_PROCESS_ENV } from '../../fixtures/mirror-fixture.ts'
import { canUseMountNamespaces } from '../../packaging/process-isolation.ts'
import { PROGRAM, QUOTED_PROGRAM, shellQuote } from '../../programs.ts'

const IMAGE_CONFIG = join(PROJECT_ROOT, 'packaging/files/image-config.yaml')
const MOUNT_DIRECTORY = 'mount --bind "$HOST" /etc/terramirror'
const LOOPBACK = ['listen.host=127.0.0.1', 'listen.port=0', 'listen.tls=off', 'admin=off']
const AUTH = `auth: { tokens: { ci: { sha256: ${'a'.repeat(64)} } } }`
const FILES = {
  'config.yaml': JSON.stringify({
    upstream: { caFile: 'ca.pem' },
    hosts: { 'git.example.test': { sshKeyFile: 'ssh-key', knownHostsFile: 'known-hosts' } },
    parent: { url: `https://127.0.0.1:${await freePort()}/`, tokenFile: 'parent token' },
    auth: { tokens: { ci: { sha256: '${file:token-hash}' } } },
  }),
  'ca.pem': rootCertificates[0] ?? '',
  'ssh-key': 'key',
  'known-hosts': 'hosts',
  'parent token': 't'.repeat(40),
  'token-hash': 'a'.repeat(64),
}
const NAMES = Object.keys(FILES)
const MOUNT_EACH_FILE = NAMES.map(shellQuote)
  .map((name) => `touch /etc/terramirror/${name}; mount --bind "$HOST"/${name} /etc/terramirror/${name}`)
  .join('\n')

async function createHostDirectory(files: Record<string, string>): Promise<string> {
  const host = resolve(await mkdtemp('host'))
  for (const [name, text] of Object.entries(files)) await writeFile(join(host, name), text)
  return host
}

async function replaceFile(path: string, text: string, mode = 0o644): Promise<void> {
  await writeFile(`${path}.new`, text)
  await chmod(`${path}.new`, mode)
  await rename(`${path}.new`, path)
}

/** The arguments of `unshare` for a script in an `/etc` with only what the Dockerfile puts there, and `mounts`. */
async function inContainer(host: string, mounts: string, script: string): Promise<string[]> {
  const etc = resolve(await mkdtemp('etc'))
  await mkdir(join(etc, 'terramirror'))
  const dockerfile = await readFile(join(PROJECT_ROOT, 'Dockerfile'), 'utf8')
  for (const [, target = ''] of dockerfile.matchAll(/^COPY .*image-config\.yaml \/etc\/(.+)/gm))
    await writeFile(join(etc, target), await readFile(IMAGE_CONFIG))
  const lines = [`HOST=${shellQuote(host)}`, `mount --bind ${shellQuote(etc)} /etc`, mounts, 'cd /etc/terramirror']
  return ['--mount', 'bash', '-ec', [...lines, script].join('\n')]
}

async function runInContainer(host: string, mounts: string, script: string) {
  return spawnSync('unshare', await inContainer(host, mounts, script), { env: MIRROR_PROCESS_ENV, encoding: 'utf8' })
}

async function startContainer(host: string, mounts: string) {
  const settings = [...LOOPBACK, `dataDir=${resolve(await mkdtemp('data'))}`].flatMap((each) => ['--set', each])
  // Without these capabilities, modes apply to root too.
  const serve = `exec setpriv --bounding-set=-all ${QUOTED_PROGRAM} serve ${settings.map(shellQuote).join(' ')}`
  const child = spawn('unshare', await inContainer(host, mounts, serve), { env: MIRROR_PROCESS_ENV })
  const exited = once(child, 'exit')
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await exited
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk))
  await expect.poll(() => output).toMatch(/^at http/m)
  const [url] = /(?<=^at )\S+/m.exec(output) ?? []
  const enter = ['--target', String(child.pid), '--mount', 'env', '-C', '/etc/terramirror', ...PROGRAM]
  return {
    child,
    output: () => output,
    requiresToken: async () => (await fetch(`${url}example.test/acme/widget/index.json`)).status === 401,
    doctor: () =>
      spawnSync('nsenter', [...enter, 'doctor', '--offline', ...settings], {
        env: MIRROR_PROCESS_ENV,
        encoding: 'utf8',
      }),
  }
}

function listOutdated(output: string): string[] {
  return Array.from(output.matchAll(/\/etc\/terramirror\/([\w .-]+) may be outdated/g), ([, name = '']) => name).sort()
}

describe.runIf(canUseMountNamespaces)('files that are mounted by themselves', () => {
  test('the log, each reload and doctor warn of every replaced file, and none of them fails', async () => {
    const host = await createHostDirectory(FILES)
    const { child, output, doctor } = await startContainer(host, MOUNT_EACH_FILE)
    expect(listOutdated(doctor().stdout + output())).toEqual([])
    for (const [name, text] of Object.entries(FILES)) await replaceFile(join(host, name), text)
    await expect.poll(() => listOutdated(output())).toEqual(NAMES.toSorted())
    child.kill('SIGHUP')
    await expect.poll(() => listOutdated(output())).toEqual([...NAMES, ...NAMES].sort())
    expect(output()).toContain('reloaded the configuration')
    const { status, stdout } = doctor()
    expect(listOutdated(stdout)).toEqual(NAMES.toSorted())
    expect(status, stdout).toBe(0)
  })

  test('a mirror starts with a file that was replaced earlier, as with subPath', async () => {
    const host = await createHostDirectory(FILES)
    const { output } = await startContainer(host, `${MOUNT_EACH_FILE}\nrm "$HOST/config.yaml"`)
    await expect.poll(() => listOutdated(output())).toEqual(['config.yaml'])
  })

  test('doctor explains why the correction of an invalid file has not arrived', async () => {
    const host = await createHostDirectory({ ...FILES, 'config.yaml': 'polcy: {}' })
    const script = `rm "$HOST/config.yaml"; ${QUOTED_PROGRAM} doctor --offline --config config.yaml`
    expect(listOutdated((await runInContainer(host, MOUNT_EACH_FILE, script)).stdout)).toEqual(['config.yaml'])
  })

  test('a file without links that is not a mount point causes no warning', async () => {
    const host = await createHostDirectory({ 'config.yaml': `dataDir: ${resolve('data')}` })
    const script = `exec <"$HOST/config.yaml"; rm "$HOST/config.yaml"; ${QUOTED_PROGRAM} doctor --offline --config /dev/stdin`
    const { stdout } = await runInContainer(host, '', script)
    expect(stdout).toContain('/dev/stdin is valid')
    expect(stdout).not.toContain('outdated')
  })
})

describe.runIf(canUseMountNamespaces)("doctor's advice for a secret that cannot be changed with chmod", () => {
  test('fits a Secret, the certificate of the chart, a ConfigMap and a read-only mount', async () => {
    const config = stringify({
      dataDir: resolve('data'),
      listen: { port: 0, tls: { certFile: '/etc/terramirror-tls/tls.crt', keyFile: '/etc/terramirror-tls/tls.key' } },
      admin: { token: 'a-token-in-the-file-itself' },
      hosts: { 'a.example': { token: '${file:token}' }, 'b.example': { token: '${file:/etc/single}' } },
    })
    const host = await createHostDirectory({ 'config.yaml': config, token: 'a', 'tls.key': 'b' })
    const mounts = `for volume in /etc/terramirror /etc/terramirror-tls; do
        mkdir -p $volume; cp -r "$HOST" $volume/..2026_01_31; ln -s ..2026_01_31 $volume/..data
        for name in config.yaml token tls.key; do ln -sf ..data/$name $volume; done
      done
      touch /etc/single; mount --bind -o ro "$HOST/token" /etc/single`
    const { stdout } = await runInContainer(host, mounts, `${QUOTED_PROGRAM} doctor --offline`)
    expect(stdout).toMatch(/terramirror\/token contains a secret.*set defaultMode: 0440 on its volume/)
    expect(stdout).toMatch(/tls\.key contains a secret.*replace tls\.secretName with/)
    expect(stdout).toMatch(/config\.yaml contains a secret.*Move the secret to a Secret/)
    expect(stdout).toMatch(/single contains a secret.*mounted read-only, so give its source mode 0640/)
    expect(stdout).not.toContain('chmod')
  })
})

describe.runIf(canUseMountNamespaces)("a directory that is mounted over the image's", () => {
  const printConfig = `${QUOTED_PROGRAM} config --json`

  test('one that the user cannot enter is named in the error, with the remedy', async () => {
    const script = `chmod 0 .; setpriv --bounding-set=-all ${printConfig}`
    const { status, stderr } = await runInContainer(await createHostDirectory({}), MOUNT_DIRECTORY, script)
    expect(stderr).toMatch(/the directory \/etc\/terramirror \(EACCES\); on the host, run "chmod a\+rx"/)
    expect(status).toBe(1)
  })

  test('a mirror that listens on loopback warns that it cannot be reached', async () => {
    const { output } = await startContainer(await createHostDirectory({}), MOUNT_DIRECTORY)
    await expect.poll(output).toContain('Warning: listen.host is 127.0.0.1')
  })

  test("an empty one leaves the image's settings in effect, with a warning", async () => {
    const { stdout, stderr } = await runInContainer(await createHostDirectory({}), MOUNT_DIRECTORY, printConfig)
    expect(JSON.parse(stdout)).toMatchObject({ listen: { host: '::' }, dataDir: '/data' })
    expect(stderr).toContain('no auth')
  })

  test("the image's settings apply to no other directory", async () => {
    const host = await createHostDirectory({})
    const { stdout } = await runInContainer(host, MOUNT_DIRECTORY, `cd "$HOST"; ${printConfig}`)
    expect(JSON.parse(stdout)).toMatchObject({ dataDir: join(host, 'data') })
  })

  test.each(['config.yaml', 'config.yml'])("its %s replaces the image's settings", async (name) => {
    const host = await createHostDirectory({ [name]: 'dataDir: /mine' })
    const { stdout } = await runInContainer(host, MOUNT_DIRECTORY, printConfig)
    expect(JSON.parse(stdout)).toMatchObject({ listen: { host: '127.0.0.1' }, dataDir: '/mine' })
  })

  test('a config.yaml that links out of it is an error, not a mirror without auth', async () => {
    const host = await createHostDirectory({})
    await symlink('../elsewhere/config.yaml', join(host, 'config.yaml'))
    const { status, stderr } = await runInContainer(host, MOUNT_DIRECTORY, printConfig)
    expect([status, stderr]).toEqual([1, expect.stringContaining('is a link to ../elsewhere/config.yaml')])
  })

  test('a ConfigMap whose key is misnamed is an error, not a mirror without auth', async () => {
    const host = await createHostDirectory({ 'settings.yaml': AUTH })
    await mkdir(join(host, '..data'))
    const { status, stderr } = await runInContainer(host, MOUNT_DIRECTORY, printConfig)
    expect([status, stderr]).toEqual([1, expect.stringContaining('has no key config.yaml')])
  })

  test("a config.yaml that is added later applies, and its loss does not bring the image's settings back", async () => {
    const host = await createHostDirectory({})
    const { child, output, requiresToken } = await startContainer(host, MOUNT_DIRECTORY)
    expect(await requiresToken()).toBe(false)
    await replaceFile(join(host, 'config.yaml'), AUTH)
    await expect.poll(requiresToken).toBe(true)
    await rm(join(host, 'config.yaml'))
    child.kill('SIGHUP')
    await expect.poll(output).toContain('cannot be read (ENOENT)')
    expect(await requiresToken()).toBe(true)
  })

  test('the log warns if the host replaces the whole directory', async () => {
    const host = await createHostDirectory({ 'config.yaml': AUTH })
    const { output } = await startContainer(host, MOUNT_DIRECTORY)
    await rm(host, { recursive: true })
    await expect.poll(() => listOutdated(output())).toEqual(['config.yaml'])
  })

  test('the log reports a replacement that the mirror may not read, which applies once it may', async () => {
    const host = await createHostDirectory({ 'config.yaml': 'log: { level: info }' })
    const { output, requiresToken } = await startContainer(host, MOUNT_DIRECTORY)
    await replaceFile(join(host, 'config.yaml'), AUTH, 0o000)
    await expect.poll(output).toContain('config.yaml cannot be read (EACCES)')
    await chmod(join(host, 'config.yaml'), 0o644)
    await expect.poll(requiresToken).toBe(true)
    expect(listOutdated(output())).toEqual([])
  })
})
