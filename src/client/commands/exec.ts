import { writeFile } from 'node:fs/promises'
import { type Command, Option } from 'commander'
import { CommandError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { collectRepeatedOption } from '../../command-line/text-files.ts'
import { parseHostname } from '../../terraform/protocol/hostname.ts'
import { execThroughMirror } from '../exec/exec.ts'
import { propagateExitStatus } from '../exec/propagate-exit.ts'
import { type ExecSessionSettings, PROVIDER_LINK_MODES } from '../exec/session.ts'
import { addMirrorConnectionFlags, connectToMirrorForCommand } from './mirror-options.ts'

const HELP = `
Examples:
  terramirror exec -- terraform init
  terramirror exec --mirror https://mirror.example.com/ -- tofu init
  terramirror exec --record used.txt -- terragrunt run --all init

Credentials, in order of precedence:
  --token-file, TERRAMIRROR_TOKEN, "terramirror login", the OIDC token of a GitHub Actions job,
  Terraform's own token for the mirror's host

Exit codes:
  the command's own   1 usage error, or the mirror cannot be used   126 the command cannot be run   127 it was not found
`

interface Options {
  readonly origin: readonly string[]
  readonly prepare: boolean
  readonly linkMode?: string
  readonly record?: string
  readonly quiet?: boolean
}

export function defineExecCommand(command: Command): void {
  addMirrorConnectionFlags(command)
    .usage('[options] -- <command> [arguments...]')
    .argument('<command...>', 'any program, with its arguments')
    .option(
      '--origin <host>',
      'a registry that the mirror serves by a pattern such as *.corp.example; repeatable',
      collectRepeatedOption,
      [],
    )
    .option('--no-prepare', 'do not unpack providers before an init')
    .addOption(
      new Option('--link-mode <mode>', 'how prepared providers get into .terraform: link (the default) or copy').env(
        'TERRAMIRROR_LINK_MODE',
      ),
    )
    .option('--record <file>', 'write what the command used, for "warm --from-file"')
    .option('-q, --quiet', 'print the summary only if the command fails')
    .showHelpAfterError('(put -- before the command: terramirror exec -- terraform init -upgrade)')
    .addHelpText('after', HELP)
    .action(async (argv: string[], { origin, prepare, record, quiet, ...options }: Options) => {
      const linkMode = parseLinkMode(options.linkMode)
      const origins = origin.map((host) => parseHostname(host))
      // Before the command, which may take long and change things.
      if (record !== undefined) await writeRecord(record, '', 'a')
      await propagateExitStatus(argv, async () => {
        using mirror = await connectToMirrorForCommand(command)
        const { name, baseUrl, isImplied } = mirror
        const settings = { name, baseUrl, isImplied, origins, prepare, linkMode, warn: printNotice }
        const { exitStatus, traffic } = await execThroughMirror(argv, mirror, settings)
        const hasFailed = exitStatus !== 0
        for (const explanation of traffic.listExplanations()) printNotice(explanation.split('\n'))
        if (hasFailed || !quiet) printNotice(traffic.summarize({ hasFailed }))
        if (record !== undefined) await writeRecord(record, formatRecord(traffic.listUsed(), hasFailed), 'w')
        return exitStatus
      })
    })
}

function parseLinkMode(text: string | undefined): ExecSessionSettings['linkMode'] {
  const mode = PROVIDER_LINK_MODES.find((each) => each === (text || 'link'))
  if (mode !== undefined) return mode
  throw new CommandError(`--link-mode and TERRAMIRROR_LINK_MODE take link or copy, not "${text}"`)
}

function formatRecord(items: readonly string[], hasFailed: boolean): string {
  const heading = ['# To fetch exactly these: terramirror warm --no-follow-modules --from-file FILE']
  if (hasFailed) heading.push('# The command failed, so this list may be incomplete.')
  return [...heading, ...items, ''].join('\n')
}

async function writeRecord(file: string, text: string, flag: 'a' | 'w'): Promise<void> {
  await writeFile(file, text, { flag }).catch((error: NodeJS.ErrnoException) => {
    throw new CommandError(`--record: cannot write ${file} (${error.code})`, { cause: error })
  })
}
