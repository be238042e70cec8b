import { z } from 'zod'
import { certificateNameSchema, ipOrCidrSchema, listenHostSchema } from './address-schemas.ts'
import {
  booleanSettingSchema,
  enumSettingSchema,
  type FilePathSchema,
  falseAsOffSchema,
  integerSettingSchema,
  optionalSectionSchema,
} from './value-schemas.ts'

/** Where clients connect, and with which certificate. */
export function listenSectionSchema(path: FilePathSchema) {
  return optionalSectionSchema({
    host: listenHostSchema()
      .prefault('127.0.0.1')
      .describe(
        'Address or name to listen on. `"::"` means all addresses, and `0.0.0.0` all IPv4 addresses. The default accepts only local connections.',
      ),
    port: integerSettingSchema(0, 65_535).prefault(8443).describe('Port to listen on; `0` picks a free port.'),
    tls: listenTls(path)
      .prefault('auto')
      .describe(
        '`auto` creates a private certificate authority (CA) in `stateDir/tls`, which clients must trust. `off` serves plain http, for a reverse proxy that terminates TLS. Or use one of the two forms below.',
      ),
    dualStack: booleanSettingSchema().exactOptional().meta({
      description: 'Where the `host` of any listener is `0.0.0.0`, accept IPv6 connections too. Default: `false`.',
      example: true,
    }),
    behindTlsProxy: booleanSettingSchema().exactOptional().meta({
      description:
        "Set this if a reverse proxy presents its own certificate to clients and connects to the mirror with TLS. The mirror's certificate then does not need the host of `publicUrl`. Default: `false`.",
      example: true,
    }),
    maxConnections: integerSettingSchema(16, 1_000_000)
      .prefault(4_096)
      .describe(
        'The maximum number of open client connections, here and again at `transparent.listen`. Half of them can have a request in progress; further requests get 503.',
      ),
    trustedProxies: z
      .array(ipOrCidrSchema())
      .prefault([])
      .meta({
        description:
          'The addresses of your reverse proxies. The mirror trusts their `X-Forwarded-For` and `X-Forwarded-Host` headers. If either header is missing, it reads `Forwarded` instead.',
        example: ['10.0.0.0/8'],
      }),
  })
}

export function certificateFileSettings(path: FilePathSchema) {
  return {
    certFile: path.meta({
      description: 'Your own certificate chain, with the server certificate first (PEM). Reloaded when it changes.',
      example: '/etc/terramirror/tls.crt',
    }),
    keyFile: path.meta({
      description: 'Its private key, without a password (PEM).',
      example: '/etc/terramirror/tls.key',
    }),
  }
}

function listenTls(path: FilePathSchema) {
  const automatic = z.strictObject({
    auto: z.literal(true).meta({ description: 'The long form of `auto`.', example: true }),
    names: z.array(certificateNameSchema()).prefault([]).describe('Additional names and addresses that clients use.'),
  })
  const files = z.strictObject({
    ...certificateFileSettings(path),
    clientCaFile: path.exactOptional().meta({
      description:
        'Requires a client certificate from this CA (mutual TLS). Terraform cannot present one, so this is for a reverse proxy.',
      example: '/etc/terramirror/client-ca.pem',
    }),
  })
  const error = 'expected auto, off, { auto: true, names: [NAME] } or { certFile: FILE, keyFile: FILE }'
  return falseAsOffSchema(z.union([enumSettingSchema(['auto', 'off']), automatic, files], { error }))
    .transform((tls) => (tls === 'auto' ? { auto: true as const, names: [] } : tls))
    .meta({ kind: '`auto`, `off`, `{ auto, names }` or `{ certFile, keyFile }`' })
}
