import type { Command } from 'commander'
import { UnpublishPreview, UnpublishResult } from '../../admin-api/publish.ts'
import { listUsageHistoryCaveats } from '../../admin-api/usage-caveats.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { assertCanPrompt, promptForConfirmation } from '../../command-line/terminal/confirmation.ts'
import { formatTerminalLabeledValues } from '../../command-line/terminal/labeled-values.ts'
import { print, printJson, printNotice } from '../../command-line/terminal/output.ts'
import { formatTerminalLines } from '../../command-line/terminal/sanitize.ts'
import { formatTimeAgo } from '../../command-line/terminal/time-format.ts'
import { AdminApiError } from '../api/errors.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { formatItemArgument, parseItemArgument } from '../item-argument.ts'

/** In a fleet, the whole bucket is listed. */
const TIMEOUT_MS = 600_000

const EXAMPLES = [
  'terramirror unpublish tf.acme.example/team/network/aws 1.2.0 --dry-run   where it is, and who fetched it',
  'terramirror unpublish tf.acme.example/team/network/aws 1.2.0',
  'terramirror unpublish tf.acme.example/team/tool 2.0.0 --yes',
]

const OTHER_REPLICAS =
  'the other replicas delete their copies within seconds, or when they start; one without this command keeps serving pinned providers and the files in its directory until it is upgraded'
const EARLY_FORGET_WARNING =
  'other replicas and mirrors may keep their copies once the number is free; to delete those too, first unpublish without --forget'
const OUT_OF_REACH =
  'clients, downstream mirrors, exports and backups keep their copies; if the version contained a secret, revoke the secret'

interface Options extends AdminCommandOptions {
  readonly dryRun: boolean
  readonly forget: boolean
  readonly yes: boolean
}

/** `terramirror unpublish`: deletes every copy of one version of an in-house provider or module. */
export function defineUnpublishCommand(command: Command): void {
  addAdminOptions(
    command
      .argument('<item...>', 'HOST/ADDRESS VERSION, as one argument or two')
      .option('--dry-run', 'only show where the version is, and who fetched it', false)
      .option('--forget', 'also allow the version number to be published again', false)
      .option('-y, --yes', 'skip the confirmation; required in scripts', false),
    EXAMPLES,
  ).action((args: string[], options: Options) => unpublish(command, args, options))
}

async function unpublish(command: Command, args: readonly string[], options: Options): Promise<void> {
  const { dryRun, forget, yes, json } = options
  const query = parseArguments(args)
  if (!yes && !dryRun) assertCanPrompt()
  const client = await createAdminClient(command, options)
  const request = { path: ['unpublish'], timeoutMs: TIMEOUT_MS }
  const preview = await client.request({ ...request, query, schema: UnpublishPreview })
  if (dryRun) return await (json ? printJson(preview) : print(formatPreview(preview)))
  if (!json) await print(formatPreview(preview))
  else if (!yes) process.stderr.write(formatTerminalLines(formatPreview(preview)))
  if (forget && preview.unpublishedAt === null) printNotice(EARLY_FORGET_WARNING)
  const consequence = forget ? 'and allow its number to be used again' : 'so that its number cannot be used again'
  const question = `Unpublish ${preview.address} ${preview.version} and delete its files, ${consequence}?`
  if (!yes && !(await promptForConfirmation(client.name, question))) throw new CommandError('nothing was unpublished')
  const change = { method: 'POST', query: { ...query, forget: String(forget) }, schema: UnpublishResult } as const
  const result = await client.request({ ...request, ...change }).catch((error: unknown) => {
    if (!(error instanceof AdminApiError) || error.status >= 500)
      printNotice('it may not have finished; run this command again')
    throw error
  })
  await (json ? printJson({ ...preview, ...result }) : print(formatResult(result)))
  if (forget && !result.forgotten) printNotice('the version number stays reserved while copies remain')
  if (result.replica !== undefined && !result.forgotten) printNotice(OTHER_REPLICAS)
  printNotice(OUT_OF_REACH)
  if (result.remaining.length > 0) process.exitCode = 1
}

function parseArguments(args: readonly string[]): { address: string; version: string } {
  const { version, platform, ...item } = parseItemArgument(args)
  if (item.origin === undefined || version === undefined || platform !== undefined) {
    throw cliUsageError('name one whole version with its host, as in tf.acme.example/team/network/aws 1.2.0')
  }
  // Tags usually begin with a v.
  return { address: formatItemArgument(item), version: version.replace(/^v(?=\d)/, '') }
}

function formatPreview(preview: UnpublishPreview): string[] {
  const { address, version, unpublishedAt, copies, pins, fetches, recording, coverage } = preview
  const callers = fetches.map(
    ({ caller, project, lastFetchedAt, isMetadataOnly }) =>
      `${caller}${project ? ` (${project})` : ''}, ${formatTimeAgo(lastFetchedAt)}${isMetadataOnly ? ', metadata only' : ''}`,
  )
  const nobody = recording ? 'no download is recorded' : 'unknown, because history.callers is off'
  return formatTerminalLabeledValues([
    ['version', `${address} ${version}`],
    ['unpublished', unpublishedAt === null ? undefined : formatTimeAgo(unpublishedAt)],
    ['copies', copies],
    ['pinned by', pins.length === 0 ? undefined : `${pins.join(', ')}; pins do not protect it`],
    ['fetched by', callers.length === 0 ? nobody : callers],
    ['history', coverage && listUsageHistoryCaveats({ ...coverage, similar: [] }, formatTimeAgo)],
  ])
}

function formatResult({ address, version, removed, remaining, forgotten }: UnpublishResult): string[] {
  const number = forgotten ? '; its number can be used again' : ''
  const rest = remaining.length === 0 ? number : `, but ${remaining.length === 1 ? 'a copy remains' : 'copies remain'}`
  return [
    '',
    ...removed.map((place) => `removed  ${place}`),
    ...remaining.map(({ place, reason }) => `remains  ${place}: ${reason}`),
    `Unpublished ${address} ${version}${rest}`,
  ]
}
