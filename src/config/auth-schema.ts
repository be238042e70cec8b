import { z } from 'zod'
import { hostAndPortSchema } from './address-schemas.ts'
import { oidcIdentityAdminRoleSchema } from './admin-schema.ts'
import { tokenDigestSchema, tokenExpirySchema, tokenNameSchema } from './token-schema.ts'
import {
  bearerTokenSchema,
  booleanSettingSchema,
  durationSettingSchema,
  type FilePathSchema,
  falseAsOffSchema,
  integerSettingSchema,
  nonNullSchema,
  nullAsEmptySchema,
} from './value-schemas.ts'

/** Which clients may use the mirror. */
export type AuthConfig = z.output<ReturnType<typeof authSectionSchema>>

/** One kind of JWT that is accepted. */
export type OidcIdentityConfig = AuthConfig['identities'][number]

/** How people sign in. */
export type LoginConfig = NonNullable<AuthConfig['login']>

/** The section `auth`, or `off`. `auth-rules.ts` checks what depends on other keys. */
export function authSettingSchema(path: FilePathSchema) {
  const error = 'expected off, or a section with tokens or identities'
  return nullAsEmptySchema(falseAsOffSchema(z.union([z.literal('off'), authSectionSchema(path)], { error })))
}

function authSectionSchema(path: FilePathSchema) {
  const key = z.string().min(32, { error: 'expected at least 32 characters; `terramirror token --key` prints a key' })
  return z.strictObject({
    anonymous: tokenNameSchema()
      .prefault('refuse')
      .describe(
        '`refuse` denies clients without credentials for this mirror. Or name the policy that applies to them.',
      ),
    tokens: nullAsEmptySchema(z.record(tokenNameSchema(), staticToken()))
      .prefault({})
      .describe('Tokens by name. `terramirror token NAME` creates one.'),
    identities: z
      .preprocess((value) => value ?? [], z.array(identity(path)))
      .prefault([])
      .meta({
        kind: 'list',
        description:
          'The OIDC tokens (JWTs) to accept from CI systems and clusters; see [identities](access.md#identities).',
      }),
    login: login()
      .exactOptional()
      .describe('Lets people [sign in](company-setup.md#4-let-people-sign-in) at your OIDC provider.'),
    linksValidFor: durationSettingSchema(1_000, 7 * 86_400_000)
      .prefault('1h')
      .describe('How long the signed links in metadata responses are valid.'),
    linkKey: z
      .preprocess((value) => (typeof value === 'string' ? [value] : value), z.tuple([key], key))
      .exactOptional()
      .meta({
        kind: 'text, or a list',
        description:
          'Signs links. In a list, the first key signs and all are accepted. Default: derived from `shared.key`, or a key created in `stateDir/link-key`.',
        example: `\${env:LINK_KEY}`,
      }),
  })
}

function login() {
  const port = integerSettingSchema(1024, 65_534)
  return z.strictObject({
    identity: tokenNameSchema().meta({
      description: 'The name of the entry in `auth.identities` that verifies the tokens of people who sign in.',
      example: 'staff',
    }),
    clientId: z.string({ error: 'expected the ID of a public client at the provider, in quotes' }).min(1).meta({
      description: 'The client ID that you registered with your OIDC provider. It must be a public (native) client.',
      example: 'terramirror',
    }),
    publicClientSecret: z.string().trim().min(1).exactOptional().meta({
      description:
        'Public, not secret: anyone can read it at `/v1/login`. Only for a provider such as Google, which gives desktop clients a "secret". Never use the secret of a confidential client.',
      example: 'GOCSPX-of-a-desktop-client',
    }),
    scopes: z
      .array(z.string().min(1))
      .prefault(['openid', 'profile', 'email', 'offline_access'])
      .describe('The scopes that clients request.'),
    parameters: z.record(z.string(), z.string()).prefault({}).meta({
      kind: 'map of text',
      description: 'Additional parameters of the authorization request, such as `audience`, `resource` or `prompt`.',
    }),
    ports: z
      .tuple([port, port])
      .refine(([first, last]) => first <= last, { error: 'expected [FIRST, LAST], the lower port first' })
      .prefault([10_000, 10_010])
      .meta({
        kind: '`[first, last]`',
        description: 'The ports that clients may use for the redirect to `http://localhost:PORT/login`.',
      }),
    browser: nullAsEmptySchema(browserClient())
      .exactOptional()
      .describe(
        'Lets people [sign in to the catalog and the console](access.md#sign-in-with-a-browser) at the same provider.',
      ),
  })
}

function browserClient() {
  return z.strictObject({
    clientId: z
      .string({ error: 'expected the ID of a client at the provider, in quotes' })
      .min(1)
      .exactOptional()
      .meta({
        description: 'The ID of a separate web client at the provider. Default: `auth.login.clientId`.',
        example: 'terramirror-web',
      }),
    clientSecret: bearerTokenSchema().exactOptional().meta({
      description: 'The secret of that client, if it has one. The mirror sends it only to the provider.',
      example: `\${env:OIDC_CLIENT_SECRET}`,
    }),
  })
}

function staticToken() {
  return z.strictObject({
    sha256: tokenDigestSchema().meta({ description: 'The SHA-256 of the token.', example: '9f2c'.repeat(16) }),
    policy: tokenNameSchema()
      .exactOptional()
      .meta({ description: 'One of `policies`. Default: only the global policy applies.', example: 'payments' }),
    expires: tokenExpirySchema()
      .exactOptional()
      .meta({ description: 'When the token stops working. A date includes that day, in UTC.', example: '2027-06-30' }),
    revoked: booleanSettingSchema()
      .prefault(false)
      .describe('Rejects the token, and tells the client that it was revoked.'),
    inPath: booleanSettingSchema()
      .prefault(false)
      .describe(
        'Also accepts the token in the URL, as `/t/TOKEN/`. [Errors and logs can reveal it](access.md#tokens-in-urls).',
      ),
  })
}

function identity(path: FilePathSchema) {
  const claim = z.union([z.string().min(1), z.int(), z.boolean()], {
    error: 'expected a string such as "acme/*"; name a nested claim by its path, such as realm_access.roles',
  })
  return z.strictObject({
    name: tokenNameSchema(),
    issuer: z.string().min(1, { error: 'expected the "iss" claim of the tokens' }),
    audience: z.string().min(1, { error: 'expected the "aud" claim of the tokens, such as the URL of this mirror' }),
    claims: nonNullSchema(z.record(z.string(), claim.transform(String)), 'the claims that must match').prefault({}),
    policy: tokenNameSchema().exactOptional(),
    admin: oidcIdentityAdminRoleSchema().exactOptional(),
    leeway: durationSettingSchema(0, 86_400_000).prefault('60s'),
    keys: path.exactOptional(),
    keysUrl: z.string().refine(isHttpsUrl, { error: 'expected the https URL of a JSON Web Key Set' }).exactOptional(),
    caFile: path.exactOptional(),
    tokenFile: path.exactOptional(),
    address: hostAndPortSchema().exactOptional(),
    allowPrivateAddresses: booleanSettingSchema().prefault(false),
  })
}

/** True for an https URL without user name and password. */
export function isHttpsUrl(text: string): boolean {
  const url = URL.parse(text)
  return url?.protocol === 'https:' && `${url.username}${url.password}` === ''
}
