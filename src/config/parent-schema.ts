import { z } from 'zod'
import { mirrorUrl } from './address-kinds.ts'
import type { Path } from './value-kinds.ts'

/** The mirror from which a sidecar fetches everything. */
export function parent(path: Path) {
  return z.strictObject({
    url: mirrorUrl().meta({ description: "The parent's URL.", example: 'https://mirror.example.com/' }),
    caFile: path.exactOptional().meta({
      description: 'CA certificates to trust in addition to the public roots, for the parent.',
      example: './parent-ca.pem',
    }),
    tokenFile: path.exactOptional().meta({
      description: 'A file with a client token or a JWT for the parent. It is read again when it changes.',
      example: './parent-token',
    }),
  })
}
