import { glob, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import {
  downloadMetadataPath,
  fetchProviderPackage,
  getProviderRegistryUrl,
  requestDownloadMetadata,
  requestProviderVersions,
} from '../../../fixtures/registry-client.ts'
import { startReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import { credentialsConfig, formatHostBlock, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

/* With a `host` block, clients send us the token that they have for the origin's host. */

const CLIENT_TOKEN = 'planted-client-token'
const ORIGIN_TOKEN = 'planted-origin-token'
const OTHER = 'other.example.test'
const TRACE = { log: { format: 'json', level: 'trace' } }

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin({ tokens: { [REGISTRY_HOST]: ORIGIN_TOKEN } })
  for (const host of [REGISTRY_HOST, OTHER]) await origin.publish({ provider: `${host}/acme/widget`, version: '1.0.0' })
})
afterAll(() => origin[Symbol.asyncDispose]())

/** Checks the mirror's metrics, log, origin requests and files. */
async function expectTokenNotLeaked(mirror: TestMirror): Promise<void> {
  expect(await mirror.metrics()).not.toContain(CLIENT_TOKEN)
  await mirror.restart()
  expect(mirror.logText).not.toContain(CLIENT_TOKEN)
  expect(JSON.stringify(origin.requests)).not.toContain(CLIENT_TOKEN)
  let files = 0
  for await (const path of glob('**/*', { cwd: mirror.directory })) {
    const file = join(mirror.directory, path)
    if (!(await stat(file)).isFile()) continue
    files += 1
    expect((await readFile(file)).includes(CLIENT_TOKEN), path).toBe(false)
  }
  expect(files).toBeGreaterThan(10)
}

test.skipIf(terraformAvailable() === undefined)(
  "terraform's token for the origin reaches the mirror, but is never forwarded, logged or stored",
  async () => {
    origin.reset()
    const config = { ...TRACE, listen: { port: 0, tls: 'off' }, origins: { [REGISTRY_HOST]: { token: ORIGIN_TOKEN } } }
    await using mirror = await startMirror({ origin, config })
    await using proxy = await startReverseProxy({ prefix: '/x', target: mirror.url.replace('localhost', '127.0.0.1') })
    await using terraform = await createMirrorWorkspace(mirror, {
      cliConfig:
        formatHostBlock(REGISTRY_HOST, { 'providers.v1': getProviderRegistryUrl(proxy.url) }) +
        credentialsConfig(REGISTRY_HOST, CLIENT_TOKEN),
      caPem: proxy.caPem,
    })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    const sent = proxy.requestHeaders.filter(({ authorization }) => authorization === `Bearer ${CLIENT_TOKEN}`)
    expect(sent).toHaveLength(2)
    const guarded = origin.requests.filter(({ kind }) => kind === 'versions' || kind === 'download')
    expect(new Set(guarded.map(({ headers }) => headers.authorization))).toEqual(new Set([`Bearer ${ORIGIN_TOKEN}`]))
    await expectTokenNotLeaked(mirror)
  },
)

describe("a client's token for the origin", () => {
  test('responses are the same with and without a client token, and never contain it', async () => {
    origin.reset()
    await using mirror = await startMirror({ origin, config: TRACE })
    const headers = {
      authorization: `Bearer ${CLIENT_TOKEN}`,
      cookie: `session=${CLIENT_TOKEN}`,
      'x-terraform-version': '0.1.2-planted',
      'user-agent': 'planted-agent',
    }
    const expectResponse = async (path: string, status: number, code?: string): Promise<void> => {
      for (const options of [{ headers }, {}]) {
        const response = await mirror.request(path, options)
        expect([response.status, status === 200 ? undefined : response.json().code]).toEqual([status, code])
        expect(JSON.stringify(response.headers) + response.body).not.toContain(CLIENT_TOKEN)
      }
    }
    const { archivePath } = await fetchProviderPackage(mirror, `${OTHER}/acme/widget`, '1.0.0', 'linux_amd64')
    await expectResponse(archivePath, 200)
    await expectResponse(downloadMetadataPath(`${OTHER}/acme/widget`, '1.0.0', 'linux_amd64'), 200)
    await expectResponse(downloadMetadataPath(`${OTHER}/acme/widget`, '1.0.0', 'plan9_mips'), 404, 'PLATFORM_NOT_FOUND')
    await expectResponse('/v1/providers/acme/widget/versions', 404, 'ROUTE_NOT_FOUND')
    await expectResponse('/.well-known/terraform.json', 404, 'ORIGIN_NOT_ALLOWED')
    // This origin requires a token and the mirror has none. It must not try the client's token.
    expect((await requestProviderVersions(mirror, 'acme/widget', { headers })).status).toBe(502)
    expect((await requestDownloadMetadata(mirror, 'acme/widget', '1.0.0', 'linux_amd64', { headers })).status).toBe(502)
    expect(origin.requests.filter(({ headers }) => headers.authorization !== undefined)).toEqual([])
    expect(JSON.stringify(origin.requests)).not.toContain('planted')
    await expectTokenNotLeaked(mirror)
  })
})
