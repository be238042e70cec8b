import { type Command, InvalidArgumentError } from 'commander'
import { Job } from '../../admin-api/jobs.ts'
import { parseByteSize } from '../../config/units.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { resolveItemNamePrefix } from '../cached-items.ts'
import { printDetachedJob, printJobResult } from '../job/result.ts'
import { watchJob } from '../job/watch.ts'
import { warmUncachedInHouseItemAndRetry } from '../uncached-items.ts'

const EXAMPLES = [
  'terramirror verify                                   everything cached',
  'terramirror verify hashicorp/aws 5.100.0             one provider or module',
  'terramirror verify registry.terraform.io/hashicorp/  names with this prefix',
  'terramirror verify --no-repair --rate 20MB           report only, at 20 MB per second',
  'terramirror verify --detach',
]

interface Options extends AdminCommandOptions {
  readonly repair: boolean
  readonly rate?: number
  readonly detach: boolean
  readonly quiet: boolean
}

/** `terramirror verify`: a job that hashes everything cached again. */
export function defineVerifyCommand(command: Command): void {
  addAdminOptions(
    command
      .argument('[item...]', 'one item (hashicorp/aws 5.100.0) or a name prefix (registry.terraform.io/hashicorp/)')
      .option('--no-repair', 'only report damage; do not fetch or remove anything')
      .option('--rate <size>', 'the maximum to read per second, e.g. 50MB; default: as configured', parseRate)
      .option('--detach', 'print the job ID without waiting', false)
      .option('-q, --quiet', 'do not show progress', false),
    EXAMPLES,
  ).action((args: string[], options: Options) => verify(command, args, options))
}

async function verify(command: Command, args: readonly string[], options: Options): Promise<void> {
  const { repair, rate, detach, quiet } = options
  const client = await createAdminClient(command, options)
  const prefix = await resolveItemNamePrefix(client, args)
  const body = { prefix, repair, ...(rate === undefined ? {} : { rate }) }
  const job = await warmUncachedInHouseItemAndRetry(client, args, () =>
    client.request({ method: 'POST', path: ['verify'], body, schema: Job }),
  )
  if (detach) return printDetachedJob(job, options)
  process.exitCode = await printJobResult(await watchJob(client, job.id, { quiet, onInterrupt: 'cancel' }), options)
}

function parseRate(text: string): number {
  const rate = parseByteSize(text)
  if (rate !== undefined && rate > 0) return rate
  throw new InvalidArgumentError('Expected a size such as 20MB or 500kB.')
}
