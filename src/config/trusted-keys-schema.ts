import { resolve } from 'node:path'
import { z } from 'zod'
import { isInlinePgpKey } from '../base/inline-pgp-key.ts'
import { nonNullSchema } from './value-schemas.ts'

/**
 * The keys that must have signed an import. An empty value is an error, because it could be taken for "accept
 * everything".
 */
export function trustedExportKeysSchema(directory: string) {
  const expected = 'a file with OpenPGP public keys, or an armored public key'
  const entry = z
    .string({ error: `expected ${expected}` })
    .regex(/\S/, { error: `expected ${expected}` })
    .refine((text) => !text.includes('PRIVATE KEY'), { error: 'this is a private key; use gpg --armor --export' })
    .transform((text) => (isInlinePgpKey(text) ? text : resolve(directory, text)))
    .meta({ kind: 'path or key' })
  const error = 'no key is listed; list one, or remove this setting to accept unsigned imports'
  return nonNullSchema(z.array(entry).min(1, { error }), expected).optional().meta({
    description:
      'Files with public OpenPGP keys, or the armored keys themselves. Every import and seed must be [signed](air-gapped.md#sign-your-exports) by one of these keys. Default: no signature is needed.',
    example: '[./export-keys.asc]',
  })
}
