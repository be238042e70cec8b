import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { verifyOpenPgpSignature } from '../../../src/terraform/verify/signature.ts'
import { createTempGpgKeyring, hasGpg, type TempGpgKeyring } from './gpg-fixture.ts'
import { FIXED_NOW, toSigningKeyEntry } from './key-fixture.ts'

const sums = Buffer.from(`${'a'.repeat(64)}  terraform-provider-acme_1.0.0_linux_amd64.zip\n`)

describe.skipIf(!hasGpg)('signatures of GnuPG', () => {
  let gpg: TempGpgKeyring

  beforeAll(async () => {
    gpg = await createTempGpgKeyring()
  })

  afterAll(() => gpg[Symbol.asyncDispose]())

  /** Verifies with the key as a registry's and as a configured key, and expects the same signer. */
  async function verify(user: string, signature: Buffer) {
    const keys = [toSigningKeyEntry(gpg.exportKey(user))]
    const verifyWith = (areKeysFromRegistry: boolean) =>
      verifyOpenPgpSignature(sums, signature, keys, { now: FIXED_NOW, expiredKeys: 'accept', areKeysFromRegistry })
    const signer = await verifyWith(true)
    expect(await verifyWith(false)).toEqual(signer)
    return signer
  }

  it.each(['ed25519', 'nistp256', 'secp256k1', 'brainpoolP256r1', 'rsa3072', 'dsa2048'])(
    'accepts a GnuPG signature made with %s',
    async (algorithm) => {
      const user = gpg.makeKey(algorithm)
      const signer = await verify(user, gpg.sign(sums, [user]))
      expect(signer).toMatchObject({ weak: false, keyExpired: false, userId: user })
    },
  )

  it.each(['rsa1024', 'dsa1024'])('accepts a GnuPG signature made with %s, and flags it as weak', async (algorithm) => {
    const user = gpg.makeKey(algorithm)
    expect(await verify(user, gpg.sign(sums, [user]))).toMatchObject({ weak: true })
  })

  it('accepts text-mode and double signatures, and flags SHA-1 as weak', async () => {
    const [one, two] = [gpg.makeKey('ed25519', '10y'), gpg.makeKey('rsa2048', '10y')]
    expect(await verify(one, gpg.sign(sums, [one], ['--textmode']))).toMatchObject({ weak: false })
    const both = gpg.sign(sums, [one, two])
    expect(await verify(one, both)).toMatchObject({ userId: one })
    expect(await verify(two, both)).toMatchObject({ userId: two })
    const sha1 = gpg.sign(sums, [two], ['--digest-algo', 'SHA1'])
    expect(await verify(two, sha1)).toMatchObject({ weak: true })
  })

  it('accepts a key that expired after signing, and rejects an armored signature', async () => {
    const user = gpg.makeKey('ed25519', '1y')
    const signer = await verify(user, gpg.sign(sums, [user]))
    expect(signer).toMatchObject({ keyExpired: true, signedAt: '2024-06-01T12:00:00.000Z' })
    const armored = gpg.sign(sums, [user], ['--armor'])
    await expect(verify(user, armored)).rejects.toMatchObject({ code: 'SIGNATURE_INVALID' })
  })
})
