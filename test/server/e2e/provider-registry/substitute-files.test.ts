import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PrivateKey } from 'openpgp'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { HOPS_HEADER } from '../../../../src/terraform/protocol/hops.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { downloadMetadataPath, fetchVerificationFiles, resolveMirrorLink } from '../../../fixtures/registry-client.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const PACKAGE = ['acme/widget', '1.0.0', 'linux_amd64'] as const
const LENIENT = { verification: { signatures: 'whenListed' } }

test.each([{ status: 503 }, { body: '<html>' }, { status: 403, body: '<html>', contentType: 'text/html' }])(
  "an unsigned release has an empty signature file during an outage, and then the origin's: %j",
  async (behavior) => {
    const clock = new TestClock()
    await using origin = await startOrigin()
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0', listedKeys: [] })
    const config = { origins: { [REGISTRY_HOST]: LENIENT }, upstream: { retries: 0 } }
    await using mirror = await startMirror({ origin, now: clock.now, config })
    const getSignature = async () => (await fetchVerificationFiles(mirror, ...PACKAGE)).signature.body
    origin.fault({ kind: 'signature' }, behavior)
    await mirror.archive(...PACKAGE)
    expect(await getSignature()).toHaveLength(0)
    clock.advance(31_000)
    await getSignature()
    // The pause between attempts grows.
    origin.reset()
    clock.advance(31_000)
    await getSignature()
    expect(origin.counts).toEqual({})
    clock.advance(90_000)
    expect(await getSignature()).toEqual(release.signature)
  },
)

describe('a provider that was cached before its origin left networkMirror', () => {
  async function open() {
    const opened = new AsyncDisposableStack()
    const origin = opened.use(await startOrigin())
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using old = await startMirror({ origin, config: { listen: { port: 0, tls: 'off' } } })
    const settings = { ...LENIENT, networkMirror: old.baseUrl, allowHttp: true, allowPrivateAddresses: true }
    const mirror = opened.use(await startMirror({ origin, config: { origins: { [REGISTRY_HOST]: settings } } }))
    expect((await mirror.archive(...PACKAGE)).status).toBe(200)
    await mirror.reload({})
    return Object.assign(opened, { origin, release, mirror })
  }

  test.each(['reload', 'restart'])("has the publisher's signature at the first request after a %s", async (how) => {
    await using testbed = await open()
    if (how === 'restart') await testbed.mirror.restart()
    const { signature } = await fetchVerificationFiles(testbed.mirror, ...PACKAGE)
    expect(signature.body).toEqual(testbed.release.signature)
  })

  test("has the mirror's signature until the registry responds, and those links keep working", async () => {
    await using testbed = await open()
    const { origin, release, mirror } = testbed
    const responded = Promise.withResolvers<void>()
    origin.fault({}, { until: responded.promise })
    const { document, signature } = await fetchVerificationFiles(mirror, ...PACKAGE)
    expect([signature.status, document.signing_keys.gpg_public_keys.length]).toEqual([200, 1])
    responded.resolve()
    await expect
      .poll(async () => (await fetchVerificationFiles(mirror, ...PACKAGE)).signature.body)
      .toEqual(release.signature)
    const link = resolveMirrorLink(downloadMetadataPath(...PACKAGE), document.shasums_signature_url)
    expect((await mirror.request(link)).body).toEqual(signature.body)
  })
})

describe('signatures: addIfMissing', () => {
  const opened = new AsyncDisposableStack()
  const AS_MIRROR = { headers: { [HOPS_HEADER]: 'child' } }
  const PATH = downloadMetadataPath(...PACKAGE)
  let origin: TestOrigin
  let mirror: InProcessTestMirror

  const configure = (signatures: string, settings = {}) => ({
    origins: { [REGISTRY_HOST]: { verification: { signatures }, ...settings } },
  })
  const listKeys = async (path: string, options = {}, server = mirror) => {
    const response = await server.request(path, options)
    expect(response.status).toBe(200)
    return response.json().signing_keys?.gpg_public_keys ?? []
  }
  async function fetchSignatureLink(): Promise<string> {
    await mirror.reload(configure('addIfMissing'))
    const { document, signature } = await fetchVerificationFiles(mirror, ...PACKAGE)
    expect([signature.status, document.signing_keys.gpg_public_keys.length]).toEqual([200, 1])
    return resolveMirrorLink(PATH, document.shasums_signature_url)
  }

  beforeAll(async () => {
    origin = opened.use(await startOrigin())
    await origin.publish({ provider: 'acme/widget', version: '1.0.0', key: null })
    mirror = opened.use(await startMirror({ origin, config: configure('addIfMissing') }))
    expect((await mirror.archive(...PACKAGE)).status).toBe(200)
  })
  afterAll(() => opened.disposeAsync())

  test('a release is signed once, however often its metadata is requested', async () => {
    await origin.publish({ provider: 'acme/often', version: '1.0.0', key: null })
    using signing = vi.spyOn(PrivateKey.prototype, 'getSigningKey')
    const path = downloadMetadataPath('acme/often', '1.0.0', 'linux_amd64')
    expect(await listKeys(path)).toHaveLength(1)
    expect(signing).toHaveBeenCalled()
    signing.mockClear()
    expect(await listKeys(path)).toHaveLength(1)
    expect(signing).not.toHaveBeenCalled()
  })

  test('another mirror gets neither our key nor our signature', async () => {
    const link = await fetchSignatureLink()
    expect(await listKeys(PATH, AS_MIRROR)).toEqual([])
    expect((await mirror.request(link, AS_MIRROR)).status).toBe(404)
  })

  test('a provider from a network mirror stays signed for another mirror, which remembers that it was', async () => {
    await using old = await startMirror({
      origin,
      config: { ...configure('whenListed'), listen: { port: 0, tls: 'off' } },
    })
    const settings = { networkMirror: old.baseUrl, allowHttp: true, allowPrivateAddresses: true }
    await mirror.reload(configure('addIfMissing', settings))
    await origin.publish({ provider: 'acme/moved', version: '1.0.0', key: null })
    const path = downloadMetadataPath('acme/moved', '1.0.0', 'linux_amd64')
    expect(await listKeys(path)).toHaveLength(1)
    const { signing_keys: keys, shasums_signature_url: link } = (await mirror.request(path, AS_MIRROR)).json()
    expect(keys.gpg_public_keys).toHaveLength(1)
    expect((await mirror.request(resolveMirrorLink(path, link), AS_MIRROR)).status).toBe(200)
  })

  test('checksums that lack a failing platform are signed only if the release is cached, here or at a parent', async () => {
    const clock = new TestClock()
    await using failing = await startOrigin()
    await failing.publish({
      provider: 'acme/widget',
      version: '1.0.0',
      key: null,
      document: ({ shasums_url: _sums, shasums_signature_url: _signature, ...document }) => document,
    })
    const config = (signatures: string) => ({ ...configure(signatures), upstream: { retries: 0 } })
    await using server = await startMirror({ origin: failing, now: clock.now, config: config('whenListed') })
    const countChecksums = async () =>
      (await fetchVerificationFiles(server, ...PACKAGE)).sums.body.toString().trim().split('\n').length
    failing.fault({ kind: 'download', platform: 'darwin_arm64' }, { status: 503 })
    expect(await listKeys(PATH, {}, server)).toEqual([])
    await server.reload(config('addIfMissing'))
    expect((await server.request(PATH)).json()).toMatchObject({ code: 'UPSTREAM_STATUS', upstream_status: 503 })
    // A child finds out for itself.
    expect(await listKeys(PATH, AS_MIRROR, server)).toEqual([])
    expect((await server.archive(...PACKAGE)).status).toBe(200)
    expect(await countChecksums()).toBe(3)
    const parent = { url: server.url, caFile: join(server.dataDir, 'trust/ca.pem') }
    await using sidecar = await startMirror({ origin: failing, config: { ...config('addIfMissing'), parent } })
    expect(await listKeys(PATH, {}, sidecar)).toHaveLength(1)
    failing.reset()
    await expect.poll(countChecksums).toBe(4)
    failing.fault({}, { status: 503 })
    clock.advance(86_400_000)
    expect(await countChecksums()).toBe(4)
  })

  test.each(['required', 'whenListed'])('a reload to %s stops the signing, also for earlier links', async (value) => {
    const link = await fetchSignatureLink()
    await mirror.reload(configure(value))
    expect(await listKeys(PATH)).toEqual([])
    expect((await mirror.request(link)).status).toBe(404)
  })

  test('our signature does not satisfy policy.signers, even if that names our key', async () => {
    await fetchSignatureLink()
    const [{ key_id: keyId }] = await listKeys(PATH)
    const policy = { signers: { [`${REGISTRY_HOST}/acme/*`]: [keyId] } }
    await mirror.reload({ ...configure('addIfMissing'), policy })
    expect((await mirror.request(PATH)).status).toBe(404)
  })

  test('explain still says unsigned, and origins shows the setting without a new value in its JSON', async () => {
    await fetchSignatureLink()
    const run = async (...args: string[]) => (await runAdminCommand(mirror, ...args)).stdout
    expect(await run('explain', `${REGISTRY_HOST}/acme/widget`, '1.0.0')).toContain('unsigned')
    expect(await run('origins')).toContain('addIfMissing')
    expect(JSON.parse(await run('origins', '--json')).items[0]).toMatchObject({
      signatures: 'whenListed',
      addsSignatures: true,
    })
  })

  test("a signed release keeps the publisher's signature, and later unsigned ones are rejected", async () => {
    await mirror.reload(configure('addIfMissing'))
    const signed = await origin.publish({ provider: 'acme/signed', version: '1.0.0' })
    await origin.publish({ provider: 'acme/signed', version: '2.0.0', key: null })
    const { signature } = await fetchVerificationFiles(mirror, 'acme/signed', '1.0.0', 'linux_amd64')
    expect(signature.body).toEqual(signed.signature)
    const unsigned = await mirror.request(downloadMetadataPath('acme/signed', '2.0.0', 'linux_amd64'))
    expect(unsigned.json().code).toBe('SIGNATURE_REQUIRED')
  })

  test('a damaged key is reported at the start, with advice for a key that the mirror created', async () => {
    await using damaged = await startMirror({ origin, config: configure('whenListed') })
    await writeFile(join(damaged.dataDir, 'state', 'signing-key.asc'), 'damaged')
    await damaged.reload(configure('addIfMissing'))
    await expect.poll(() => damaged.logText).toMatch(/cannot use its signing key/)
    expect(damaged.logText).toContain('restore this file from a backup, or delete it')
  })

  test('with whenListed, the log names the value once for a release that clients will reject', async () => {
    await using lenient = await startMirror({ origin, config: configure('whenListed') })
    const countWarnings = () => lenient.logText.split('addIfMissing').length - 1
    await listKeys(PATH, AS_MIRROR, lenient)
    expect(countWarnings()).toBe(0)
    await listKeys(PATH, {}, lenient)
    await listKeys(PATH, {}, lenient)
    expect(countWarnings()).toBe(1)
  })
})
