import { chmod, readFile, stat, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { ZipFile } from 'yazl'
import { sampleClients } from '../clients.ts'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import type { TestProviderRelease } from '../fixtures/origin/release.ts'
import { startForwardProxy } from '../fixtures/proxy-fixture.ts'
import { formatHostBlock } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { LOCK_FILE, TestLaptop, waitForProcessResult } from './laptop.ts'

const TOFU_HOST = 'registry.opentofu.org'
const PRIVATE_HOST = 'private-tf.example.test'
const PLATFORMS = ['linux_amd64', 'darwin_arm64']
const FORGED_H1 = `h1:${'A'.repeat(43)}=`
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror
let laptop: TestLaptop
let widget: TestProviderRelease

const h1 = (platform: string, release = widget): string => release.package(platform).h1 ?? ''
const zh = (platform: string): string => `zh:${widget.package(platform).sha256}`
const read = (...path: string[]): Promise<string> => readFile(join(...path, LOCK_FILE), 'utf8')
const lock = (cwd: string, ...args: string[]) =>
  laptop.terramirror(['lock', '--platform', PLATFORMS.join(), ...args], { cwd })

function entry(name: string, hashes: readonly string[], more = ''): string {
  const list = hashes.length === 0 ? '' : `  hashes = ${JSON.stringify(hashes)}\n`
  return `provider "${name.includes('/') ? name : `${REGISTRY_HOST}/acme/${name}`}" {\n  version = "1.0.0"\n${more}${list}}\n`
}

beforeAll(async () => {
  origin = opened.use(
    await startOrigin({
      hosts: [REGISTRY_HOST, TOFU_HOST, PRIVATE_HOST, 'cdn.example.test'],
      tokens: { [PRIVATE_HOST]: 'for-the-origin' },
    }),
  )
  const version = '1.0.0'
  const manifest = `${'ab'.repeat(32)}  terraform-provider-widget_1.0.0_manifest.json\n`
  widget = await origin.publish({ provider: 'acme/widget', version, sums: (text) => text + manifest })
  const zip = new ZipFile()
  zip.addEmptyDirectory('docs')
  zip.addBuffer(Buffer.from('text'), 'docs/README')
  zip.addBuffer(Buffer.from('program'), 'terraform-provider-widget-pro_v1.0.0', { mode: 0o100755 })
  zip.end()
  const bytes = await buffer(zip.outputStream)
  const sums = (text: string) => text.replaceAll(/^\w{64}/gm, (digest) => digest.toUpperCase())
  await origin.publish({ provider: 'acme/widget-pro', version, archive: () => bytes })
  await origin.publish({ provider: 'acme-labs/crlf', version, sums: (text) => sums(text).replaceAll('\n', '\r\n') })
  await origin.publish({ provider: `${TOFU_HOST}/acme/unsigned`, version, key: null })
  await origin.publish({ provider: 'acme/old', version, platforms: ['linux_amd64'] })
  mirror = opened.use(await startMirror({ origin }))
  laptop = opened.use(await TestLaptop.create())
  await laptop.useMirror(mirror)
})
afterAll(() => opened.disposeAsync())

describe('lock', () => {
  test.runIf(hasPrograms('terraform')).each(sampleClients())(
    'writes the same lock file as "providers lock" of $name does against the origin',
    async (client) => {
      const isTofu = client.product === 'OpenTofu'
      const unsigned = `${TOFU_HOST}/acme/unsigned`
      const sources = [
        `${REGISTRY_HOST}/acme/widget-pro`,
        `${REGISTRY_HOST}/acme-labs/crlf`,
        ...(isTofu ? [unsigned] : []),
      ]
      const required = sources.map((source, index) => `p${index} = { source = "${source}" }\n`).join('')
      const files = {
        'main.tf': `terraform {\nrequired_providers {\n${required}widget = { source = "${REGISTRY_HOST}/acme/widget", version = "~> 1.0" }\n}\n}\n`,
        [LOCK_FILE]: [
          '# A comment.\n',
          ...sources.map((source) => entry(source, [])),
          entry('widget', [h1('windows_amd64'), 'h9:future'], '  constraints = "~> 1.0"\n'),
        ].join('\r\n'),
      }
      const [ours, theirs] = [await laptop.project(files), await laptop.project(files)]
      const rc = [REGISTRY_HOST, TOFU_HOST].map((host) => formatHostBlock(host, origin.services(host))).join('')
      await laptop.write({ 'origin.tfrc': rc, 'origin.pem': origin.caPem })
      const env = {
        TF_CLI_CONFIG_FILE: join(laptop.home, 'origin.tfrc'),
        SSL_CERT_FILE: join(laptop.home, 'origin.pem'),
      }
      const command = [client.program, 'providers', 'lock', ...PLATFORMS.map((each) => `-platform=${each}`)]
      expect(await waitForProcessResult(laptop.start(command, { cwd: theirs, env }))).toMatchObject({
        code: 0,
        stderr: '',
      })
      expect(await lock(ours)).toMatchObject({ code: 0 })
      expect(await read(ours)).toBe(await read(theirs))
    },
  )

  test('completes a tree of lock files with one request per package, and --check only reports', async () => {
    const text = entry('widget', [h1('linux_amd64')])
    const ofTerragrunt = 'downloads/FMjFmLn3wwSYF3RhY-_TFlvc-S0/gIZwwpp97mFiJzv3sIgCzoah5tc'
    const skipped = ['.terraform/modules/x', 'data/modules/x', ofTerragrunt, 'examples']
    const names = [...Array.from({ length: 100 }, (_, index) => `env/${index}`), ...skipped]
    const cwd = await laptop.project({
      ...Object.fromEntries(names.map((name) => [`${name}/${LOCK_FILE}`, text])),
      'data/modules/modules.json': '{"Modules":[{"Key":"","Source":"","Dir":"."}]}',
      'env/modules.json': '{"modules": ["a list of our own"]}',
    })
    await symlink(join('env', '0', LOCK_FILE), join(cwd, LOCK_FILE))
    await chmod(join(cwd, 'env/0', LOCK_FILE), 0o664)
    const checked = await lock(cwd, '--check', '--exclude', 'examples')
    expect(checked).toMatchObject({ code: 1, stdout: expect.stringMatching(/lacks hashes.*: 100 incomplete\n$/s) })
    expect(await read(cwd)).toBe(text)

    const logged = mirror.logLines.length
    expect(await lock(cwd, '--exclude', 'examples')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('100 updated'),
    })
    const routes = mirror.logLines
      .slice(logged)
      .flatMap(({ msg, provider, route }) => (msg === 'request' && provider ? [route] : []))
    expect(routes).toEqual(PLATFORMS.map(() => expect.stringContaining('/hashes/')))
    for (const name of ['.', 'env/99']) expect(await read(cwd, name)).toContain(h1('darwin_arm64'))
    for (const name of names.slice(100)) expect(await read(cwd, name)).toBe(text)
    expect((await stat(join(cwd, 'env/0', LOCK_FILE))).mode & 0o777).toBe(0o664)
    expect(await lock(cwd, '--check', 'env')).toMatchObject({ code: 0 })
  })

  test('leaves lock files with errors unchanged, names each cause, and completes the others', async () => {
    const cases = {
      zh: [entry('widget', [zh('linux_amd64'), `zh:${'0'.repeat(64)}`]), 'The mirror may also lack checksums'],
      h1: [entry('widget', [FORGED_H1]), 'matches none of its platforms'],
      mixed: [entry('widget', [zh('linux_amd64'), h1('linux_amd64'), FORGED_H1]), 'matches none of its platforms'],
      platform: [entry('widget', []) + entry('old', []), '--skip-unavailable'],
      registry: [entry('elsewhere.example/acme/widget', []), '--skip-unavailable'],
      version: [entry('widget', []).replace('1.0.0', '9.0.0'), 'VERSION_NOT_FOUND'],
      conflict: [`<<<<<<< HEAD\n${entry('widget', [])}`, `conflict/${LOCK_FILE}`],
      page: ['<!doctype html>', `page/${LOCK_FILE}`],
    }
    const files = Object.entries(cases).map(([name, [text]]) => [`${name}/${LOCK_FILE}`, text])
    const cwd = await laptop.project({ ...Object.fromEntries(files), [LOCK_FILE]: entry('widget', []) })
    const { code, stdout } = await lock(cwd, '--json', '--verify-all')
    expect(code).toBe(1)
    const results: { file: string }[] = JSON.parse(stdout).files
    expect(results[0]).toMatchObject({ file: LOCK_FILE, status: 'updated' })
    for (const [name, [text, reason = '']] of Object.entries(cases)) {
      const result = results.find(({ file }) => file === join(name, LOCK_FILE))
      expect(result).toMatchObject({ status: 'failed', errors: [expect.stringContaining(reason)] })
      expect(await read(cwd, name)).toBe(text)
    }
    const skipping = await lock(cwd, '--skip-unavailable', 'platform', join('registry', LOCK_FILE))
    expect(skipping).toMatchObject({ code: 0, stdout: expect.stringContaining('1 updated, 1 complete') })
    expect(skipping.stderr.match(/warning: /g)).toHaveLength(2)
  })

  test('fetches other platforms only with --verify-all, but detects a surplus hash without it', async () => {
    const others = ['linux_arm64', 'windows_amd64']
    const release = await origin.publish({
      provider: 'acme/wide',
      version: '1.0.0',
      platforms: [...PLATFORMS, ...others],
    })
    const check = async (hashes: readonly string[], ...flags: string[]) =>
      await lock(await laptop.project({ [LOCK_FILE]: entry('wide', hashes) }), ...flags)
    const hashes = [...PLATFORMS, ...others].map((platform) => h1(platform, release))
    const before = origin.count('archive')
    expect(await check(hashes)).toMatchObject({ code: 0, summary: expect.stringContaining('not verified: 2') })
    expect(await check([...hashes, FORGED_H1])).toMatchObject({ code: 1, summary: expect.stringContaining('altered') })
    expect(origin.count('archive') - before).toBe(2)
    expect(await check(hashes, '--verify-all')).toMatchObject({ code: 0, stderr: expect.not.stringContaining('h1:') })
    expect(origin.count('archive') - before).toBe(4)
    expect((await check([...hashes.slice(0, 3), FORGED_H1])).summary).toContain('matches none of its platforms')
  })

  test('reports an empty lock file as empty, and succeeds', async () => {
    expect(await lock(await laptop.project({ [LOCK_FILE]: '' }), '--check')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining(': 1 empty'),
      summary: expect.stringContaining('locks no providers'),
    })
  })

  test('reports and removes the pending hash that a killed exec left', async () => {
    const cwd = await laptop.project({ [LOCK_FILE]: entry('widget', []) })
    await lock(cwd)
    const complete = await read(cwd)
    await laptop.write({ [LOCK_FILE]: complete.replace('hashes = [', '$&\n    "terramirror:pending",') }, cwd)
    expect(await lock(cwd, '--check')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('terramirror:pending'),
    })
    expect(await lock(cwd)).toMatchObject({ code: 0 })
    expect(await read(cwd)).toBe(complete)
  })

  test('gives the built-in mirror the token of a private registry, and names its variable if it is missing', async () => {
    const provider = `${PRIVATE_HOST}/acme/secret`
    const release = await origin.publish({ provider, version: '1.0.0' })
    await using own = await TestLaptop.create()
    await own.write({ 'origin.pem': origin.caPem })
    await using proxy = await startForwardProxy(origin.port)
    Object.assign(own.env, {
      https_proxy: `http://127.0.0.1:${proxy.port}`,
      NODE_EXTRA_CA_CERTS: join(own.home, 'origin.pem'),
    })
    const cwd = await own.project({ [LOCK_FILE]: entry(provider, []) })
    const args = ['lock', '--platform', 'linux_amd64']
    const env = { TF_TOKEN_private__tf_example_test: 'for-the-origin' }
    expect(await own.terramirror(args, { cwd, env })).toMatchObject({ code: 0 })
    expect(await read(cwd)).toContain(h1('linux_amd64', release))
    const credentials = { [PRIVATE_HOST]: { token: 'for-the-origin' } }
    await own.write({ '.terraform.d/credentials.tfrc.json': JSON.stringify({ credentials }) })
    expect(await own.terramirror(args, { cwd })).toMatchObject({ code: 0 })
    await own.write({ '.terraformrc': formatHostBlock(PRIVATE_HOST, origin.services(REGISTRY_HOST)) })
    expect((await own.terramirror(args, { cwd })).summary).toContain(`set ${Object.keys(env)}`)
  })

  test("warns if it queries a public registry that the user's host block replaces", async () => {
    await using own = await TestLaptop.create()
    await using proxy = await startForwardProxy(origin.port)
    await own.write({ '.terraformrc': formatHostBlock('registry.terraform.io', origin.services(REGISTRY_HOST)) })
    const cwd = await own.project({ [LOCK_FILE]: entry('registry.terraform.io/acme/secret', []) })
    const run = await own.terramirror(['lock'], { cwd, env: { https_proxy: `http://127.0.0.1:${proxy.port}` } })
    expect(run.stderr.match(/bypasses your host block/g)).toHaveLength(1)
    expect(proxy.requests).not.toEqual([])
  })

  test('adds only h1: hashes that the mirror computed, not those that the registry declares', async () => {
    const provider = `${TOFU_HOST}/acme/claims`
    const forge = (document: object) => JSON.parse(JSON.stringify(document).replaceAll(/h1:[^"]+/g, FORGED_H1))
    const release = await origin.publish({ provider, version: '1.0.0', packages: true, document: forge })
    const cwd = await laptop.project({ [LOCK_FILE]: entry(provider, []) })
    await lock(cwd)
    expect((await read(cwd)).match(/h1:[^"]+/g)).toEqual(PLATFORMS.map((each) => h1(each, release)).sort())
  })

  test('takes a lock file of any name, but never reports a .tf file as complete', async () => {
    const cwd = await laptop.project({ 'main.tf': 'module "a" {}\n', 'shared.hcl': entry('widget', []) })
    expect(await lock(cwd, 'main.tf', 'shared.hcl')).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('1 failed, 1 updated'),
      stderr: expect.stringContaining('main.tf is not a lock file'),
    })
  })

  test('fails if there is no lock file, or if --platform is invalid', async () => {
    expect(await lock(laptop.tmp)).toMatchObject({ code: 1, stderr: expect.stringContaining(`no ${LOCK_FILE}`) })
    expect(await lock(laptop.tmp, '--platform', 'linux/amd64')).toMatchObject({ code: 2 })
  })
})
