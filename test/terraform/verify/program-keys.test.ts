import { generateKey } from 'openpgp'
import { describe, expect, test } from 'vitest'
import { MIRRORED_PROGRAMS, type ProgramName } from '../../../src/terraform/protocol/programs.ts'
import { readProgramSigningKeys } from '../../../src/terraform/verify/program-keys.ts'
import { verifyOpenPgpSignature } from '../../../src/terraform/verify/signature.ts'
import { parseOpenPgpSigningKeys } from '../../../src/terraform/verify/signing-keys.ts'
import { hasTestVectors, readTestVectorBytes } from './vectors.ts'
import { createScratchDirectory } from './zip-fixture.ts'

const builtIn = (name: ProgramName) => readProgramSigningKeys(MIRRORED_PROGRAMS[name], undefined, '')
const RULES = { now: new Date('2027-01-01'), expiredKeys: 'accept' } as const

describe('the built-in keys', () => {
  test.each([
    ['terraform', 'C874011F0AB405110D02105534365D9472D7468F', '2030'],
    ['tofu', 'E3E6E43D84CB852EADB0051D0C0AF313E5FD9F80', undefined],
    ['terragrunt', '68C80F86DF98E710C0F22E2E577774ACA847CC49', undefined],
  ] as const)(
    'the built-in key for %s has the published fingerprint, and can sign',
    async (name, fingerprint, expiry) => {
      const { readable, unreadable } = await parseOpenPgpSigningKeys([await builtIn(name)])
      expect([unreadable, readable.map((key) => key.getFingerprint().toUpperCase())]).toEqual([[], [fingerprint]])
      const end = await readable[0]?.getExpirationTime()
      expect(end instanceof Date ? end.toISOString().slice(0, 4) : undefined).toBe(expiry)
      await expect(readable[0]?.getSigningKey(undefined, RULES.now)).resolves.toBeDefined()
    },
  )

  test.runIf(hasTestVectors).each([
    ['1.6.6', '.sig', true],
    ['1.3.7', '.sig', true],
    ['0.13.1', '.72D7468F.sig', true],
    ['0.13.1', '.348FFC4C.sig', false],
  ])(
    'the real signature of Terraform %s%s is accepted only with the key that made it',
    async (version, suffix, isValid) => {
      const path = `signatures/terraform_${version}/terraform_${version}_SHA256SUMS`
      const verify = async (name: ProgramName) =>
        await verifyOpenPgpSignature(
          readTestVectorBytes(path),
          readTestVectorBytes(path + suffix),
          [await builtIn(name)],
          RULES,
        )
      if (isValid) expect(await verify('terraform')).toMatchObject({ keyId: '34365D9472D7468F' })
      await expect(verify(isValid ? 'tofu' : 'terraform')).rejects.toMatchObject({ code: 'SIGNATURE_INVALID' })
    },
  )
})

describe('a key file for a program', () => {
  test('only the public keys of a key file are used, because the mirror publishes them', async () => {
    await using directory = await createScratchDirectory()
    const { publicKey, privateKey } = await generateKey({ userIDs: { name: 'Acme' } })
    const both = await directory.write('both.asc', Buffer.from(`a note\n${publicKey}${privateKey}`))
    expect((await readProgramSigningKeys(MIRRORED_PROGRAMS.tofu, both, 'keys')).asciiArmor).toBe(publicKey)
  })

  test('an empty key file is rejected instead of falling back to the built-in key', async () => {
    await using directory = await createScratchDirectory()
    const empty = await directory.write('empty.asc', Buffer.alloc(0))
    await expect(readProgramSigningKeys(MIRRORED_PROGRAMS.tofu, empty, 'keys')).rejects.toThrow(
      /^keys: .*gpg --export --armor/,
    )
  })
})
