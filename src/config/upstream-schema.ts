import { z } from 'zod'
import { DAY_MS } from '../base/time-units.ts'
import { METADATA_SERVING_DEADLINE_MS } from '../terraform/protocol/metadata-timeout.ts'
import { proxySettingSchema } from './address-schemas.ts'
import {
  booleanSettingSchema,
  durationSettingSchema,
  type FilePathSchema,
  integerSettingSchema,
  optionalSectionSchema,
  sizeSettingSchema,
  textSettingSchema,
} from './value-schemas.ts'

/** How the mirror connects to origins. */
export function upstreamSectionSchema(path: FilePathSchema) {
  return optionalSectionSchema({
    connectTimeout: durationSettingSchema(1, DAY_MS)
      .prefault('5s')
      .describe('The time limit for the DNS lookup, the connection and the TLS handshake.'),
    idleTimeout: durationSettingSchema(1, DAY_MS)
      .prefault('60s')
      .describe('How long to wait for a response, or for more of its data.'),
    metadataTimeout: durationSettingSchema(METADATA_SERVING_DEADLINE_MS, 4 * 60_000)
      .prefault('8s')
      .describe(
        "How long a client's request for metadata may wait for the origin, from `8s` to `4m`. Keep it 2 s below the timeout of your clients. See [slow origins](limits.md#slow-origins).",
      ),
    minRate: sizeSettingSchema(0)
      .prefault('1kB')
      .describe('A download that is slower than this, per second, is aborted and resumed. `0B` means no limit.'),
    retries: integerSettingSchema(0, 20)
      .prefault(3)
      .describe(
        'How many times a failed request is retried. The mirror also tries to resume an interrupted download for up to 30 s. `0` disables retrying and resuming.',
      ),
    concurrency: integerSettingSchema(1, 10_000)
      .prefault(32)
      .describe(
        'The maximum number of connections to each host of an origin. The limit applies separately to metadata and to archives.',
      ),
    proxy: proxySettingSchema().exactOptional().meta({
      description:
        'An http, https or socks5 proxy, or `off`. Default: the environment variable `HTTPS_PROXY`, or else `HTTP_PROXY`. List internal hosts in `noProxy`, as in [this example](origins.md#proxies-and-firewalls).',
      example: 'http://user:password@proxy.example:3128',
    }),
    noProxy: textSettingSchema().exactOptional().meta({
      description:
        'Hosts, domains and networks that bypass the proxy, separated by commas. A network matches only URLs with an IP address. Default: `NO_PROXY`, but only if `upstream.proxy` is not set.',
      example: 'localhost,.acme.example,10.0.0.0/8',
    }),
    caFile: path.exactOptional().meta({
      description:
        'CA certificates to trust in addition to the public roots, for all origins. Use it for a proxy that inspects TLS.',
      example: './corporate-ca.pem',
    }),
    allowLegacyTls: booleanSettingSchema()
      .prefault(false)
      .describe(
        'Connect to servers and TLS-inspecting firewalls that lack secure renegotiation (RFC 5746). Renegotiation itself is then disabled.',
      ),
    userAgent: z
      .string()
      .regex(/^[\x21-\x7e][\x20-\x7e]*$/, { error: 'expected printable ASCII' })
      .exactOptional()
      .meta({
        description: 'The `User-Agent` header sent to origins. Default: `Terramirror/VERSION`.',
        example: 'Terramirror (ops@acme.example)',
      }),
  })
}
