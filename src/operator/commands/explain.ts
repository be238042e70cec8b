import type { Command } from 'commander'
import { describeVerificationMethod } from '../../admin-api/authentication-text.ts'
import { type ExplainFinding, ExplainResult, REQUEST_ID_PATTERN } from '../../admin-api/explain.ts'
import { cliUsageError } from '../../command-line/command-error.ts'
import { print, printJson } from '../../command-line/terminal/output.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { formatItemArgument, parseItemArgument } from '../item-argument.ts'
import { checkRepositoryArgument, parseRepositoryArgument, suggestRepository } from '../repository.ts'

interface Options extends AdminCommandOptions {
  readonly policy?: string
}

/** `names` lists the platforms or other parts that share the finding. */
type MergedFinding = ExplainFinding & { readonly names?: string }

const NOTES = `
The origin is not contacted. In the output, "-" marks something absent, and "!" a problem.`

const EXAMPLES = [
  'terramirror explain hashicorp/aws                    its version list',
  'terramirror explain hashicorp/aws 5.100.0            why it is served, or not',
  'terramirror explain hashicorp/aws --policy payments  what a team can use',
  'terramirror explain terraform-aws-modules/vpc/aws 5.1.0 --json',
  'terramirror explain git::https://github.com/acme/net v1.0.0',
  'terramirror explain 0b7c6c1e-5d2a-4f39-9a41-7e3d2c8f6b10  why that request failed',
]

/** `terramirror explain`: why clients see what they see, with the facts behind it. Contacts no origin. */
export function defineExplainCommand(command: Command): void {
  command.option('--policy <name>', 'also apply this named policy')
  addAdminOptions(
    command.argument('<item...>', 'ADDRESS [VERSION], or the ID of a request that failed'),
    EXAMPLES,
    NOTES,
  ).action((args: string[], options: Options) => explain(command, args, options))
}

async function explain(command: Command, args: readonly string[], options: Options): Promise<void> {
  const subject = parseRequestId(args) ?? parseRepositoryArgument(args) ?? parseAddressAndVersion(args)
  const query = { ...subject, policy: options.policy }
  const client = await createAdminClient(command, options)
  await checkRepositoryArgument(client, args)
  const explanation = await client.request({ path: ['explain'], query, schema: ExplainResult })
  await (options.json ? printJson(explanation) : print(formatExplanation(explanation)))
  const isUnserved = explanation.findings.some(({ code }) => code === 'ORIGIN_NOT_ALLOWED')
  if (isUnserved && 'address' in subject) await suggestRepository(client, subject.address)
}

function parseRequestId(args: readonly string[]): { requestId: string } | undefined {
  const requestId = args.join(' ').toLowerCase()
  return REQUEST_ID_PATTERN.exec(requestId)?.[0] === requestId ? { requestId } : undefined
}

function parseAddressAndVersion(args: readonly string[]): { address: string; version: string | undefined } {
  const { version, ...address } = parseItemArgument(args)
  if ('platform' in address)
    throw cliUsageError('a version is explained with all its platforms; leave the platform out')
  return { address: formatItemArgument(address), version }
}

function formatExplanation({ address, version, summary, findings: all }: ExplainResult): string[] {
  const findings = mergeDuplicates(all)
  const width = Math.max(0, ...findings.map(({ about }) => about.length))
  const name = version === null ? address : `${address} ${version}`
  const lines = findings.flatMap((finding) => formatFinding(finding, width))
  return [...(name === '' ? [] : [name]), summary, ...(lines.length === 0 ? [] : ['', ...lines])]
}

/** Merges findings that are identical for several platforms, and shows each authentication only once. */
function mergeDuplicates(findings: readonly ExplainFinding[]): MergedFinding[] {
  const groups = Map.groupBy(findings, ({ about, part, verdict, text, code }) =>
    [part === undefined || part.kind === 'ref' ? about : part.kind, verdict, text, code].join(' '),
  )
  const seen = new Set<string>()
  return [...groups.values()].flatMap(([first, ...others]) => {
    if (first === undefined) return []
    const { authentication, ...finding } = first
    const proof = authentication && describeVerificationMethod(authentication)
    const isNew = proof !== undefined && !seen.has(proof)
    if (proof !== undefined) seen.add(proof)
    const names = [first, ...others].map(({ part }) => part?.name).join(', ')
    const joined = first.part && others.length > 0 && { about: `${first.part.kind}s`, names }
    return [{ ...finding, ...joined, ...(isNew ? { authentication } : {}) }]
  })
}

/** A status marker, the subject and the text, with the authentication and other details below. */
function formatFinding(finding: MergedFinding, width: number): string[] {
  const { about, verdict, text, code, upstreamUrl, at, authentication, names } = finding
  const mark = getStatusMarker(finding)
  const verdictText = verdict === 'ok' ? '' : `${verdict}: `
  const details = [
    ...(names === undefined ? [] : [names]),
    ...(authentication === undefined ? [] : [`authenticated ${describeVerificationMethod(authentication)}`]),
    ...(upstreamUrl === undefined ? [] : [upstreamUrl]),
    ...(at === undefined ? [] : [`at ${at}`]),
  ]
  const margin = ' '.repeat(width + 6)
  return [
    `${mark}  ${about.padEnd(width)}  ${verdictText}${text}${code === undefined ? '' : ` (${code})`}`,
    ...details.map((line) => `${margin}${line}`),
  ]
}

function getStatusMarker({ verdict, code }: ExplainFinding): string {
  if (verdict === 'ok') return 'ok'
  const isAbsent = verdict === 'missing' && code === undefined
  return isAbsent ? '- ' : '! '
}
