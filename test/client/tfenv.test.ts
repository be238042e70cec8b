import { readFile, writeFile } from 'node:fs/promises'
import { armor, enums, readKey, readKeys } from 'openpgp'
import { afterEach, expect, test, vi } from 'vitest'
import type { ExecSessionSettings } from '../../src/client/exec/session.ts'
import { redirectTfenv } from '../../src/client/exec/tfenv.ts'
import { HASHICORP_KEY_EXPIRY } from '../../src/terraform/verify/vendor-keys.ts'
import { createOriginSigningKey } from '../fixtures/origin/origin-key.ts'

const session = { directory: '.', settings: { url: 'http://127.0.0.1:1/' } as ExecSessionSettings }
const OWN = { TERRAMIRROR_TERRAFORM_KEYS: 'own.asc' }

/** Splits the file as tenv does, which rejects a block with several keys. */
async function readAsTenv(env: NodeJS.ProcessEnv, warn: (text: string) => void = expect.unreachable) {
  const { TFENV_HASHICORP_PGP_KEY: file } = await redirectTfenv(session, env, warn)
  if (file === undefined) return undefined
  const blocks = (await readFile(file, 'utf8')).split(/(?=-----BEGIN)/)
  const keys = (await Promise.all(blocks.map((armoredKeys) => readKeys({ armoredKeys })))).flat()
  expect(keys).toHaveLength(blocks.length)
  return keys
}

afterEach(() => void vi.useRealTimers())

test("tenv gets HashiCorp's key until the day on which it expires", async () => {
  vi.setSystemTime(HASHICORP_KEY_EXPIRY - 1)
  const [key] = (await readAsTenv({})) ?? []
  expect(await key?.getSigningKey()).toBeDefined()
  vi.setSystemTime(HASHICORP_KEY_EXPIRY + 86_400_000)
  await expect(key?.getSigningKey()).rejects.toThrow('expired')
  expect(await readAsTenv({})).toBeUndefined()
})

test('tenv gets the keys that install trusts, each in its own block, unless all have expired', async () => {
  const keys = [await createOriginSigningKey({ expired: true }), await createOriginSigningKey()] as const
  const packets = await Promise.all(keys.map(async (key) => (await readKey({ armoredKey: key.asciiArmor })).write()))
  await writeFile('own.asc', armor(enums.armor.publicKey, Buffer.concat(packets)))
  expect((await readAsTenv(OWN))?.map((key) => key.getFingerprint())).toEqual(keys.map((key) => key.fingerprint))
  await writeFile('own.asc', keys[0].asciiArmor)
  expect(await readAsTenv(OWN)).toBeUndefined()
})

test.each(['TFENV_REMOTE', 'TFENV_HASHICORP_PGP_KEY'])('tenv gets no key if the user has set %s', async (name) => {
  expect(await readAsTenv({ [name]: 'own' })).toBeUndefined()
})

test('a key file that cannot be read causes only a warning', async () => {
  const warn = vi.fn()
  expect(await readAsTenv({ TERRAMIRROR_TERRAFORM_KEYS: 'missing' }, warn)).toBeUndefined()
  expect(warn).toHaveBeenCalledWith(expect.stringContaining('TERRAMIRROR_TERRAFORM_KEYS: missing cannot be read'))
})
