import { z } from 'zod'
import { isMirrorError } from '../base/errors.ts'
import { type AddressPattern, parseAddressPattern } from '../terraform/protocol/address-pattern.ts'
import { findProgram, findProgramNamed } from '../terraform/protocol/programs.ts'
import { formatProviderAddress } from '../terraform/protocol/provider-address.ts'
import { REPOSITORY_PATTERN } from '../terraform/protocol/repository-address.ts'
import { parseModuleVersion, parseVersion, type Version } from '../terraform/protocol/versions/version.ts'
import { parseVersionConstraint } from '../terraform/protocol/versions/version-constraint.ts'
import { readHost } from './host-key.ts'
import type { KeyPath } from './schema-path.ts'
import { entry, filled, flag, time } from './value-kinds.ts'

const YEAR = 365 * 86_400_000
const PROVIDERS = 'providers such as hashicorp/aws, hashicorp/* or registry.acme.example/*/*'
const MODULES = 'modules such as terraform-aws-modules/*/* or registry.acme.example/*/*/*'
const PROGRAMS = 'terraform, tofu or terragrunt'

/** The rules of the common policy, and of each named one. */
export function policyRules() {
  const providers = parsed((text) => parseAddressPattern(text, 'provider'), PROVIDERS)
  const modules = parsed((text) => parseAddressPattern(text, 'module'), MODULES)
  const repositories = parsed(parseRepositories, 'repositories with their host, such as github.com/acme/*')
  return z.strictObject({
    providers: selection(providers, 'providers', ['hashicorp/*', '*/*/abandoned']),
    modules: selection(modules, 'registry modules', ['terraform-aws-modules/*/*', 'acme/legacy/aws']),
    git: selection(repositories, 'git repositories', ['github.com/acme/*', 'github.com/acme/secrets']),
    programs: selection(parsed(parseProgram, PROGRAMS), 'programs', ['tofu', 'terraform']),
    versions: byPattern(
      (text) => keyOf(parseAnyPattern(text)),
      `${PROVIDERS}, or ${MODULES}, or ${PROGRAMS}`,
      constraint(),
    ).meta({
      kind: 'pattern: constraint',
      description: 'The allowed versions of providers, modules and programs. Every entry that matches applies.',
      example: { 'hashicorp/aws': '>= 5.0, != 5.90.0' },
    }),
    minimumAge: time(0, 10 * YEAR)
      .prefault('0s')
      .meta({ description: 'A version is hidden until it is this old.', example: '3d' }),
    minimumAgeFor: byPattern(
      parseAgeKey,
      `${PROVIDERS}, or ${MODULES}, or ${PROGRAMS}, optionally with one version`,
      age(),
    ).meta({
      kind: 'pattern: time',
      description:
        'Replaces `minimumAge` for these providers, modules and programs. A pattern can be followed by one version. [The most specific entry wins](policies.md#exceptions).',
      example: { 'tf.acme.example/*/*': '0s', 'hashicorp/aws 5.90.1': '0s' },
    }),
    preReleases: flag().prefault(true).describe('Whether versions such as `6.0.0-beta1` are allowed.'),
    signers: byPattern((text) => keyOf(parseAddressPattern(text, 'provider')), PROVIDERS, signingKeys()).meta({
      kind: 'pattern: list of keys',
      description: 'These providers must be signed by one of these keys, given as long ids or fingerprints.',
      example: { 'hashicorp/*': ['34365D9472D7468F'] },
    }),
    enforce: flag().prefault(true).describe('`false` hides nothing, and reports what the policy would hide.'),
  })
}

type Rules = z.output<ReturnType<typeof policyRules>>

/** The named policies that allow no type of item, such as one with only `minimumAge`. That is rarely what was meant. */
export function listEmptyPolicies(policies: Readonly<Record<string, Rules>>): { path: KeyPath; problem: string }[] {
  const problem =
    'its callers can use nothing, because a named policy denies by default; add "providers: {}", "modules: {}", "git: {}" or "programs: {}" to allow that type'
  return Object.entries(policies)
    .filter(([, { providers, modules, git, programs }]) => (providers ?? modules ?? git ?? programs) === undefined)
    .map(([name]) => ({ path: ['policies', name], problem }))
}

/** The rules whose patterns name a host that is not served. They match nothing, which is rarely what was meant. */
export function listIdleRules(
  { policy, policies }: { readonly policy?: Rules | undefined; readonly policies: Readonly<Record<string, Rules>> },
  isServed: (host: string, section: 'origins' | 'git') => boolean,
): { path: KeyPath; problem: string }[] {
  const named = Object.entries(policies).map(([name, rules]) => ({ path: ['policies', name], rules }))
  return [...(policy ? [{ path: ['policy'], rules: policy }] : []), ...named].flatMap(({ path, rules }) =>
    (['providers', 'modules', 'git', 'versions', 'minimumAgeFor', 'signers'] as const).flatMap((key) => {
      const rule = rules[key] ?? []
      const patterns =
        'exclude' in rule ? [...(rule.include ?? []), ...rule.exclude] : rule.map(({ pattern }) => pattern)
      const section = key === 'git' ? 'git' : 'origins'
      return patterns.flatMap((pattern) => {
        const [host = ''] = pattern.split('/')
        if (host === '*' || findProgram(pattern) || isServed(host, section)) return []
        const hint = host === 'registry.terraform.io' ? '; a pattern without a host means that registry' : ''
        return [
          {
            path: [...path, key],
            problem: `${pattern} matches nothing, because ${host} is not in "${section}"${hint}`,
          },
        ]
      })
    }),
  )
}

function selection<Pattern extends z.ZodType>(pattern: Pattern, what: string, [included, excluded]: readonly string[]) {
  const error = 'an empty list could mean all or none; omit the setting to allow all, or exclude everything'
  const lists = z.strictObject({
    include: z
      .array(pattern)
      .min(1, { error })
      .exactOptional()
      .meta({ description: `Only these ${what} are allowed. Default: all.`, example: [included] }),
    exclude: z
      .array(pattern)
      .prefault([])
      .meta({ description: `These ${what} are hidden.`, example: [excluded] }),
  })
  return filled(lists, `${what} ("{}" allows all)`).exactOptional().describe(`Which ${what} are allowed.`)
}

/** A map from patterns to rules, as a list: two spellings of one pattern must both apply. */
function byPattern<Key extends { pattern: AddressPattern }, Rule extends object>(
  parse: (text: string) => Key | undefined,
  expected: string,
  rule: z.ZodType<Rule>,
) {
  const rules = z.record(z.string(), rule).transform((all, context) =>
    Object.entries(all).flatMap(([key, value]) => {
      const parsedKey = parse(key)
      if (parsedKey !== undefined) return [{ ...parsedKey, ...value }]
      context.addIssue({ code: 'custom', path: [key], message: `expected ${expected}` })
      return []
    }),
  )
  return entry(rules).prefault({})
}

function keyOf(pattern: AddressPattern | undefined) {
  return pattern && { pattern }
}

/** One exact version, because a range would also exempt releases that nobody has looked at yet. */
function parseAgeKey(text: string): { pattern: AddressPattern; version?: Version } | undefined {
  const [, address = '', written] = /^(\S+)(?: +v?(\S+))?$/.exec(text) ?? []
  const pattern = parseAnyPattern(address)
  if (pattern === undefined || written === undefined) return keyOf(pattern)
  const version = /^\d+\.\d+\.\d/.test(written) ? (parseVersion(written) ?? parseModuleVersion(written)) : undefined
  return version && { pattern, version }
}

function age() {
  return time(0, 10 * YEAR).transform((ms) => ({ age: ms }))
}

function constraint() {
  return z.string({ error: 'expected a version constraint in quotes, such as ">= 5.0"' }).transform((text, context) => {
    try {
      return { constraint: parseVersionConstraint(text) }
    } catch (error) {
      if (!isMirrorError(error)) throw error
      context.addIssue({ code: 'custom', message: error.message })
      return z.NEVER
    }
  })
}

function signingKeys() {
  const parseKey = (text: string) =>
    /^(?:0X)?([\dA-F]{16}|[\dA-F]{40}|[\dA-F]{64})$/.exec(text.replaceAll(' ', '').toUpperCase())?.[1]
  return z
    .array(parsed(parseKey, 'the long id (16 hex digits) or the fingerprint of a key, in quotes'))
    .min(1, { error: 'expected at least one key' })
    .transform((keys) => ({ keys }))
}

function parsed<Value>(parse: (text: string) => Value | undefined, expected: string) {
  const error = `expected ${expected}`
  return z
    .string({ error })
    .transform((text, context) => {
      const value = parse(text)
      if (value !== undefined) return value
      context.addIssue({ code: 'custom', message: error })
      return z.NEVER
    })
    .meta({ kind: 'pattern' })
}

function parseAnyPattern(text: string): AddressPattern | undefined {
  return parseProgram(text) ?? parseAddressPattern(text, 'provider') ?? parseAddressPattern(text, 'module')
}

function parseProgram(name: string): AddressPattern | undefined {
  const program = findProgramNamed(name)
  return program && parseAddressPattern(formatProviderAddress(program.address), 'provider')
}

function parseRepositories(text: string): string | undefined {
  const [, name = '', path = ''] = /^([^/]+)\/(.+?)(?:\.git)?$/.exec(text) ?? []
  const key = name === '*' ? { host: name } : readHost(name)
  // A single name is most often an owner, which would match nothing. `.git` says that it is a repository.
  const isPath = REPOSITORY_PATTERN.test(path) && (/\/|\*\*/.test(path) || text.endsWith('.git'))
  return 'host' in key && /[.:*]|^localhost$/.test(name) && isPath ? `${key.host}/${path}`.toLowerCase() : undefined
}
