import * as openpgp from 'openpgp'
import { describe, expect, it } from 'vitest'
import type { PublicSigningKey } from '../../../src/terraform/protocol/unverified-release.ts'
import { verifyOpenPgpSignature } from '../../../src/terraform/verify/signature.ts'
import {
  daysFromFixedNow,
  FIXED_NOW,
  generatePgpKey,
  signDetached,
  signWithoutChecks,
  toSigningKeyEntry,
} from './key-fixture.ts'

const sums = Buffer.from(`${'a'.repeat(64)}  terraform-provider-acme_1.0.0_linux_amd64.zip\n`)
const acme = await generatePgpKey()
const other = await generatePgpKey()
const good = await signDetached(sums, acme.privateKey, daysFromFixedNow(-100))
const upstreamUrl = 'https://acme.example/SHA256SUMS.sig'

/** Other code checks the signature if the keys come from a registry. */
const KEY_SOURCES = [
  { source: "a registry's keys", verify: createVerifier(true) },
  { source: 'configured keys', verify: createVerifier(false) },
]

function createVerifier(areKeysFromRegistry: boolean) {
  return (signature: Uint8Array, keys: readonly PublicSigningKey[], expiredKeys: 'accept' | 'refuse' = 'accept') =>
    verifyOpenPgpSignature(sums, signature, keys, { now: FIXED_NOW, expiredKeys, areKeysFromRegistry, upstreamUrl })
}

function rejection(code: string, message: string | RegExp = '') {
  const text = message instanceof RegExp ? expect.stringMatching(message) : expect.stringContaining(message)
  return { name: 'MirrorError', code, message: text }
}

describe.each(KEY_SOURCES)('verifyOpenPgpSignature, with $source', ({ verify }) => {
  it('accepts a signature by the listed key, and returns the signer and the time', async () => {
    expect(await verify(good, [toSigningKeyEntry(acme.publicKey)])).toEqual({
      keyId: acme.publicKey.getKeyID().toHex().toUpperCase(),
      fingerprint: acme.publicKey.getFingerprint(),
      userId: 'Acme <providers@acme.example>',
      signedAt: daysFromFixedNow(-100).toISOString(),
      keyExpired: false,
      weak: false,
    })
  })

  it('rejects a signature over different data, and names the URL', async () => {
    const signature = await signDetached(Buffer.from(`${sums}\n`), acme.privateKey, daysFromFixedNow(-100))
    const tampered = verify(signature, [toSigningKeyEntry(acme.publicKey)])
    await expect(tampered).rejects.toMatchObject({
      ...rejection('SIGNATURE_INVALID', upstreamUrl),
      fields: { upstreamUrl },
    })
  })

  it('rejects a signature by a key that is not listed', async () => {
    await expect(verify(good, [toSigningKeyEntry(other.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', `no readable key has id ${acme.publicKey.getKeyID().toHex().toUpperCase()}`),
    )
    await expect(verify(good, [])).rejects.toMatchObject(rejection('SIGNATURE_INVALID'))
  })

  it('accepts a signature by the second listed key, and a valid signature after an invalid one', async () => {
    const { keyId } = await verify(good, [toSigningKeyEntry(other.publicKey), toSigningKeyEntry(acme.publicKey)])
    expect(keyId).toBe(acme.publicKey.getKeyID().toHex().toUpperCase())
    const stranger = await signDetached(sums, other.privateKey, daysFromFixedNow(-100))
    const wrong = await signDetached(Buffer.from('other bytes'), acme.privateKey, daysFromFixedNow(-100))
    await verify(Buffer.concat([stranger, good]), [toSigningKeyEntry(acme.publicKey)])
    await verify(Buffer.concat([wrong, good]), [toSigningKeyEntry(acme.publicKey)])
  })

  it('checks at most 16 signatures in one file', async () => {
    const stranger = await signDetached(sums, other.privateKey, daysFromFixedNow(-100))
    const many = (count: number) => Buffer.concat([...new Array<Uint8Array>(count).fill(stranger), good])
    await verify(many(15), [toSigningKeyEntry(acme.publicKey)])
    await expect(verify(many(16), [toSigningKeyEntry(acme.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID'),
    )
  })
})

describe.each(KEY_SOURCES)('the signature format check, with $source', ({ verify }) => {
  it('rejects an ASCII-armored signature, as clients do', async () => {
    const armored = (await openpgp.readSignature({ binarySignature: good })).armor()
    const signature = Buffer.from(armored)
    await expect(verify(signature, [toSigningKeyEntry(acme.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'armored'),
    )
  })

  it.each([
    ['an empty file', Buffer.alloc(0)],
    ['an HTML page', Buffer.from('<html></html>')],
    ['cosign text', Buffer.from('MEUCIQDx0000000000000000000000000000')],
    ['a truncated packet', Buffer.from(good.subarray(0, good.length - 9))],
    ['random high bytes', Buffer.alloc(300, 0xff)],
    ['a huge file', Buffer.alloc(300_000, 0x88)],
    ['a public key', Buffer.from(acme.publicKey.write())],
  ])('rejects %s as a signature', async (_, signature) => {
    await expect(verify(signature, [toSigningKeyEntry(acme.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID'),
    )
  })

  it("rejects a key's self-certification in place of a signature over data", async () => {
    const certification = acme.publicKey.users[0]?.selfCertifications[0]
    if (certification === undefined) throw new Error('the key has a self-certification')
    const packets = new openpgp.PacketList<openpgp.SignaturePacket>()
    packets.push(certification)
    await expect(verify(packets.write(), [toSigningKeyEntry(acme.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'not a signature over a document'),
    )
  })

  it('keeps the error message short, however many keys fail', async () => {
    const wrong = await signDetached(Buffer.from('other'), acme.privateKey, daysFromFixedNow(-100))
    const many = Buffer.concat(new Array<Uint8Array>(16).fill(wrong))
    const keys = new Array<PublicSigningKey>(40).fill(toSigningKeyEntry(acme.publicKey))
    const error = await verify(many, keys).catch((caught) => caught)
    expect(error.message.length).toBeLessThan(800)
  })
})

describe.each(KEY_SOURCES)('key validation at the time of signing, with $source', ({ verify }) => {
  const retired = openpgp.enums.reasonForRevocation.keyRetired
  const superseded = openpgp.enums.reasonForRevocation.keySuperseded
  const compromised = openpgp.enums.reasonForRevocation.keyCompromised

  it.each([
    ['compromised, before it signed', compromised, -200],
    ['compromised, after it signed', compromised, -50],
    ['retired, after it signed', retired, -50],
    ['superseded, after it signed', superseded, -50],
    ['retired, before it signed', retired, -200],
  ])('rejects a key that was revoked as %s', async (_, flag, days) => {
    const { publicKey } = await openpgp.revokeKey({
      key: acme.privateKey,
      reasonForRevocation: { flag },
      date: daysFromFixedNow(days),
      format: 'object',
    })
    await expect(verify(good, [toSigningKeyEntry(publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'revoked'),
    )
  })

  it('rejects a signature by a revoked subkey', async () => {
    const { privateKey } = await generatePgpKey({ subkeys: [{ sign: true }] })
    const signature = await signDetached(sums, privateKey, daysFromFixedNow(-100))
    const [subkey] = privateKey.subkeys
    if (subkey === undefined || !(privateKey.keyPacket instanceof openpgp.SecretKeyPacket))
      throw new Error('no sub-key')
    await verify(signature, [toSigningKeyEntry(privateKey.toPublic())])
    privateKey.subkeys[0] = await subkey.revoke(privateKey.keyPacket, { flag: superseded }, daysFromFixedNow(-50))
    await expect(verify(signature, [toSigningKeyEntry(privateKey.toPublic())])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'revoked'),
    )
  })

  it('rejects a key that was created after the signature', async () => {
    const signature = await signWithoutChecks(sums, acme.privateKey, { date: daysFromFixedNow(-1001) })
    await expect(verify(signature, [toSigningKeyEntry(acme.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', /newer than the signature|created after the signature/),
    )
  })

  it('rejects a signature from the future, but tolerates a clock that is slightly ahead', async () => {
    const keys = [toSigningKeyEntry(acme.publicKey)]
    await verify(await signWithoutChecks(sums, acme.privateKey, { date: daysFromFixedNow(0.5) }), keys)
    const future = await signWithoutChecks(sums, acme.privateKey, { date: daysFromFixedNow(3) })
    await expect(verify(future, keys)).rejects.toMatchObject(rejection('SIGNATURE_INVALID', "this machine's clock"))
  })

  it('rejects a signature whose own lifetime has expired', async () => {
    const signature = await signWithoutChecks(sums, acme.privateKey, {
      date: daysFromFixedNow(-100),
      lifeSeconds: 86_400,
    })
    await expect(verify(signature, [toSigningKeyEntry(acme.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'the signature has expired'),
    )
  })

  it('accepts and flags a key that expired after signing, unless expiredKeys is refuse', async () => {
    const { privateKey, publicKey } = await generatePgpKey({ keyExpirationTime: 950 * 86_400 })
    const signature = await signDetached(sums, privateKey, daysFromFixedNow(-100))
    expect(await verify(signature, [toSigningKeyEntry(publicKey)])).toMatchObject({ keyExpired: true })
    await expect(verify(signature, [toSigningKeyEntry(publicKey)], 'refuse')).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'expired keys are rejected here'),
    )
  })

  it('accepts a subkey that expired after signing, under a primary key that never expires', async () => {
    const { privateKey, publicKey } = await generatePgpKey({
      subkeys: [{ sign: true, keyExpirationTime: 950 * 86_400 }],
    })
    const signature = await signDetached(sums, privateKey, daysFromFixedNow(-100))
    const signer = await verify(signature, [toSigningKeyEntry(publicKey)])
    expect(signer).toMatchObject({ keyExpired: true, fingerprint: publicKey.getFingerprint() })
    await expect(verify(signature, [toSigningKeyEntry(publicKey)], 'refuse')).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID'),
    )
  })

  it('accepts a key that was renewed after signing, and prefers it to an expired copy', async () => {
    const { privateKey, publicKey } = await generatePgpKey({ keyExpirationTime: 950 * 86_400 })
    const signature = await signDetached(sums, privateKey, daysFromFixedNow(-100))
    const renewed = await openpgp.reformatKey({
      privateKey,
      userIDs: { name: 'Acme', email: 'providers@acme.example' },
      keyExpirationTime: 3000 * 86_400,
      date: daysFromFixedNow(-60),
      format: 'object',
    })
    for (const keys of [[renewed.publicKey], [publicKey, renewed.publicKey], [renewed.publicKey, publicKey]]) {
      for (const rule of ['accept', 'refuse'] as const) {
        expect(await verify(signature, keys.map(toSigningKeyEntry), rule)).toMatchObject({ keyExpired: false })
      }
    }
  })
})

describe('a key that had expired when it signed', async () => {
  const verifyAtRegistry = createVerifier(true)
  const verifyConfigured = createVerifier(false)
  const { privateKey, publicKey } = await generatePgpKey({ keyExpirationTime: 950 * 86_400 })
  const keys = [toSigningKeyEntry(publicKey)]
  const date = daysFromFixedNow(-10)
  const late = await signWithoutChecks(sums, privateKey, { date })

  it('is accepted and flagged if a registry lists it, unless expiredKeys is refuse', async () => {
    expect(await verifyAtRegistry(late, keys)).toMatchObject({ keyExpired: true })
    await expect(verifyAtRegistry(late, keys, 'refuse')).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'expired'),
    )
  })

  it('is rejected if it signed different data', async () => {
    const signature = await signWithoutChecks(Buffer.from(`${sums}\n`), privateKey, { date })
    await expect(verifyAtRegistry(signature, keys)).rejects.toMatchObject(rejection('SIGNATURE_INVALID', 'digest'))
  })

  it('is rejected if the registry also lists a revoked copy', async () => {
    const revoked = await openpgp.revokeKey({ key: privateKey, date: daysFromFixedNow(-200), format: 'object' })
    await expect(verifyAtRegistry(late, [...keys, toSigningKeyEntry(revoked.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'revoked'),
    )
  })

  it('is rejected if it is a configured key', async () => {
    await expect(verifyConfigured(late, keys)).rejects.toMatchObject(rejection('SIGNATURE_INVALID', 'expired'))
  })

  it('is rejected if it is a configured key, even if its self-signature is newer', async () => {
    const reformatted = await openpgp.reformatKey({
      privateKey,
      userIDs: { name: 'Acme', email: 'providers@acme.example' },
      keyExpirationTime: 950 * 86_400,
      date: daysFromFixedNow(-5),
      format: 'object',
    })
    await expect(verifyConfigured(late, [toSigningKeyEntry(reformatted.publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'the key had expired when it signed'),
    )
  })
})

describe.each(KEY_SOURCES)('weak algorithms, with $source', ({ verify }) => {
  it('a SHA-1 signature is accepted as in clients, and flagged as weak', async () => {
    const key = await generatePgpKey({ type: 'rsa', rsaBits: 2048 })
    const sha1 = await signWithoutChecks(sums, key.privateKey, {
      date: daysFromFixedNow(-100),
      hash: openpgp.enums.hash.sha1,
    })
    expect(await verify(sha1, [toSigningKeyEntry(key.publicKey)])).toMatchObject({ weak: true })
    const sha256 = await signWithoutChecks(sums, key.privateKey, { date: daysFromFixedNow(-100) })
    expect(await verify(sha256, [toSigningKeyEntry(key.publicKey)])).toMatchObject({ weak: false })
  })

  it('a 1024-bit RSA key is accepted as in clients, and flagged as weak', async () => {
    const config = { minRSABits: 1024 }
    const { privateKey, publicKey } = await generatePgpKey({ type: 'rsa', rsaBits: 1024, config })
    const signature = await signDetached(sums, privateKey, daysFromFixedNow(-100), config)
    expect(await verify(signature, [toSigningKeyEntry(publicKey)])).toMatchObject({ weak: true })
  })

  it('an MD5 signature is rejected', async () => {
    const { privateKey, publicKey } = await generatePgpKey({ type: 'rsa', rsaBits: 2048 })
    const signature = await signWithoutChecks(sums, privateKey, {
      date: daysFromFixedNow(-100),
      hash: openpgp.enums.hash.md5,
    })
    await expect(verify(signature, [toSigningKeyEntry(publicKey)])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID', 'MD5'),
    )
  })
})

describe.each(KEY_SOURCES)('unreadable keys, with $source', ({ verify }) => {
  const unreadable = [
    ['empty', ''],
    ['text', 'no key here'],
    ['a truncated block', acme.publicKey.armor().slice(0, 300)],
    ['garbage in armor', '-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nAAAA\n-----END PGP PUBLIC KEY BLOCK-----\n'],
    ['a private key', other.privateKey.armor()],
    ['binary garbage', '\u0099\u0001\u0002'],
  ] as const

  it.each(unreadable)('the error is KEY_UNREADABLE with a reason if the only key is %s', async (_, text) => {
    await expect(verify(good, [toSigningKeyEntry(text)])).rejects.toMatchObject(
      rejection('KEY_UNREADABLE', /unreadable: .*key 1: ./),
    )
  })

  it.each(unreadable)('an unreadable key is ignored if another listed key signed: %s', async (_, text) => {
    await verify(good, [toSigningKeyEntry(text), toSigningKeyEntry(acme.publicKey)])
    await verify(good, [toSigningKeyEntry(acme.publicKey), toSigningKeyEntry(text)])
  })

  it('a failed signature is blamed on an unreadable key only if no readable key is its issuer', async () => {
    const broken = toSigningKeyEntry('broken')
    await expect(verify(good, [toSigningKeyEntry(other.publicKey), broken])).rejects.toMatchObject(
      rejection('KEY_UNREADABLE'),
    )
    const wrong = await signDetached(Buffer.from('other'), acme.privateKey, daysFromFixedNow(-100))
    await expect(verify(wrong, [toSigningKeyEntry(acme.publicKey), broken])).rejects.toMatchObject(
      rejection('SIGNATURE_INVALID'),
    )
  })
})

describe.each(KEY_SOURCES)('the parser for signing keys, with $source', ({ verify }) => {
  const armor = acme.publicKey.armor()
  const binary = Buffer.from(acme.publicKey.write()).toString('latin1')
  it.each([
    ['garbage after END', `${armor}\ngit st\n`],
    ['text before BEGIN', `Key of Acme:\n${armor}`],
    ['two blocks, the second signed', other.publicKey.armor() + armor],
    ['a truncated block before the good one', `-----BEGIN PGP PUBLIC KEY BLOCK-----\n${armor}`],
    ['a blank line of no-break spaces', armor.replace(/\r?\n\r?\n/, '\n\u00a0\n')],
    ['CRLF', armor.replace(/\r?\n/g, '\r\n')],
    ['LF', armor.replace(/\r\n/g, '\n')],
    ['CR', armor.replace(/\r?\n/g, '\r')],
    ['a binary key', binary],
  ])('reads a signing key entry with %s', async (_, text) => {
    expect(await verify(good, [toSigningKeyEntry(text)])).toMatchObject({
      fingerprint: acme.publicKey.getFingerprint(),
    })
  })

  it('reads at most 64 signing keys', async () => {
    const many = (count: number) => new Array<PublicSigningKey>(count).fill(toSigningKeyEntry(other.publicKey))
    await verify(good, [...many(63), toSigningKeyEntry(acme.publicKey)])
    await expect(verify(good, [...many(64), toSigningKeyEntry(acme.publicKey)])).rejects.toMatchObject(
      rejection('KEY_UNREADABLE', 'more than 64 keys'),
    )
  })

  it('reads no more than 1 MB of key text, in linear time', async () => {
    const before = process.threadCpuUsage()
    const begins = '-----BEGIN PGP PUBLIC KEY BLOCK-----\n'.repeat(27_000)
    await expect(verify(good, [toSigningKeyEntry(begins)])).rejects.toMatchObject(rejection('KEY_UNREADABLE'))
    await expect(
      verify(good, [toSigningKeyEntry(`${begins}${begins}`), toSigningKeyEntry(acme.publicKey)]),
    ).rejects.toMatchObject(rejection('KEY_UNREADABLE', 'more than 64 keys or'))
    await expect(
      verify(good, [toSigningKeyEntry('-----END PGP PUBLIC KEY BLOCK-----\n'.repeat(27_000))]),
    ).rejects.toMatchObject(rejection('KEY_UNREADABLE'))
    await expect(verify(good, [toSigningKeyEntry(' '.repeat(1_000_000))])).rejects.toMatchObject(
      rejection('KEY_UNREADABLE'),
    )
    expect(process.threadCpuUsage(before).user / 1_000).toBeLessThan(3000)
  })
})
