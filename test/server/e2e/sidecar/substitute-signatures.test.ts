import { hash } from 'node:crypto'
import { glob, mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishProviderOptions } from '../../../fixtures/origin/release.ts'
import { registryArchivePath, requestDownloadMetadata } from '../../../fixtures/registry-client.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { useFleetS3Server } from '../../fleet/fleet.suite.ts'
import { cacheWidgetInBucket, releaseObjectName } from '../../fleet/fleet-client.ts'

const PLATFORM = 'linux_amd64'
const openFleet = useFleetS3Server('memory')

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
})
afterAll(() => origin[Symbol.asyncDispose]())

const configure = (signatures: string) => ({ origins: { [REGISTRY_HOST]: { verification: { signatures } } } })
const startParent = (signatures: string) => startMirror({ origin, config: configure(signatures) })
const publish = (type: string, version: string, more: Partial<PublishProviderOptions> = {}) =>
  origin.publish({ provider: `acme/${type}`, version, platforms: [PLATFORM], ...more })

function startSidecar({ url, dataDir }: TestMirror, signatures: string, settings = {}) {
  const parent = { url, caFile: join(dataDir, 'trust/ca.pem') }
  return startMirror({ origin, config: { ...configure(signatures), parent, ...settings } })
}

/** Imports a version that the origin does not have. The mirror then signs it in place of the publisher. */
async function importWithLockFile(mirror: TestMirror, type: string, version: string): Promise<void> {
  const address = `${REGISTRY_HOST}/acme/${type}`
  const zip = zipSync({ [`terraform-provider-${type}`]: Buffer.from(version) })
  const lock = `provider "${address}" {\n  version = "${version}"\n  hashes = ["zh:${hash('sha256', zip)}"]\n}\n`
  await using directory = await TempSourceDirectory.create({ 'lock.hcl': lock })
  const providers = join(directory.path, 'providers')
  await mkdir(join(providers, address), { recursive: true })
  await writeFile(join(providers, address, `terraform-provider-${type}_${version}_${PLATFORM}.zip`), zip)
  const lockFile = join(directory.path, 'lock.hcl')
  expect(await runAdminCommand(mirror, 'import', providers, '--lock-file', lockFile)).toMatchObject({ code: 0 })
}

/** Fetches the archive, which the mirror verifies. Returns the download metadata. */
async function install(mirror: TestMirror, type: string, version: string) {
  const metadata = await requestDownloadMetadata(mirror, `acme/${type}`, version, PLATFORM)
  expect(metadata.status, String(metadata.body)).toBe(200)
  expect((await mirror.request(registryArchivePath(`acme/${type}`, version, PLATFORM))).status).toBe(200)
  return metadata.json()
}

const getErrorCode = async (mirror: TestMirror, type: string, version: string) =>
  (await requestDownloadMetadata(mirror, `acme/${type}`, version, PLATFORM)).json().code

test("each sidecar of a chain accepts an unsigned version after its parent's substitute signature, also after a restart", async () => {
  for (const version of ['2.0.0', '3.0.0']) await publish('chained', version, { key: null })
  await using parent = await startParent('whenListed')
  await importWithLockFile(parent, 'chained', '1.0.0')
  await using middle = await startSidecar(parent, 'whenListed')
  await using last = await startSidecar(middle, 'whenListed')
  expect(await install(last, 'chained', '1.0.0')).toMatchObject({
    signing_keys: { gpg_public_keys: [expect.anything()] },
    signed_by_mirror: true,
  })
  for (const sidecar of [middle, last]) await install(sidecar, 'chained', '2.0.0')
  await last.restart()
  await install(last, 'chained', '3.0.0')
})

test.each([
  ['an ordinary signature', 'plain', {}],
  ["a signature that the origin calls a mirror's", 'claiming', { signed_by_mirror: true }],
])('a mirror and its sidecar both reject an unsigned version after %s', async (_, type, fields) => {
  await publish(type, '1.0.0', { document: (document) => ({ ...document, ...fields }) })
  await publish(type, '2.0.0', { key: null })
  await using parent = await startParent('whenListed')
  await using sidecar = await startSidecar(parent, 'whenListed')
  for (const mirror of [parent, sidecar])
    expect(await install(mirror, type, '1.0.0')).not.toHaveProperty('signed_by_mirror')
  expect(await getErrorCode(parent, type, '2.0.0')).toBe('SIGNATURE_REQUIRED')

  // Only the sidecar's own record can reject what a new parent accepts.
  await sidecar.stop()
  await using newParent = await startParent('whenListed')
  await install(newParent, type, '2.0.0')
  await using moved = await startSidecar(newParent, 'whenListed', { dataDir: sidecar.dataDir })
  expect(await getErrorCode(moved, type, '2.0.0')).toBe('SIGNATURE_REQUIRED')
})

test("a mirror that loses its trust record and becomes a sidecar still knows that an origin's marked signature was the publisher's", async () => {
  await publish('converted', '1.0.0', { document: (document) => ({ ...document, signed_by_mirror: true }) })
  await publish('converted', '2.0.0', { key: null })
  await using mirror = await startParent('whenListed')
  await install(mirror, 'converted', '1.0.0')
  await mirror.stop()
  const trustRecords = await Array.fromAsync(glob(join(mirror.dataDir, '**/converted/trust.json')))
  expect(trustRecords).toHaveLength(1)
  for (const path of trustRecords) await rm(path)

  await using parent = await startParent('whenListed')
  await install(parent, 'converted', '2.0.0')
  await using sidecar = await startSidecar(parent, 'whenListed', { dataDir: mirror.dataDir })
  expect(await getErrorCode(sidecar, 'converted', '2.0.0')).toBe('SIGNATURE_REQUIRED')
})

test('with addIfMissing, a sidecar installs the lock-file version of a provider that it has seen signed', async () => {
  await publish('signed', '2.0.0')
  await using parent = await startParent('addIfMissing')
  await importWithLockFile(parent, 'signed', '1.0.0')
  await using sidecar = await startSidecar(parent, 'addIfMissing')
  await install(sidecar, 'signed', '2.0.0')
  await install(sidecar, 'signed', '1.0.0')
})

test('with addIfMissing, a replica that has never served the signed version also signs the lock-file version', async () => {
  await using fleet = await openFleet()
  const config = { ...configure('addIfMissing'), listen: { port: 0 } }
  const importer = await fleet.start({ config })
  await cacheWidgetInBucket(fleet, importer, '2.0.0')
  await importWithLockFile(importer, 'widget', '1.0.0')
  await expect.poll(() => fleet.read(releaseObjectName('1.0.0'))).toContain('"stored"')
  await using sidecar = await startSidecar(await fleet.start({ config }), 'required')
  await install(sidecar, 'widget', '1.0.0')
})

test('with addIfMissing, a sidecar gets every version of a provider that was never signed without a signature', async () => {
  await publish('unsigned', '2.0.0', { key: null })
  await using parent = await startParent('addIfMissing')
  await importWithLockFile(parent, 'unsigned', '1.0.0')
  await using strict = await startSidecar(parent, 'required')
  await using lenient = await startSidecar(parent, 'addIfMissing')
  for (const version of ['1.0.0', '2.0.0']) {
    expect(await getErrorCode(strict, 'unsigned', version), version).toMatch(/^(SIGNATURE|CHECKSUMS?)_/)
    await install(lenient, 'unsigned', version)
  }
})
