import { z } from 'zod'
import { REPOSITORY_PATTERN } from '../protocol/repository-address.ts'
import { hostAndPort } from './address-kinds.ts'
import { flag } from './value-kinds.ts'

/** Which repositories of a git host are served, and how the host is reached. */
export function gitHost() {
  const pattern = z
    .string()
    .regex(REPOSITORY_PATTERN, { error: 'expected a repository such as acme/net, acme/* or platform/**' })
    .refine((text) => !text.endsWith('.git'), { error: 'expected a repository without .git at its end' })
  return z.strictObject({
    include: z
      .array(pattern)
      .min(1, { error: 'expected at least one repository, such as acme/*' })
      .meta({
        description:
          'The repositories that are served. `*` stands for any text without a slash, `**` for any text. The token in `hosts` opens them to every caller whose policy allows it.',
        example: ['acme/*', 'platform/**'],
      }),
    address: hostAndPort().exactOptional().meta({
      description: "Connect here instead of the host's own address. TLS still checks the host's name.",
      example: '10.1.2.3:8443',
    }),
    allowPrivateAddresses: flag().prefault(false).describe('This host may have a private address.'),
  })
}

/** Refuses patterns that repeat their host, as those of policies do: here they would match nothing. */
export function checkGitHosts(hosts: Record<string, { include: string[] }>, context: z.RefinementCtx): void {
  for (const [host, { include }] of Object.entries(hosts)) {
    const index = include.findIndex((pattern) => pattern.toLowerCase().startsWith(`${host}/`))
    const message = `expected a repository without its host, such as acme/* instead of ${host}/acme/*`
    if (index >= 0) context.addIssue({ code: 'custom', path: [host, 'include', index], message })
  }
}
