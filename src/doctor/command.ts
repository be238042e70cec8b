import type { Command } from 'commander'
import { tryOrUndefined } from '../base/errors.ts'
import { pluralize } from '../base/plural.ts'
import { addMirrorConnectionFlags, chooseMirror } from '../client/commands/mirror-options.ts'
import { parseBaseUrl } from '../command-line/base-url.ts'
import { cliUsageError } from '../command-line/command-error.ts'
import { addConfigCliOptions, type ConfigCliOptions } from '../command-line/config-options.ts'
import { print, printJson } from '../command-line/terminal/output.ts'
import { collectRepeatedOption } from '../command-line/text-files.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

const EXAMPLES = `
Examples:
  terramirror doctor
  terramirror doctor --config /etc/terramirror/config.yaml --base-url https://mirror.example.com/
  terramirror doctor --mirror https://mirror.example.com:8443/ --ca-file ca.pem
  terramirror doctor --client-config ~/.terraformrc --offline
  terramirror doctor --provider registry.acme.example/acme/widget --json
  terramirror doctor --token-file job.jwt --provider registry.terraform.io/hashicorp/aws

Exit codes:
  0 no problems, possibly warnings   1 problems found   2 usage error
`

interface Options extends ConfigCliOptions {
  readonly clientConfig?: string
  readonly tokenFile?: string
  readonly baseUrl?: string
  readonly provider: readonly string[]
  readonly offline: boolean
  readonly json: boolean
}

/**
 * `terramirror doctor` looks for common problems, whether or not the mirror is running. It changes nothing, but may
 * renew a login.
 */
export function addDoctorCommand(program: Command): void {
  const command = addConfigCliOptions(program.command('doctor'))
  addMirrorConnectionFlags(command, 'show what the holder of this token or JWT would see; default: TERRAMIRROR_TOKEN')
    .description('diagnose a mirror or a client, and suggest fixes')
    .option('--client-config <file>', 'also check this Terraform or OpenTofu CLI configuration, such as ~/.terraformrc')
    .option('--base-url <url>', 'the URL that clients use, which may be a reverse proxy; default: publicUrl')
    .option(
      '--provider <address>',
      'a provider to request from its origin, HOST/NAMESPACE/TYPE; repeatable',
      collectRepeatedOption,
      [],
    )
    .option('--offline', 'do not contact origins or OIDC issuers, except for the token of exec', false)
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', EXAMPLES)
    .action(runDoctor)
}

async function runDoctor(options: Options, command: Command): Promise<void> {
  const { config: file, set, clientConfig: clientFile, offline: isOffline, provider: providers, json } = options
  // The checks use parts of the server, which other commands should not load.
  const { runDiagnostics, isFullProviderAddress } = await import('./diagnostics.ts')
  if (!providers.every(isFullProviderAddress))
    throw cliUsageError('--provider: expected HOST/NAMESPACE/TYPE, such as registry.terraform.io/hashicorp/aws')
  const baseUrl = options.baseUrl === undefined ? undefined : readBaseUrl(options.baseUrl)
  const cwd = tryOrUndefined(() => process.cwd())
  if (cwd === undefined) {
    const report = createDoctorFindingFactory('working directory')
    const finding = report.problem('it was deleted, so nothing can be examined', 'Change to a directory that exists.')
    return await reportFindings([finding], json)
  }
  const loadOptions = { file, set, cwd, env: process.env }
  const isFlag = (name: string) => command.getOptionValueSource(name) === 'cli'
  // TERRAMIRROR_TOKEN_FILE is only for the mirror of `exec`.
  const tokenFile = isFlag('tokenFile') ? options.tokenFile : undefined
  const exec = { choose: () => chooseMirror(command), isRequested: isFlag('mirror') || isFlag('local') }
  const findings = await runDiagnostics({ ...loadOptions, clientFile, tokenFile, baseUrl, isOffline, providers, exec })
  await reportFindings(findings, json)
}

async function reportFindings(findings: readonly DoctorFinding[], json: boolean): Promise<void> {
  const isHealthy = findings.every(({ verdict }) => verdict !== 'problem')
  await (json ? printJson({ well: isHealthy, findings }) : print(formatDoctorFindings(findings)))
  if (!isHealthy) process.exitCode = 1
}

function readBaseUrl(text: string): URL {
  const url = parseBaseUrl(text)
  if (url.username !== '' || url.password !== '') throw cliUsageError('--base-url: leave user and password out')
  return url
}

const MARKS: Readonly<Record<DoctorFinding['verdict'], string>> = {
  ok: 'ok     ',
  skipped: '-      ',
  warning: 'warning',
  problem: 'WRONG  ',
}

export function formatDoctorFindings(findings: readonly DoctorFinding[]): string[] {
  const lines = findings.map(({ check, verdict, text, remedy }) => {
    const message = remedy === undefined ? text : `${text.replace(/\.$/, '')}. ${remedy}`
    return `${MARKS[verdict]}  ${check}: ${message.replaceAll(/(?<!\s)\s*\n\s*/g, ' ')}`
  })
  const count = (verdict: DoctorFinding['verdict']) => findings.filter((each) => each.verdict === verdict).length
  const summary =
    count('problem') === 0 && count('warning') === 0
      ? 'no problems found'
      : `${count('problem')} wrong, ${pluralize(count('warning'), 'warning')}`
  return [...lines, summary]
}
