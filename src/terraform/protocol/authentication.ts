import type { Sha256 } from './package-hash.ts'

/** The key that made a signature. */
export interface VerifiedSigner {
  /** Long id of the primary key, 16 upper-case hexadecimal digits. */
  readonly keyId: string
  /** Fingerprint of the primary key, lower-case hexadecimal. */
  readonly fingerprint: string
  /** First user id of the key, e.g. `HashiCorp Security <…>`; empty if it has none. */
  readonly userId: string
  /** ISO 8601. */
  readonly signedAt: string
  /** The key has expired. A key that a registry lists may have expired before it signed. */
  readonly keyExpired: boolean
  /** SHA-1 signature or a key under 2048 bits RSA/DSA: accepted as the real clients do, and reported. */
  readonly weak: boolean
}

/** The rule under which a package was accepted, and the digests of the files that verify it. */
export type PackageAuthentication =
  /** The digest is in a SHA256SUMS that a listed key signed. */
  | {
      readonly rule: 'signed-checksums'
      readonly digest: Sha256
      readonly sums: Sha256
      readonly signature: Sha256
      readonly signer: VerifiedSigner
    }
  /** The origin lists no key; the digest is in its SHA256SUMS. */
  | {
      readonly rule: 'unsigned-checksums'
      readonly digest: Sha256
      readonly sums: Sha256
      /** The origin's signature file, if any. It proves nothing, because there is no key to verify it with. */
      readonly signature?: Sha256
    }
  /**
   * There is no key and no SHA256SUMS. The digest is the `shasum` of the download metadata. With `lockFile`, it is the
   * digest of an imported archive that a lock file accepts.
   */
  | { readonly rule: 'stated-checksum'; readonly digest: Sha256; readonly lockFile?: true }

/**
 * `required` rejects a provider without listed keys. For the others, its checksums are enough. They differ only in
 * what clients get: with `addIfMissing`, the mirror signs those checksums.
 */
export type SignaturePolicy = 'required' | 'whenListed' | 'addIfMissing'
