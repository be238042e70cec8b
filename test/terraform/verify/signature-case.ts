import type * as openpgp from 'openpgp'
import type { OriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import {
  generatePgpKey,
  signDetached,
  signWithoutChecks,
  type TestPgpKeyPair,
  type UncheckedSignOptions,
} from './key-fixture.ts'

/** A generated release: how it is signed, and whether the real client accepts it. */
export interface SignatureCase {
  /** What is special about it. */
  readonly name: string
  /** These sign, in this order, into one file. */
  readonly signers: readonly OriginSigningKey[]
  /** The keys that the origin lists. Default: the signers. */
  readonly listed?: readonly OriginSigningKey[]
  readonly client: 'accepts' | 'refuses'
  /** Set if the mirror deliberately decides differently from the client. */
  readonly weDifferBecause?: string
  /** The mirror's error code if it rejects the release. Default: `SIGNATURE_INVALID`. */
  readonly code?: string
  /** Accepted, and reported as weak. */
  readonly weak?: true
}

export const SECONDS_PER_DAY = 86_400

/** In whole seconds, which is OpenPGP's precision. It must be the real time, because the client reads the clock. */
const startMs = Math.floor(Date.now() / 1000) * 1000
/** The default dates of keys and signatures, in days from now. */
const KEY_CREATED_DAY = -1000
const SIGNED_DAY = -100

/** `days` before (negative) or after the start of the tests. */
export function daysFromTestStart(days: number): Date {
  return new Date(startMs + days * SECONDS_PER_DAY * 1000)
}

/** A key whose age does not matter. */
export function generateBackdatedKey(options: Partial<openpgp.KeyOptions> = {}): Promise<TestPgpKeyPair> {
  return generatePgpKey({ date: daysFromTestStart(KEY_CREATED_DAY), ...options })
}

/** A key that the origin lists as `asciiArmor`, and that signs with `signature`. */
export function createCustomSigner(
  asciiArmor: string,
  signature: (sums: Buffer) => Uint8Array | Promise<Uint8Array>,
): OriginSigningKey {
  const unused = 'read by nobody'
  const signer = async (data: Uint8Array) => Buffer.from(await signature(Buffer.from(data)))
  return { asciiArmor, keyId: unused, fingerprint: unused, sign: signer }
}

export function createValidSigner(
  { privateKey, publicKey }: TestPgpKeyPair,
  config: openpgp.PartialConfig = {},
): OriginSigningKey {
  return createCustomSigner(publicKey.armor(), (sums) =>
    signDetached(sums, privateKey, daysFromTestStart(SIGNED_DAY), config),
  )
}

/** Signs without validity checks. The origin lists `listed`, which defaults to the public key. */
export function createUncheckedSigner(
  { privateKey, publicKey }: TestPgpKeyPair,
  { listed = publicKey, ...options }: Partial<UncheckedSignOptions> & { readonly listed?: openpgp.Key } = {},
): OriginSigningKey {
  return createCustomSigner(listed.armor(), (sums) =>
    signWithoutChecks(sums, privateKey, { date: daysFromTestStart(SIGNED_DAY), ...options }),
  )
}

/** Changes a valid signature before it is published. */
export function createTamperingSigner(
  { privateKey, publicKey }: TestPgpKeyPair,
  change: (signature: Buffer) => Uint8Array | Promise<Uint8Array>,
): OriginSigningKey {
  return createCustomSigner(publicKey.armor(), async (sums) =>
    change(Buffer.from(await signDetached(sums, privateKey, daysFromTestStart(SIGNED_DAY)))),
  )
}
