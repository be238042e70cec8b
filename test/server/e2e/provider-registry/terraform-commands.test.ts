import { glob, mkdtempDisposable, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { CLIENT_SENDS_HEAD, getExpectedLockHashes, SELF_SIGNED_LABEL } from '../../../fixtures/client-differences.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import {
  createMirrorWorkspace,
  parseLockHashes,
  REGISTRY_HOST,
  requireWidgetProvider,
} from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { TestProviderRelease } from '../../../fixtures/origin/release.ts'
import {
  fetchProviderPackage,
  fetchVerificationFiles,
  getProviderRegistryUrl,
  registryCliConfig,
  requestDownloadMetadata,
} from '../../../fixtures/registry-client.ts'
import { startReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  formatHostBlock,
  networkMirrorConfig,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'

/* The provider registry protocol and the real CLI: one origin, one mirror, and the same lock files as without it. */

const OTHER_PLATFORM = CURRENT_PLATFORM === 'darwin_arm64' ? 'linux_amd64' : 'darwin_arm64'
const TWO_PLATFORMS = [CURRENT_PLATFORM, OTHER_PLATFORM].map((each) => `-platform=${each}`)
const WIDGET = `${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`

let origin: TestOrigin
let release: TestProviderRelease
let mirror: TestMirror

describe.skipIf(terraformAvailable() === undefined)('terraform through the provider registry protocol', () => {
  beforeAll(async () => {
    origin = await startOrigin()
    release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    mirror = await startMirror({ origin })
  })
  afterAll(async () => {
    await mirror[Symbol.asyncDispose]()
    await origin[Symbol.asyncDispose]()
  })

  test("init shows the origin's signing key, and writes the same lock file as a direct install", async () => {
    const direct = await lockAtOrigin(['init'])
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig: registryCliConfig(mirror.url) })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).toContain(`(${SELF_SIGNED_LABEL}, key ID ${origin.key.keyId})`)
    expect(await terraform.installed()).toEqual([WIDGET])
    expect(await terraform.lockFile()).toBe(direct)
    expect(parseLockHashes(direct)).toHaveLength(1 + release.packages.length)
    const archive = CLIENT_SENDS_HEAD ? ['HEAD :filename', 'GET :filename'] : ['GET :filename']
    await expect
      .poll(() => mirror.logLines.filter(({ route }) => String(route).startsWith('/v1/')).map(lastOfRoute))
      .toEqual(['GET versions', 'GET :arch', 'GET :filename', 'GET :filename', ...archive])
    expect(origin.count('archive')).toBe(1)
  })

  test('the registry and network mirror protocols share one cache', async () => {
    origin.reset()
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig: networkMirrorConfig(mirror.baseUrl) })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.installed()).toEqual([WIDGET])
    expect(origin.count('archive')).toBe(0)

    await origin.publish({ provider: 'acme/gadget', version: '1.0.0' })
    expect((await mirror.archive('acme/gadget', '1.0.0', 'linux_amd64')).status).toBe(200)
    const requests = origin.requests.length
    expect((await fetchProviderPackage(mirror, 'acme/gadget', '1.0.0', 'linux_amd64')).archive.status).toBe(200)
    expect(origin.requests.length).toBe(requests)
  })

  test('`providers lock` for two platforms writes the same file as it does with the origin', async () => {
    const args = ['providers', 'lock', ...TWO_PLATFORMS]
    const direct = await lockAtOrigin(args)
    origin.reset()
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig: registryCliConfig(mirror.url) })
    const run = await terraform.run(args)
    expect(run.code, run.output).toBe(0)
    expect(await terraform.lockFile()).toBe(direct)
    expect(parseLockHashes(direct)).toHaveLength(2 + release.packages.length)
    expect(origin.count('archive')).toBe(1)
  })

  test("`providers mirror` fills a directory with the origin's archives", async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'test-providers-mirror-'))
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig: registryCliConfig(mirror.url) })
    const run = await terraform.run(['providers', 'mirror', ...TWO_PLATFORMS, directory.path])
    expect(run.code, run.output).toBe(0)
    const found: string[] = []
    for await (const path of glob('**/*.*', { cwd: directory.path })) found.push(path)
    const files = [CURRENT_PLATFORM, OTHER_PLATFORM].map((each) => release.package(each))
    const base = join(REGISTRY_HOST, 'acme', 'widget')
    expect(found.filter((path) => /\.(zip|json)$/.test(path)).sort()).toEqual(
      ['1.0.0.json', 'index.json', ...files.map(({ filename }) => filename)].map((name) => join(base, name)).sort(),
    )
    for (const file of files) {
      const bytes = await readFile(join(directory.path, base, file.filename))
      expect(bytes.equals(await file.bytes()), file.filename).toBe(true)
    }
  })

  test('with both protocols configured, init uses the network mirror and `providers lock` uses the registry', async () => {
    const cliConfig = networkMirrorConfig(mirror.baseUrl) + registryCliConfig(mirror.url)
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).toContain('(verified checksum)')
    expect(parseLockHashes(await terraform.lockFile())).toEqual(
      getExpectedLockHashes(release.package(CURRENT_PLATFORM)),
    )
    await terraform.reset()
    await terraform.run(['providers', 'lock', ...TWO_PLATFORMS])
    expect(await terraform.lockFile()).toBe(await lockAtOrigin(['providers', 'lock', ...TWO_PLATFORMS]))
  })

  test('init, `providers lock` and cached download metadata work while the origin is down', async () => {
    const lock = await lockAtOrigin(['providers', 'lock', ...TWO_PLATFORMS])
    for (const { platform } of release.packages)
      expect((await requestDownloadMetadata(mirror, 'acme/widget', '1.0.0', platform)).status).toBe(200)
    await origin.stop()
    try {
      for (const restart of [false, true]) {
        if (restart) await mirror.restart()
        await using terraform = await createMirrorWorkspace(mirror, { cliConfig: registryCliConfig(mirror.url) })
        const run = await terraform.run(['init'])
        expect(run.code, run.output).toBe(0)
        await using locked = await createMirrorWorkspace(mirror, { cliConfig: registryCliConfig(mirror.url) })
        const locking = await locked.run(['providers', 'lock', ...TWO_PLATFORMS])
        expect(locking.code, locking.output).toBe(0)
        expect(await locked.lockFile()).toBe(lock)
        for (const { platform } of release.packages) {
          const { document, sums, signature } = await fetchVerificationFiles(mirror, 'acme/widget', '1.0.0', platform)
          expect(document.shasum).toBe(release.package(platform).sha256)
          expect(sums.body.equals(release.sums)).toBe(true)
          expect(signature.body.equals(release.signature ?? Buffer.alloc(0))).toBe(true)
        }
      }
    } finally {
      await origin.start()
    }
  })

  test.each(['/some/prefix', '/t/0123-token~x/a%20b'])(
    'the registry protocol works behind the path prefix %s, and no link leaves the prefix',
    async (prefix) => {
      await origin.publish({ provider: 'acme/prefixed', version: '1.0.1+build.7' })
      await using plain = await startMirror({ origin, config: { listen: { port: 0, tls: 'off' } } })
      await using proxy = await startReverseProxy({ prefix, target: plain.url.replace('localhost', '127.0.0.1') })
      await using terraform = await createMirrorWorkspace(plain, {
        providers: { prefixed: { source: `${REGISTRY_HOST}/acme/prefixed`, version: '1.0.1+build.7' } },
        cliConfig: formatHostBlock(REGISTRY_HOST, { 'providers.v1': getProviderRegistryUrl(proxy.url) }),
        caPem: proxy.caPem,
      })
      const run = await terraform.run(['init'])
      expect(run.code, run.output).toBe(0)
      expect(await terraform.installed()).toEqual([`${REGISTRY_HOST}/acme/prefixed/1.0.1+build.7/${CURRENT_PLATFORM}`])
      expect(proxy.unmatchedPaths).toEqual([])
    },
  )
})

function lastOfRoute({ method, route }: Record<string, unknown>): string {
  return `${method} ${String(route).split('/').at(-1)}`
}

/** The lock file that the CLI writes when it queries the origin directly. */
async function lockAtOrigin(args: readonly string[]): Promise<string> {
  const cliConfig = formatHostBlock(REGISTRY_HOST, origin.services())
  await using terraform = await createWorkspace({ providers: requireWidgetProvider(), cliConfig, caPem: origin.caPem })
  const run = await terraform.run(args)
  expect(run.code, run.output).toBe(0)
  origin.reset()
  return await terraform.lockFile()
}
