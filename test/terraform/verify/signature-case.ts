import type * as openpgp from 'openpgp'
import type { OriginKey } from '../../fixtures/origin/origin-key.ts'
import { type ForgeOptions, forge, type MadeKey, makeKey, sign } from './key-fixture.ts'

/** A generated release: how it is signed, and whether the real client accepts it. */
export interface SignatureCase {
  /** What is special about it. */
  readonly name: string
  /** These sign, in this order, into one file. */
  readonly signers: readonly OriginKey[]
  /** The keys that the origin lists. Default: the signers. */
  readonly listed?: readonly OriginKey[]
  readonly client: 'accepts' | 'refuses'
  /** Set if the mirror deliberately decides differently from the client. */
  readonly weDifferBecause?: string
  /** The mirror's error code if it rejects the release. Default: `SIGNATURE_INVALID`. */
  readonly code?: string
  /** Accepted, and reported as weak. */
  readonly weak?: true
}

export const DAY_S = 86_400

/** In whole seconds, which is OpenPGP's precision. It must be the real time, because the client reads the clock. */
const startMs = Math.floor(Date.now() / 1000) * 1000
/** The default dates of keys and signatures, in days from now. */
const KEY_CREATED_DAY = -1000
const SIGNED_DAY = -100

/** `days` before (negative) or after the start of the tests. */
export function day(days: number): Date {
  return new Date(startMs + days * DAY_S * 1000)
}

/** A key whose age does not matter. */
export function made(options: Partial<openpgp.KeyOptions> = {}): Promise<MadeKey> {
  return makeKey({ date: day(KEY_CREATED_DAY), ...options })
}

/** A key that the origin lists as `asciiArmor`, and that signs with `signature`. */
export function entry(asciiArmor: string, signature: (sums: Buffer) => Uint8Array | Promise<Uint8Array>): OriginKey {
  const unused = 'read by nobody'
  const signer = async (data: Uint8Array) => Buffer.from(await signature(Buffer.from(data)))
  return { asciiArmor, keyId: unused, fingerprint: unused, sign: signer }
}

export function honest({ privateKey, publicKey }: MadeKey, config: openpgp.PartialConfig = {}): OriginKey {
  return entry(publicKey.armor(), (sums) => sign(sums, privateKey, day(SIGNED_DAY), config))
}

/** Signs without validity checks. The origin lists `listed`, which defaults to the public key. */
export function forging(
  { privateKey, publicKey }: MadeKey,
  { listed = publicKey, ...options }: Partial<ForgeOptions> & { readonly listed?: openpgp.Key } = {},
): OriginKey {
  return entry(listed.armor(), (sums) => forge(sums, privateKey, { date: day(SIGNED_DAY), ...options }))
}

/** Changes a valid signature before it is published. */
export function changing(
  { privateKey, publicKey }: MadeKey,
  change: (signature: Buffer) => Uint8Array | Promise<Uint8Array>,
): OriginKey {
  return entry(publicKey.armor(), async (sums) => change(Buffer.from(await sign(sums, privateKey, day(SIGNED_DAY)))))
}
