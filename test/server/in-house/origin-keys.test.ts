import { rm, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import * as openpgp from 'openpgp'
import { expect, test } from 'vitest'
import { runDiagnostics } from '../../../src/doctor/diagnostics.ts'
import { getSigningKeyExpiry, readInHouseSigningKeyFile, signChecksums } from '../../../src/server/in-house/signing.ts'
import { readAdminToken } from '../../fixtures/admin-client.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { signInToConsole } from '../ui/console-client.ts'
import {
  buildPublishArguments,
  buildReleaseFiles,
  fetchModuleVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  inHouseMirrorOptions,
  startInHouseMirror,
  tempDirectoryWithFiles,
  writeFileTree,
} from './in-house-fixture.ts'

const DAY = 86_400_000
const daysAgo = (days: number) => new Date(Math.floor(Date.now() / 1_000) * 1_000 - days * DAY)
const userIDs = { name: 'Acme' }

/** A key that was created 100 days ago. */
async function createKeyValidFor(days: number, more: object = {}) {
  const options = { userIDs, date: daysAgo(100), keyExpirationTime: days * 86_400, ...more }
  return await openpgp.generateKey({ ...options, format: 'object' })
}

/** The provider in version 1.0.0 from 50 days ago, and in 2.0.0 from today. */
async function releases(files: Record<string, string>): Promise<string> {
  const root = await tempDirectoryWithFiles(files)
  const old = await buildReleaseFiles('1.0.0')
  await writeFileTree(join(root, IN_HOUSE_PROVIDER), { ...old, ...(await buildReleaseFiles('2.0.0')) })
  for (const name of Object.keys(old)) await utimes(join(root, IN_HOUSE_PROVIDER, name), daysAgo(50), daysAgo(50))
  return root
}

const download = (mirror: TestMirror, version: string) =>
  mirror.request(`/v1/providers/${IN_HOUSE_PROVIDER}/${version}/download/linux/amd64`)

async function reports(mirror: TestMirror) {
  const findings = await runDiagnostics({ set: [], cwd: mirror.directory, env: {}, isOffline: true, providers: [] })
  return {
    doctor: findings.filter(({ check, verdict }) => check === `origin ${IN_HOUSE_HOST}` && verdict !== 'ok'),
    console: (await (await signInToConsole(mirror, await readAdminToken(mirror))).open('')).text,
    metric: /^terramirror_origin_key_expiry\S+ (\d+)$/m.exec(await mirror.metrics())?.[1],
  }
}

test('a signing key that expires soon is reported until a reload finds a renewed key', async () => {
  const { privateKey } = await createKeyValidFor(110)
  const root = await releases({ '.key': privateKey.armor() })
  const settings = { signingKeyFile: join(root, '.key') }
  await using mirror = await startInHouseMirror(root, settings)
  expect(await reports(mirror)).toEqual({
    doctor: [expect.objectContaining({ verdict: 'warning', text: expect.stringContaining('expires on') })],
    console: expect.stringContaining(`The signing key of ${IN_HOUSE_HOST} expires soon`),
    metric: String(Number(await privateKey.getExpirationTime()) / 1_000),
  })
  await writeFileTree(root, { '.key': (await openpgp.reformatKey({ privateKey, userIDs })).privateKey })
  await mirror.reload(inHouseMirrorOptions(root, settings).config ?? {})
  expect(await reports(mirror)).toEqual({
    doctor: [],
    console: expect.not.stringContaining('signing key'),
    metric: undefined,
  })
  expect((await download(mirror, '1.0.0')).status).toBe(200)
})

test('with an expired key, the mirror starts, serves earlier versions, and publishes only modules', async () => {
  const root = await releases({ '.key': (await createKeyValidFor(90)).privateKey.armor() })
  await using mirror = await startInHouseMirror(root, { signingKeyFile: join(root, '.key') })
  expect((await download(mirror, '1.0.0')).status).toBe(200)
  expect((await download(mirror, '2.0.0')).json()).toMatchObject({
    code: 'ORIGIN_KEY_UNUSABLE',
    error: expect.stringContaining('expired on'),
  })
  const provider = await runCommand(
    await buildPublishArguments(mirror, [
      await tempDirectoryWithFiles(await buildReleaseFiles('3.0.0')),
      IN_HOUSE_PROVIDER,
    ]),
  )
  expect(provider).toMatchObject({ code: 1, stderr: expect.stringContaining('signingKeyFile expired on') })
  await runCommand(
    await buildPublishArguments(mirror, [
      await tempDirectoryWithFiles({ 'main.tf': 'locals {}' }),
      IN_HOUSE_MODULE,
      '1.0.0',
    ]),
  )
  expect(await fetchModuleVersions(mirror)).toEqual(['1.0.0'])
})

test.each(['revoked', 'damaged', 'deleted'])(
  'a %s signing key prevents neither a reload nor a restart',
  async (fault) => {
    const { privateKey } = await createKeyValidFor(0)
    const root = await releases({ '.key': privateKey.armor() })
    const settings = { signingKeyFile: join(root, '.key') }
    await using mirror = await startInHouseMirror(root, settings)
    const before = (await download(mirror, '1.0.0')).json()
    await mirror.restart()
    if (fault === 'deleted') await rm(settings.signingKeyFile)
    else await writeFileTree(root, { '.key': fault === 'damaged' ? 'x' : (await privateKey.revoke()).armor() })
    for (const apply of [
      () => mirror.reload(inHouseMirrorOptions(root, settings).config ?? {}),
      () => mirror.restart(),
    ]) {
      await apply()
      expect((await download(mirror, '1.0.0')).json()).toEqual(before)
      expect((await download(mirror, '2.0.0')).json().code).toBe('ORIGIN_KEY_UNUSABLE')
    }
    expect(await reports(mirror)).toEqual({
      doctor: [expect.objectContaining({ verdict: 'problem', text: expect.stringContaining('signingKeyFile') })],
      console: expect.stringContaining('cannot serve new provider versions'),
      metric: '0',
    })
  },
)

test('a missing publisher key file fails only the first start, and no release is served unverified', async () => {
  const key = await createOriginSigningKey()
  const root = await tempDirectoryWithFiles()
  await writeFileTree(join(root, IN_HOUSE_PROVIDER), await buildReleaseFiles('1.0.0', { sums: key }))
  const settings = { keys: join(root, '.keys'), verification: { signatures: 'whenListed' } }
  await expect(startInHouseMirror(root, settings)).rejects.toThrow('cannot be read')
  await writeFileTree(root, { '.keys': key.asciiArmor })
  await using mirror = await startInHouseMirror(root, settings)
  await rm(settings.keys)
  await mirror.restart()
  expect((await download(mirror, '1.0.0')).json().code).toBe('ORIGIN_KEY_UNUSABLE')
})

test('a signature is backdated, for clients whose clock is behind', async () => {
  const root = await releases({ '.key': (await createKeyValidFor(0)).privateKey.armor() })
  await using mirror = await startInHouseMirror(root, { signingKeyFile: join(root, '.key') })
  const link = (await download(mirror, '2.0.0')).json().shasums_signature_url
  const { body } = await mirror.request(
    new URL(link, `${mirror.url}v1/providers/${IN_HOUSE_PROVIDER}/2.0.0/download/linux/amd64`).pathname,
  )
  expect(await signedAt(body)).toBeLessThan(Date.now() - 3_000_000)
})

test('a renewed key dates signatures of earlier releases to its renewal, so they are reproducible', async () => {
  const date = daysAgo(5)
  const { privateKey } = await openpgp.reformatKey({
    privateKey: (await createKeyValidFor(0)).privateKey,
    userIDs,
    date,
    format: 'object',
  })
  expect(await signedAt((await signChecksums(new Map(), privateKey, Number(daysAgo(50)))).signature)).toBe(Number(date))
})

test('a signing key stays usable after a subkey expires, until its primary key does', async () => {
  const { privateKey } = await createKeyValidFor(200, { subkeys: [{ sign: true, keyExpirationTime: 86_400 }] })
  expect(await getSigningKeyExpiry(privateKey)).toBe(Number(await privateKey.getExpirationTime()))
})

test('the first unexpired key in a file with several keys is used for signing', async () => {
  const keys = [await createKeyValidFor(1), await createKeyValidFor(200), await createKeyValidFor(300)].map(
    ({ privateKey }) => privateKey,
  )
  const exported = openpgp.armor(openpgp.enums.armor.privateKey, Buffer.concat(keys.map((key) => key.write())))
  const files = { exported, appended: keys.map((key) => key.armor()).join('') }
  const root = await tempDirectoryWithFiles(files)
  for (const name of Object.keys(files)) {
    expect((await readInHouseSigningKeyFile(join(root, name), 'key')).getFingerprint()).toBe(keys[1]?.getFingerprint())
  }
})

async function signedAt(binarySignature: Uint8Array): Promise<number> {
  return Number((await openpgp.readSignature({ binarySignature })).packets[0]?.created)
}
