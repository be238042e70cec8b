import type { Config } from 'openpgp'

/** The library, with the settings for verifying keys and signatures. */
export interface ConfiguredOpenPgp {
  readonly openpgp: typeof import('openpgp')
  /**
   * Always pass the complete configuration. The methods of a key do not merge a partial one with the defaults. They
   * swallow the resulting error, and then report a revoked key as valid.
   */
  readonly config: Config
}

let loading: Promise<ConfiguredOpenPgp> | undefined

/**
 * Loads OpenPGP.js on first use, since that takes 50 ms. The settings accept what the real clients accept: DSA, RSA
 * from 1024 bits, every curve, SHA-1 over documents, and keys whose self-signature was renewed after they signed. The
 * caller reports SHA-1 and short keys as weak. MD5 and RIPEMD are rejected.
 */
export function loadOpenPgp(): Promise<ConfiguredOpenPgp> {
  loading ??= import('openpgp').then((openpgp) => ({ openpgp, config: clientLikeConfig(openpgp) }))
  return loading
}

function clientLikeConfig({ config, enums }: typeof import('openpgp')): Config {
  return {
    ...config,
    rejectPublicKeyAlgorithms: new Set([enums.publicKey.elgamal]),
    // One less than 1024: the top bit of a modulus may be clear.
    minRSABits: 1023,
    rejectCurves: new Set(),
    allowMissingKeyFlags: true,
    rejectMessageHashAlgorithms: new Set([enums.hash.md5, enums.hash.ripemd]),
    // The self-signature of a renewed key is newer than its earlier signatures. We check the times ourselves.
    allowInsecureVerificationWithReformattedKeys: true,
  }
}
