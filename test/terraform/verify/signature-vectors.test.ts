import { readdirSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { verifyOpenPgpSignature } from '../../../src/terraform/verify/signature.ts'
import { parseOpenPgpSigningKeys } from '../../../src/terraform/verify/signing-keys.ts'
import { FIXED_NOW, toSigningKeyEntry } from './key-fixture.ts'
import { hasTestVectors, readTestVectorBytes, testVectorUrl } from './vectors.ts'

const OLD_AND_NEW_72D7468F = [
  'hashicorp-72D7468F-releaseauth.asc',
  'hashicorp-hc-install.asc',
  'hashicorp-releases-terraform-repo.asc',
  'hashicorp-tenv-testdata.asc',
  'hashicorp-tfenv.asc',
  'opentofu-testing-public-key.asc',
  'terve-hashicorp-72D7468F.asc',
]
/** Copies whose primary key expired on 2026-04-18, before the fixed time of these tests. */
const OLD_COPIES = ['hashicorp-tfenv.asc', 'opentofu-testing-public-key.asc', 'terve-hashicorp-72D7468F.asc']

/** The keys that verify each signature, from section 2 of vectors/README.md. */
const GOOD: Readonly<Record<string, readonly string[]>> = {
  'hc-install-mock/0.14.11/terraform_0.14.11_SHA256SUMS.2FCA0A85.sig': ['hc-install-mock-2FCA0A85.pub.asc'],
  'hc-install-mock/0.14.11/terraform_0.14.11_SHA256SUMS.sig': ['hc-install-mock-2FCA0A85.pub.asc'],
  'hc-install-mock/0.15.0-rc2/terraform_0.15.0-rc2_SHA256SUMS.2FCA0A85.sig': ['hc-install-mock-2FCA0A85.pub.asc'],
  'hc-install-mock/0.15.0-rc2/terraform_0.15.0-rc2_SHA256SUMS.sig': ['hc-install-mock-2FCA0A85.pub.asc'],
  'realistic/placeholder.bad.sig': [],
  'realistic/placeholder.good.sig': ['test-author-37A6AB3BCF2C170A.asc'],
  'sample_0.1.0/sample_0.1.0_SHA256SUMS.sig': ['terraform-sample-200BDA882C95B80A.asc'],
  'terraform-cloudplugin_0.1.0/terraform-cloudplugin_0.1.0_SHA256SUMS.sig': ['terraform-sample-200BDA882C95B80A.asc'],
  'terraform-provider-null_3.1.0/terraform-provider-null_3.1.0_SHA256SUMS.72D7468F.sig': OLD_AND_NEW_72D7468F,
  'terraform_0.13.1/terraform_0.13.1_SHA256SUMS.348FFC4C.sig': [
    'hashicorp-348FFC4C-from-protocol-docs.asc',
    'terve-hashicorp-348FFC4C.asc',
  ],
  'terraform_0.13.1/terraform_0.13.1_SHA256SUMS.72D7468F.sig': OLD_AND_NEW_72D7468F,
  'terraform_1.3.7/terraform_1.3.7_SHA256SUMS.72D7468F.sig': OLD_AND_NEW_72D7468F,
  'terraform_1.3.7/terraform_1.3.7_SHA256SUMS.sig': OLD_AND_NEW_72D7468F,
  'terraform_1.6.6/terraform_1.6.6_SHA256SUMS.sig': OLD_AND_NEW_72D7468F,
  'tofu_1.6.0-cosign/tofu_1.6.0_SHA256SUMS.sig': [],
}
/** Made by the subkey that expired on 2022-04-20, in every copy of the key. */
const BY_EXPIRED_SUBKEY = [
  'terraform-provider-null_3.1.0/terraform-provider-null_3.1.0_SHA256SUMS.72D7468F.sig',
  'terraform_0.13.1/terraform_0.13.1_SHA256SUMS.72D7468F.sig',
]

function signedFile(signature: string): Buffer {
  const path = signature.startsWith('realistic/') ? 'realistic/placeholder.txt' : withoutSuffix(signature)
  return readTestVectorBytes(`signatures/${path}`)
}

function withoutSuffix(signature: string): string {
  return signature.replace(/(\.[0-9A-F]{8})?\.sig$/, '')
}

const keys = hasTestVectors ? readdirSync(testVectorUrl('signatures/keys')) : []
const KEY_SOURCES = [
  ["a registry's keys", true],
  ['configured keys', false],
] as const

function keyFile(name: string) {
  return toSigningKeyEntry(readTestVectorBytes(`signatures/keys/${name}`).toString('latin1'))
}

describe.skipIf(!hasTestVectors).each(KEY_SOURCES)('real signatures, with %s', (_, areKeysFromRegistry) => {
  const rules = { now: FIXED_NOW, expiredKeys: 'accept', areKeysFromRegistry } as const

  it.each(Object.entries(GOOD))(
    'the real signature %s is accepted with exactly the expected keys',
    async (signature, good) => {
      const [data, bytes] = [signedFile(signature), readTestVectorBytes(`signatures/${signature}`)]
      for (const name of keys) {
        const result = verifyOpenPgpSignature(data, bytes, [keyFile(name)], rules)
        if (!good.includes(name)) {
          await expect(result, name).rejects.toMatchObject({ code: 'SIGNATURE_INVALID' })
          continue
        }
        const keyExpired = OLD_COPIES.includes(name) || BY_EXPIRED_SUBKEY.includes(signature)
        await expect(result, name).resolves.toMatchObject({ keyExpired, weak: false })
        await expect(
          verifyOpenPgpSignature(Buffer.from(`${data}\n`), bytes, [keyFile(name)], rules),
        ).rejects.toMatchObject({
          code: 'SIGNATURE_INVALID',
          message: expect.stringContaining('digest did not match'),
        })
      }
    },
  )

  it.each(Object.entries(GOOD))(
    'the signing key of %s, if any, is found in a list of all test keys',
    async (signature, good) => {
      const all = keys.map(keyFile)
      const result = verifyOpenPgpSignature(
        signedFile(signature),
        readTestVectorBytes(`signatures/${signature}`),
        all,
        rules,
      )
      if (good.length === 0) await expect(result).rejects.toMatchObject({ code: 'SIGNATURE_INVALID' })
      else await expect(result).resolves.toMatchObject({ keyExpired: BY_EXPIRED_SUBKEY.includes(signature) })
    },
  )

  it('the signer is identified by the primary key, even if a subkey signed', async () => {
    const path = 'terraform-provider-null_3.1.0/terraform-provider-null_3.1.0_SHA256SUMS'
    const bytes = readTestVectorBytes(`signatures/${path}.72D7468F.sig`)
    const key = keyFile('hashicorp-releases-terraform-repo.asc')
    expect(await verifyOpenPgpSignature(readTestVectorBytes(`signatures/${path}`), bytes, [key], rules)).toEqual({
      keyId: '34365D9472D7468F',
      fingerprint: 'c874011f0ab405110d02105534365d9472d7468f',
      userId: 'HashiCorp Security (hashicorp.com/security) <security@hashicorp.com>',
      signedAt: '2021-04-22T17:16:54.000Z',
      keyExpired: true,
      weak: false,
    })
  })

  it('a real key that expired after signing is rejected with expiredKeys: refuse', async () => {
    const path = 'terraform-provider-null_3.1.0/terraform-provider-null_3.1.0_SHA256SUMS'
    const bytes = readTestVectorBytes(`signatures/${path}.72D7468F.sig`)
    const key = keyFile('hashicorp-releases-terraform-repo.asc')
    const strict = { ...rules, expiredKeys: 'refuse' } as const
    await expect(
      verifyOpenPgpSignature(readTestVectorBytes(`signatures/${path}`), bytes, [key], strict),
    ).rejects.toMatchObject({
      code: 'SIGNATURE_INVALID',
      message: expect.stringMatching(/34365D9472D7468F: the key expired on 2022-04-20.*rejected here/),
    })
  })
})

describe.skipIf(!hasTestVectors)('the test vectors', () => {
  it('the table of expected results covers every signature file in the test vectors', () => {
    const files = readdirSync(testVectorUrl('signatures/'), { recursive: true, encoding: 'utf8' })
    expect(files.filter((file) => file.endsWith('.sig')).sort()).toEqual(Object.keys(GOOD).sort())
  })

  it('every real public key in the test vectors can be parsed', async () => {
    const names = readdirSync(testVectorUrl('opentofu-registry/keys/'), { recursive: true, encoding: 'utf8' })
    const files = names.filter((name) => name.endsWith('.asc'))
    expect(files).toHaveLength(66)
    for (const file of files) {
      const { readable, unreadable } = await parseOpenPgpSigningKeys([
        toSigningKeyEntry(readTestVectorBytes(`opentofu-registry/keys/${file}`).toString()),
      ])
      expect(unreadable, file).toEqual([])
      expect(readable.length, file).toBeGreaterThan(0)
    }
    expect((await parseOpenPgpSigningKeys(keys.map(keyFile))).unreadable).toEqual([])
  })
})
