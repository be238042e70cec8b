import type { Command } from 'commander'
import { Explanation, type Fact } from '../../admin-api/explain.ts'
import { wrongUse } from '../../command-line/command-error.ts'
import { print, printJson } from '../../command-line/terminal/output.ts'
import { type AdminOptions, addAdminOptions, openAdminClient } from '../api/options.ts'
import { formatAuthentication } from '../authentication-text.ts'
import { formatItem, parseItem } from '../item.ts'
import { parseRepository } from '../repository.ts'

interface Options extends AdminOptions {
  readonly policy?: string
}

const NOTES = `
The origin is not contacted. In the output, "-" marks something absent, and "!" a problem.`

const EXAMPLES = [
  'terramirror explain hashicorp/aws                    its version list',
  'terramirror explain hashicorp/aws 5.100.0            why it is served, or not',
  'terramirror explain hashicorp/aws --policy payments  what a team can use',
  'terramirror explain terraform-aws-modules/vpc/aws 5.1.0 --json',
  'terramirror explain git::https://github.com/acme/net v1.0.0',
]

/** `terramirror explain`: why clients see what they see, with the facts behind it. Contacts no origin. */
export function defineExplain(command: Command): void {
  command.option('--policy <name>', 'also apply this named policy')
  addAdminOptions(command.argument('<item...>', 'ADDRESS [VERSION]'), EXAMPLES, NOTES).action(
    (args: string[], options: Options) => explain(command, args, options),
  )
}

async function explain(command: Command, args: readonly string[], options: Options): Promise<void> {
  const query = { ...(parseRepository(args) ?? parseAddressAndVersion(args)), policy: options.policy }
  const client = await openAdminClient(command, options)
  const explanation = await client.request({ path: ['explain'], query, schema: Explanation })
  await (options.json ? printJson(explanation) : print(formatExplanation(explanation)))
}

function parseAddressAndVersion(args: readonly string[]): { address: string; version: string | undefined } {
  const { version, ...address } = parseItem(args)
  if ('platform' in address) throw wrongUse('a version is explained with all its platforms; leave the platform out')
  return { address: formatItem(address), version }
}

function formatExplanation({ address, version, summary, findings: all }: Explanation): string {
  const findings = mergeDuplicates(all)
  const width = Math.max(0, ...findings.map(({ about }) => about.length))
  const name = version === null ? address : `${address} ${version}`
  const lines = findings.flatMap((finding) => formatFinding(finding, width))
  return `${[name, summary, ...(lines.length === 0 ? [] : ['', ...lines])].join('\n')}\n`
}

/** Merges findings that are identical for several platforms, and shows each authentication only once. */
function mergeDuplicates(findings: readonly Fact[]): Fact[] {
  const groups = Map.groupBy(findings, ({ about, part, verdict, text, code }) =>
    [part === undefined || part.kind === 'ref' ? about : part.kind, verdict, text, code].join(' '),
  )
  const seen = new Set<string>()
  return [...groups.values()].flatMap(([first, ...others]) => {
    if (first === undefined) return []
    const { authentication, ...finding } = first
    const proof = authentication && formatAuthentication(authentication)
    const isNew = proof !== undefined && !seen.has(proof)
    if (proof !== undefined) seen.add(proof)
    const names = [first, ...others].map(({ part }) => part?.name).join(', ')
    const joined = first.part && others.length > 0 && { about: `${first.part.kind}s`, text: `${first.text}\n${names}` }
    return [{ ...finding, ...joined, ...(isNew ? { authentication } : {}) }]
  })
}

/** A status marker, the subject and the text, with the authentication and other details below. */
function formatFinding(finding: Fact, width: number): string[] {
  const { about, verdict, text, code, upstreamUrl, at, authentication } = finding
  const isAbsent = verdict === 'missing' && code === undefined
  const mark = verdict === 'ok' ? 'ok' : isAbsent ? '- ' : '! '
  const [first = '', ...more] = text.split('\n')
  const verdictText = verdict === 'ok' ? '' : `${verdict}: `
  const details = [
    ...more,
    ...(authentication === undefined ? [] : [`authenticated ${formatAuthentication(authentication)}`]),
    ...(upstreamUrl === undefined ? [] : [upstreamUrl]),
    ...(at === undefined ? [] : [`at ${at}`]),
  ]
  const margin = ' '.repeat(width + 6)
  return [
    `${mark}  ${about.padEnd(width)}  ${verdictText}${first}${code === undefined ? '' : ` (${code})`}`,
    ...details.map((line) => `${margin}${line}`),
  ]
}
