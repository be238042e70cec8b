import { isUtf8 } from 'node:buffer'
import { readFile, writeFile } from 'node:fs/promises'
import { constants } from 'node:os'
import { type Command, Option } from 'commander'
import { CommandError } from '../../command-line/command-error.ts'
import { note } from '../../command-line/terminal/output.ts'
import { collect } from '../../command-line/text-files.ts'
import { parseHostname } from '../../terraform/protocol/hostname.ts'
import { CommandRunner, type Ending } from '../exec/child-process.ts'
import { execute } from '../exec/exec.ts'
import { identifyClient, runClient } from '../exec/run-client.ts'
import { LINK_MODES, Session, type SessionSettings } from '../exec/session.ts'
import { NODE_OPTIONS_VARIABLE } from '../exec/shims.ts'
import { addMirrorOptions, openMirrorFor } from './mirror-options.ts'

const HELP = `
Examples:
  terramirror exec -- terraform init
  terramirror exec --mirror https://mirror.example.com/ -- tofu init
  terramirror exec --record used.txt -- terragrunt run --all init

Credentials, in order of precedence:
  --token-file, TERRAMIRROR_TOKEN, "terramirror login", the OIDC token of a GitHub Actions job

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

export function defineExec(command: Command): void {
  addMirrorOptions(command)
    .usage('[options] -- <command> [arguments...]')
    .argument('<command...>', 'terraform, tofu, terragrunt, make or any other program, with its arguments')
    .option(
      '--origin <host>',
      'a registry that the mirror serves by a pattern such as *.corp.example; may be repeated',
      collect,
      [],
    )
    .option('--no-prepare', 'do not unpack the locked providers before an init')
    .addOption(
      new Option('--link-mode <mode>', 'how prepared providers get into .terraform: link (the default) or copy').env(
        'TERRAMIRROR_LINK_MODE',
      ),
    )
    .option('--record <file>', 'write what the command used, for "warm --from-file"')
    .option('-q, --quiet', 'print the summary only if the command fails')
    .showHelpAfterError('(put -- before the command: terramirror exec -- terraform init -upgrade)')
    .addHelpText('after', HELP)
    .action(async (words: string[], { origin, prepare, record, quiet, ...options }: Options) => {
      const linkMode = parseLinkMode(options.linkMode)
      const origins = origin.map((host) => parseHostname(host))
      // Before the command, which may take long and change things.
      if (record !== undefined) await writeRecord(record, '', 'a')
      await endLike(words, async () => {
        using mirror = await openMirrorFor(command)
        const { name } = mirror
        const { ending, traffic } = await execute(words, mirror, { name, origins, prepare, linkMode, warn: note })
        const hasFailed = ending !== 0
        if (hasFailed || !quiet) note(traffic.summarize({ hasFailed }))
        if (record !== undefined) await writeRecord(record, formatRecord(traffic.listUsed(), hasFailed), 'w')
        return ending
      })
    })
}

/** `terramirror exec-client SESSION -- CLIENT ARGUMENTS…`, which a shim calls if the client will download something. */
export function defineExecClient(command: Command): void {
  command.arguments('<session> <command...>').action(async (directory: string, words: string[]) => {
    await endLike(words, async () => {
      using runner = new CommandRunner()
      const { [NODE_OPTIONS_VARIABLE]: nodeOptions, ...given } = process.env
      const env = nodeOptions === undefined ? given : { ...given, NODE_OPTIONS: nodeOptions }
      const client = identifyClient(words[0] ?? '')
      const session = await Session.find(directory)
      if (!client || !session) throw new CommandError('the "terramirror exec" that this command belongs to has ended')
      // The client itself reports a mirror that cannot be reached.
      using mirror = await session.openMirror().catch(() => undefined)
      return await runClient(client, words, { session, mirror, runner, env, warn: note })
    })
  })
}

function parseLinkMode(text: string | undefined): SessionSettings['linkMode'] {
  const mode = LINK_MODES.find((each) => each === (text || 'link'))
  if (mode !== undefined) return mode
  throw new CommandError(`--link-mode and TERRAMIRROR_LINK_MODE take link or copy, not "${text}"`)
}

/** Makes this process end as the command did, or as a shell does that cannot start it. */
async function endLike([program, ...args]: readonly string[], run: () => Promise<Ending>): Promise<void> {
  if (
    args.some((arg) => arg.includes('\uFFFD')) &&
    !isUtf8(await readFile('/proc/self/cmdline').catch(() => Buffer.of()))
  )
    throw new CommandError('an argument is not valid UTF-8 and would be changed; pass it in a variable or a script')
  const ending = await run().catch((error: NodeJS.ErrnoException) => {
    if (!error.syscall?.startsWith('spawn')) throw error
    const isMissing = error.code === 'ENOENT'
    note(isMissing ? `${program}: command not found` : `cannot run ${program} (${error.code})`)
    return isMissing ? 127 : 126
  })
  process.exitCode = typeof ending === 'number' ? ending : 128 + constants.signals[ending]
  // A shell stops a script or a loop only if the command died of the signal.
  if (/^SIG(?:INT|TERM|HUP|KILL|USR2|ALRM)$/.test(String(ending))) process.kill(process.pid, ending)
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
