import { access, mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { describe, expect, test } from 'vitest'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import {
  createMirrorWorkspace,
  listLoggedRequests,
  REGISTRY_HOST,
  requireWidgetProvider,
} from '../../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { startReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  networkMirrorConfig,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'
import { createTestCa, type TestCa } from '../../../fixtures/tls-fixture.ts'

describe.skipIf(terraformAvailable() === undefined)('TLS trust between terraform and the mirror', () => {
  test("a client that does not trust the mirror's CA installs nothing", async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    await using terraform = await createWorkspace({
      providers: requireWidgetProvider(),
      cliConfig: networkMirrorConfig(mirror.baseUrl),
      caPem: origin.caPem,
    })
    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(run.output).toContain('certificate signed by unknown authority')
    expect(listLoggedRequests(mirror)).toEqual([])
  })

  test("the mirror's CA certificate stays valid after a restart", async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    const { caPem } = mirror
    await mirror.restart()
    await using terraform = await createWorkspace({
      providers: requireWidgetProvider(),
      cliConfig: networkMirrorConfig(mirror.baseUrl),
      caPem,
    })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
  })

  test('after an address is added, the old name works with both CA files, the new address only with the new CA', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    const before = mirror.caPem
    await mirror.reload({ listen: { port: 0, host: '0.0.0.0', tls: { auto: true, names: ['127.0.0.2'] } } })
    await mirror.restart()
    const codes = []
    for (const name of process.platform === 'linux' ? ['localhost', '127.0.0.2'] : ['localhost']) {
      for (const caPem of [before, mirror.caPem]) {
        const cliConfig = networkMirrorConfig(mirror.baseUrl.replace('localhost', name))
        await using terraform = await createWorkspace({ providers: requireWidgetProvider(), cliConfig, caPem })
        codes.push((await terraform.run(['init'])).code)
      }
    }
    expect(codes).toEqual([0, 0, 1, 0].slice(0, codes.length))
  })

  test.each(['/some/prefix', '/t/0123-token~x/a%20b'])(
    'init works behind a reverse proxy with the path prefix %s, and no URL leaves the prefix',
    async (prefix) => {
      await using origin = await startOrigin()
      for (const version of ['1.0.0', '1.0.1+build.7']) await origin.publish({ provider: 'acme/widget', version })
      await using mirror = await startMirror({ origin, config: { listen: { port: 0, tls: 'off' } } })
      await using proxy = await startReverseProxy({ prefix, target: mirror.url.replace('localhost', '127.0.0.1') })

      for (const version of ['1.0.0', '1.0.1+build.7']) {
        await using terraform = await createMirrorWorkspace(mirror, {
          version,
          cliConfig: networkMirrorConfig(`${proxy.url}providers/`),
          caPem: proxy.caPem,
        })
        const run = await terraform.run(['init'])
        expect(run.code, run.output).toBe(0)
        expect(await terraform.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/${version}/${CURRENT_PLATFORM}`])
      }
      expect(proxy.unmatchedPaths).toEqual([])
    },
  )

  test('the mirror serves a configured certificate, and picks up its replacement without a restart', async () => {
    const before = await createTestCa()
    const after = await createTestCa()
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using directory = await mkdtempDisposable(join(tmpdir(), 'test-mirror-'))
    await writeCertificate(directory.path, before)
    await using mirror = await startMirror({
      origin,
      directory: directory.path,
      caPem: before.caPem,
      config: { listen: { port: 0, tls: { certFile: './server.pem', keyFile: './server-key.pem' } } },
    })
    const initTrusting = async ({ caPem }: TestCa) => {
      const cliConfig = networkMirrorConfig(mirror.baseUrl)
      await using terraform = await createWorkspace({ providers: requireWidgetProvider(), cliConfig, caPem })
      return await terraform.run(['init'])
    }

    expect(await initTrusting(before)).toMatchObject({ code: 0 })
    expect(await initTrusting(after)).toMatchObject({ code: 1 })
    const { port } = new URL(mirror.url)
    const served = await fingerprintServed(Number(port))
    await writeCertificate(directory.path, after)
    await expect.poll(() => fingerprintServed(Number(port))).not.toBe(served)

    expect(await initTrusting(after)).toMatchObject({ code: 0 })
    expect(await initTrusting(before)).toMatchObject({ code: 1 })
    // With a configured certificate, the mirror creates no CA.
    await expect(access(join(mirror.dataDir, 'state', 'tls', 'ca.pem'))).rejects.toThrow('ENOENT')
  })
})

async function writeCertificate(directory: string, ca: TestCa): Promise<void> {
  const { cert, key } = await ca.issue(['localhost', '127.0.0.1'])
  await writeFile(join(directory, 'server.pem'), cert)
  await writeFile(join(directory, 'server-key.pem'), key)
}

function fingerprintServed(port: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ port, host: '127.0.0.1', servername: 'localhost', rejectUnauthorized: false }, () => {
      resolve(socket.getPeerCertificate().fingerprint256)
      socket.destroy()
    })
    socket.once('error', reject)
  })
}
