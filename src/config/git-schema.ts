import { z } from 'zod'
import { VALID_REPOSITORY_GLOB_REGEX } from '../terraform/protocol/repository-address.ts'
import { hostAndPortSchema } from './address-schemas.ts'
import { booleanSettingSchema, enumSettingSchema } from './value-schemas.ts'

// Both are printed in YAML, shell scripts and git's configuration without escaping.
const BASE_URL = /^(?:https:\/\/|ssh:\/\/\w[\w.-]*@)[\w[][\w.:[\]-]*\/(?:[\w.~%-]+\/)*$/
const URL_PREFIX = /^(?:[a-z]+:\/\/)?(?:[\w.%-]+@)?[\w.:[\]/~%-]+[/:]$/

/** Which repositories of a git host are served, and how the host is reached. */
export function gitHostSchema() {
  const pattern = z
    .string()
    .regex(VALID_REPOSITORY_GLOB_REGEX, { error: 'expected a repository such as acme/net, acme/* or platform/**' })
    .refine((text) => !text.endsWith('.git'), { error: 'expected a repository without .git at its end' })
  return z.strictObject({
    include: z
      .array(pattern)
      .min(1, { error: 'expected at least one repository, such as acme/*' })
      .meta({
        description:
          'The repositories that are served. `*` matches any text without a slash, and `**` matches any text. The mirror fetches with the credentials in `hosts`, so any client can read a matching private repository unless a policy denies it.',
        example: ['acme/*', 'platform/**'],
      }),
    url: z
      .string()
      .regex(BASE_URL, { error: 'expected https://HOST/PATH/ or ssh://USER@HOST:PORT/PATH/, with the final slash' })
      .refine(URL.canParse, { error: 'expected a valid host and port' })
      .exactOptional()
      .meta({
        description: 'Where the mirror fetches repositories, over https or ssh. Default: `https://HOST/`.',
        example: 'ssh://git@git.acme.example:2222/srv/git/',
      }),
    aliases: z
      .array(
        z.strictObject({
          prefix: z
            .string()
            .regex(URL_PREFIX, { error: 'expected the start of a URL without a password, ending in a slash or colon' })
            .meta({ description: 'The prefix of these URLs.', example: 'ssh://git@git.acme.example:7999/' }),
          path: z
            .string()
            .regex(/^(?:[\w.~%-]+\/)*$/, { error: 'expected a path with a final slash, such as scm/' })
            .exactOptional()
            .meta({ description: 'The path below `https://HOST/` that the prefix maps to.', example: 'scm/' }),
        }),
      )
      .exactOptional()
      .meta({
        description: 'Other URLs of this host in module sources. `client-config --git` prints a rule for each.',
        example: [{ prefix: 'ssh://git@git.acme.example:2222/' }],
      }),
    caseSensitive: booleanSettingSchema()
      .prefault(false)
      .describe('Set this if the host treats `acme/Net` and `acme/net` as different repositories.'),
    commitsById: enumSettingSchema(['any', 'pullRequests']).exactOptional().meta({
      description:
        'Which commits outside branches and tags clients can fetch by ID. `pullRequests` allows only the heads of pull requests. Default: `any`, but `pullRequests` on github.com, which also serves commits from forks.',
      example: 'any',
    }),
    address: hostAndPortSchema().exactOptional().meta({
      description: "Connect here instead of the host's own address. TLS still checks the host's name.",
      example: '10.1.2.3:8443',
    }),
    allowPrivateAddresses: booleanSettingSchema()
      .prefault(false)
      .describe('Allows a private address for this host, as in [this example](origins.md#a-private-git-host).'),
  })
}

/** Rejects patterns that start with their host, as policy patterns do. Here they would match nothing. */
export function validateGitIncludePatterns(
  hosts: Record<string, { include: string[] }>,
  context: z.RefinementCtx,
): void {
  for (const [host, { include }] of Object.entries(hosts)) {
    const index = include.findIndex((pattern) => pattern.toLowerCase().startsWith(`${host}/`))
    const message = `expected a repository without its host, such as acme/* instead of ${host}/acme/*`
    if (index >= 0) context.addIssue({ code: 'custom', path: [host, 'include', index], message })
  }
}
