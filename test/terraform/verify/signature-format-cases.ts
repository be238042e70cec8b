import { readdirSync } from 'node:fs'
import * as openpgp from 'openpgp'
import { signDetached } from './key-fixture.ts'
import {
  createCustomSigner,
  createTamperingSigner,
  createValidSigner,
  daysFromTestStart,
  generateBackdatedKey,
  type SignatureCase,
} from './signature-case.ts'
import { hasTestVectors, readTestVectorBytes, testVectorUrl } from './vectors.ts'

const TRAILING = 'trailing data is unsigned, and no tool writes any'
const acceptedOnlyByMirror = {
  client: 'refuses',
  weDifferBecause: 'it is the listed key, only encoded differently',
} as const

/** Several keys and several signatures. */
export async function multipleSignerCases(): Promise<SignatureCase[]> {
  const acme = await generateBackdatedKey()
  const good = createValidSigner(acme)
  const stranger = createValidSigner(await generateBackdatedKey())
  const wrong = createCustomSigner(acme.publicKey.armor(), () =>
    signDetached(Buffer.from('other'), acme.privateKey, daysFromTestStart(-100)),
  )
  return [
    { name: 'two keys of which the second signed', signers: [good], listed: [stranger, good], client: 'accepts' },
    { name: 'a key that did not sign', signers: [good], listed: [stranger], client: 'refuses' },
    { name: 'two signatures by two listed keys', signers: [good, stranger], client: 'accepts' },
    {
      name: 'two signatures, the first by an unlisted key',
      signers: [stranger, good],
      listed: [good],
      client: 'accepts',
    },
    {
      name: 'two signatures, the second by an unlisted key',
      signers: [good, stranger],
      listed: [good],
      client: 'accepts',
    },
    {
      name: 'two signatures, the first over other bytes',
      signers: [wrong, good],
      listed: [good],
      client: 'refuses',
      weDifferBecause: 'one good signature is enough, in any position',
    },
    { name: 'two signatures, the second over other bytes', signers: [good, wrong], listed: [good], client: 'accepts' },
    { name: 'a signature over other bytes', signers: [wrong], client: 'refuses' },
  ]
}

export async function signatureFormatCases(): Promise<SignatureCase[]> {
  const acme = await generateBackdatedKey()
  const withTrailing = (what: string, bytes: (signature: Buffer) => Uint8Array): SignatureCase => ({
    name: `a signature with ${what} after it`,
    signers: [createTamperingSigner(acme, (signature) => Buffer.concat([signature, bytes(signature)]))],
    client: 'accepts',
    weDifferBecause: TRAILING,
  })
  const armor = async (binarySignature: Buffer): Promise<Buffer> =>
    Buffer.from((await openpgp.readSignature({ binarySignature })).armor())
  const newlineFirst = createTamperingSigner(acme, (signature) => Buffer.concat([Buffer.from('\n'), signature]))
  return [
    { name: 'an armored signature file', signers: [createTamperingSigner(acme, armor)], client: 'refuses' },
    { name: 'an empty signature', signers: [createTamperingSigner(acme, () => Buffer.alloc(0))], client: 'refuses' },
    {
      name: 'a truncated signature',
      signers: [createTamperingSigner(acme, (bytes) => bytes.subarray(0, -9))],
      client: 'refuses',
    },
    { name: 'a signature with a newline before it', signers: [newlineFirst], client: 'refuses' },
    withTrailing('a newline', () => Buffer.from('\n')),
    withTrailing('a zero byte', () => Buffer.alloc(1)),
    withTrailing('a truncated packet', (signature) => signature.subarray(0, 20)),
  ]
}

export async function keyFormatCases(): Promise<SignatureCase[]> {
  const acme = await generateBackdatedKey()
  const good = createValidSigner(acme)
  const armor = acme.publicKey.armor()
  const otherArmor = (await generateBackdatedKey()).publicKey.armor()
  const listing = (asciiArmor: string) => ({ signers: [good], listed: [{ ...good, asciiArmor }] })
  const accepted = { client: 'accepts' } as const
  const unreadable = { client: 'refuses', code: 'KEY_UNREADABLE' } as const
  const broken = { ...good, asciiArmor: 'no key here' }
  return [
    { name: 'a key with CRLF', ...listing(armor.replace(/\r?\n/g, '\r\n')), ...accepted },
    { name: 'a key with LF', ...listing(armor.replace(/\r\n/g, '\n')), ...accepted },
    { name: 'a key with CR', ...listing(armor.replace(/\r?\n/g, '\r')), ...acceptedOnlyByMirror },
    { name: 'a key with text before it', ...listing(`Key of Acme:\n${armor}`), ...accepted },
    { name: 'a key with text after it', ...listing(`${armor}\ngit st\n`), ...accepted },
    { name: 'a key with no-break spaces', ...listing(armor.replace(/\r?\n\r?\n/, '\n\u00a0\n')), ...accepted },
    { name: 'a key without a checksum', ...listing(armor.replace(/\n=.{4}\r?\n/, '\n')), ...accepted },
    {
      name: 'a key with a wrong checksum',
      ...listing(armor.replace(/\n=.{4}\r?\n/, '\n=AAAA\n')),
      ...acceptedOnlyByMirror,
    },
    { name: 'a key with another block after it', ...listing(armor + otherArmor), ...accepted },
    { name: 'a key with another block before it', ...listing(otherArmor + armor), ...acceptedOnlyByMirror },
    {
      name: 'a key in binary form',
      ...listing(Buffer.from(acme.publicKey.write()).toString('latin1')),
      ...acceptedOnlyByMirror,
    },
    {
      name: 'a private key in the key list',
      ...listing(acme.privateKey.armor()),
      client: 'accepts',
      weDifferBecause: 'anyone can sign with a published private key',
      code: 'KEY_UNREADABLE',
    },
    { name: 'text instead of the only key', ...listing('no key here'), ...unreadable },
    { name: 'a truncated block as the only key', ...listing(armor.slice(0, 300)), ...unreadable },
    {
      name: 'an unreadable key before the good one',
      signers: [good],
      listed: [broken, good],
      client: 'refuses',
      weDifferBecause: 'another listed key made the signature',
    },
    { name: 'an unreadable key after the good one', signers: [good], listed: [good, broken], client: 'accepts' },
  ]
}

/** Lists each real public key before the signing key. A client tries the second only if it can read the first. */
export async function realKeyCases(): Promise<SignatureCase[]> {
  if (!hasTestVectors) return []
  const good = createValidSigner(await generateBackdatedKey())
  const files = ['opentofu-registry/keys/', 'signatures/keys/'].flatMap((directory) =>
    readdirSync(testVectorUrl(directory), { recursive: true, encoding: 'utf8' }).map((name) => `${directory}${name}`),
  )
  return files
    .filter((file) => file.endsWith('.asc'))
    .map((file): SignatureCase => {
      const bytes = readTestVectorBytes(file)
      const isArmored = bytes.includes('-----BEGIN PGP')
      const listed = [{ ...good, asciiArmor: bytes.toString(isArmored ? 'utf8' : 'latin1') }, good]
      const expected = isArmored ? ({ client: 'accepts' } as const) : acceptedOnlyByMirror
      return { name: `the real key ${file}`, signers: [good], listed, ...expected }
    })
}
