import { z } from 'zod'
import { PROGRAM_NAMES } from '../terraform/protocol/programs.ts'
import { baseUrlSchema } from './address-schemas.ts'
import { booleanSettingSchema, type FilePathSchema, nullAsEmptySchema } from './value-schemas.ts'

/** Where the programs come from, if not from their vendors. */
export function programsSectionSchema(path: FilePathSchema) {
  const source = z.strictObject({
    url: baseUrlSchema(['https:']).exactOptional().meta({
      description:
        "Replaces the vendor's [release site](origins.md#another-source-or-key). Its credentials go in `hosts`.",
      example: 'https://files.acme.example/terraform/',
    }),
    keys: path.exactOptional().meta({
      description: "A file with public OpenPGP keys that replace the vendor's built-in key.",
      example: './release.asc',
    }),
    caFile: path.exactOptional().meta({
      description: 'CA certificates to trust in addition to the public roots, for this site.',
      example: './acme-ca.pem',
    }),
    allowPrivateAddresses: booleanSettingSchema().prefault(false).describe('Allows private addresses for this site.'),
  })
  return nullAsEmptySchema(z.partialRecord(z.enum(PROGRAM_NAMES), nullAsEmptySchema(source)))
}
