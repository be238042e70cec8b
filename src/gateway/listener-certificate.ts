import { createPrivateKey, X509Certificate } from 'node:crypto'
import { createSecureContext, type SecureContext } from 'node:tls'
import type { CertificateKeyPair } from '../base/tls/server-certificate.ts'

/** A certificate chain with its key, ready for handshakes. */
export interface GatewayListenerCertificate extends CertificateKeyPair {
  readonly context: SecureContext
  /** Such as `rsa` or `ec`. */
  readonly keyType: string | undefined
}

/**
 * Takes several milliseconds, so callers cache the result.
 * @throws Error if a part is malformed, or if the two do not belong together
 */
export function parseGatewayListenerCertificate({ certificate, key }: CertificateKeyPair): GatewayListenerCertificate {
  const privateKey = createPrivateKey(key)
  if (!new X509Certificate(certificate).checkPrivateKey(privateKey)) throw new Error('the key does not match')
  const context = createSecureContext({ cert: certificate, key })
  return { certificate, key, context, keyType: privateKey.asymmetricKeyType }
}
