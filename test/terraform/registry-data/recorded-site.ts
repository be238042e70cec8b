import { parse } from 'yaml'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { readTestVector } from '../protocol/vectors.ts'
import type { FakeSiteHandler, FakeSiteResponse } from './metadata-origin.ts'

/** Serves responses by their full URL. Everything else is a 404. */
export function createRecordedSite(responses: Readonly<Record<string, FakeSiteResponse | string>>): FakeSiteHandler {
  return (url) => {
    const response = Object.hasOwn(responses, url) ? responses[url] : undefined
    return typeof response === 'string' ? { body: response } : response
  }
}

/** The responses of a VCR cassette in the shared vectors, by URL. */
export function readCassette(file: string): Record<string, FakeSiteResponse> {
  interface Interaction {
    readonly request: { readonly uri: string }
    readonly response: {
      readonly status: { readonly code: number }
      readonly headers: Readonly<Record<string, readonly string[]>>
      readonly body: { readonly string: string }
    }
  }
  const { http_interactions: interactions }: { http_interactions: Interaction[] } = parse(
    readTestVector(`responses/registry.terraform.io/vcr/${file}`),
  )
  return Object.fromEntries(
    interactions.map(({ request, response: { status, headers, body } }) => [
      request.uri,
      { status: status.code, headers, body: body.string },
    ]),
  )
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
