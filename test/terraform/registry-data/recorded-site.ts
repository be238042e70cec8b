import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import type { FakeSiteHandler, FakeSiteResponse } from './metadata-origin.ts'

/** Serves responses by their full URL. Everything else is a 404. */
export function createRecordedSite(responses: Readonly<Record<string, FakeSiteResponse | string>>): FakeSiteHandler {
  return (url) => {
    const response = Object.hasOwn(responses, url) ? responses[url] : undefined
    return typeof response === 'string' ? { body: response } : response
  }
}

/**
 * Replaces the key in recorded download metadata by a test key, and adds a matching SHA256SUMS and signature. The real
 * ones were not recorded, and the real private key is unknown.
 */
export async function signRecordingWithTestKey(
  documentUrl: string,
  recorded: string,
): Promise<Record<string, FakeSiteResponse | string>> {
  const key = await createOriginSigningKey()
  const document = JSON.parse(recorded)
  const [listed] = document.signing_keys.gpg_public_keys
  document.signing_keys.gpg_public_keys = [{ ...listed, ascii_armor: key.asciiArmor, key_id: key.keyId }]
  const sums = `${document.shasum}  ${document.filename}\n`
  return {
    [documentUrl]: JSON.stringify(document),
    [document.shasums_url]: sums,
    [document.shasums_signature_url]: { body: await key.sign(Buffer.from(sums)) },
  }
}
