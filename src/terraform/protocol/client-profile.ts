import { z } from 'zod'

/** Where a mirror describes itself to a caller, below its base URL. */
export const CLIENT_PROFILE_PATH = 'v1/client'

/**
 * Reports for `?address=…&version=…` whether `exec` may fall back to the origin if the mirror fails to serve the files.
 */
export const ORIGIN_FALLBACK_CHECK_PATH = 'v1/client/direct'

/** With this request header, links in responses stay relative even if the mirror has a `publicUrl`. */
export const RELATIVE_LINKS_HEADER = 'terramirror-relative-links'

/**
 * Names the client's identity so far. Its JWT is then rejected instead of falling back to a later identity or
 * `auth.anonymous`.
 */
export const EXPECTED_IDENTITY_HEADER = 'terramirror-require-identity'

/** Has the error code in an error response for git, whose body is plain text. */
export const GIT_ERROR_CODE_HEADER = 'terramirror-error'

/**
 * The error codes for a repository that the mirror allows but cannot fetch. `exec` then sends git to the origin,
 * because git may have credentials that the mirror lacks.
 */
export const DIRECT_GIT_FALLBACK_ERROR_PATTERN = /^(?:MODULE_NOT_FOUND|UPSTREAM_\w+)$/

/** Clients write these names into configuration files, so they must not need escaping. */
const host = z.string().regex(/^(?:\*\.)?[\w.:[\]-]{1,260}$/)
const text = z.string().regex(/^[^\p{Cc}"\\]*$/u)

/**
 * What one caller may use on a mirror. It names nothing that the caller's policy hides, except public registries with
 * `strictAccess`, and git patterns that only a ban for all callers hides.
 */
export const CallerAccessProfile = z.object({
  /** The name of the caller's static token, or the person or project of its JWT. */
  caller: z.string().optional(),
  /** The name of the identity that the caller's JWT matches. */
  identity: z.string().optional(),
  /** The position of that identity in the list, from 0. The token with the lower rank is preferred. */
  identityRank: z.number().optional(),
  /** Set if the mirror has identities, so that a JWT may change the caller's policy. */
  hasIdentities: z.boolean().optional(),
  /** True if all identities have the issuer at which people sign in, so that none is for GitHub Actions. */
  hasOnlyLogins: z.boolean().optional(),
  /** Set if a caller whose token was rejected must not continue without it. */
  strictAccess: z.boolean().optional(),
  /** Set if the caller is anonymous although it sent a token, other than a JWT of another issuer. */
  ignoresToken: z.boolean().optional(),
  /** Registry hosts as `host[:port]`, and patterns such as `*.corp.example`. */
  origins: z.array(host),
  /** The names of programs, such as `terraform`. Missing if there are none. */
  programs: z.array(z.string()).optional(),
  /** For each git host: repository patterns such as `acme/*`, and alternative URL prefixes. */
  git: z.record(
    host,
    z.object({ include: z.array(text), aliases: z.array(z.object({ prefix: text, path: text.optional() })) }),
  ),
})
export type CallerAccessProfile = z.infer<typeof CallerAccessProfile>
