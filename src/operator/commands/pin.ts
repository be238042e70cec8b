import type { Command } from 'commander'
import prettyBytes from 'pretty-bytes'
import { z } from 'zod'
import { PinSet, PinSetPage } from '../../admin-api/changes.ts'
import { describeDamagedPinSet } from '../../admin-api/problems.ts'
import { pluralize } from '../../base/plural.ts'
import { cliUsageError } from '../../command-line/command-error.ts'
import { formatTerminalLabeledValues } from '../../command-line/terminal/labeled-values.ts'
import { print, printJson, printNotice } from '../../command-line/terminal/output.ts'
import { formatTimeAgo } from '../../command-line/terminal/time-format.ts'
import { collectRepeatedOption } from '../../command-line/text-files.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { formatItemArgument, parseItemArgument } from '../item-argument.ts'
import { readLockFileOptions } from '../lock-file-option.ts'
import { printPaginatedList } from '../paginated-list.ts'
import { formatPinnedTotals, printDroppedPins, warnIfOnlyAdded } from '../pin-set-notices.ts'
import { checkRepositoryArgument, parseRepositoryWithoutRef, suggestRepository } from '../repository.ts'

interface SetOptions extends AdminCommandOptions {
  readonly lockFile: readonly string[]
  readonly job: readonly string[]
}

const columns = [
  { title: 'NAME', cell: ({ name }: PinSet) => name },
  { title: 'CACHED', align: 'right' as const, cell: ({ held }: PinSet) => String(held) },
  { title: 'SIZE', align: 'right' as const, cell: ({ bytes }: PinSet) => prettyBytes(bytes) },
  {
    title: 'UPDATED',
    cell: ({ updatedAt, incomplete }: PinSet) => formatTimeAgo(updatedAt) + (incomplete ? ', incomplete' : ''),
  },
]

/** `terramirror pin`: named sets of items that are protected from eviction and purge. */
export function definePinCommand(command: Command): void {
  defineSet(command.command('set'))
  defineShow(command.command('show'))
  defineList(command.command('list', { isDefault: true }))
  defineDelete(command.command('delete'))
}

function defineSet(command: Command): void {
  addAdminOptions(
    command
      .description('create or replace a pin set')
      .argument('<name>', 'the name of the set: a-z, 0-9, dot, dash, underscore')
      .argument(
        '[item...]',
        "'ADDRESS [VERSION [PLATFORM]]', in quotes; also covers matching items that are cached later",
      )
      .option('--lock-file <file>', 'everything in a lock file; repeatable', collectRepeatedOption, [])
      .option('--job <id>', 'everything that a job fetched or found; repeatable', collectRepeatedOption, []),
    [
      'terramirror pin set prod --lock-file infra/.terraform.lock.hcl',
      "terramirror pin set base 'hashicorp/aws 5.100.0' hashicorp/random",
      'terramirror pin set release-7 --job JOB                   everything that a job fetched or found',
    ],
  ).action((name: string, items: string[], options: SetOptions) => setPins(command, { name, items, options }))
}

async function setPins(
  command: Command,
  { name, items, options }: { name: string; items: readonly string[]; options: SetOptions },
): Promise<void> {
  const { lockFile, job: jobs, json } = options
  if (items.length + lockFile.length + jobs.length === 0) throw cliUsageError('name the items to pin')
  const lockFiles = await readLockFileOptions(lockFile)
  const body = {
    items: items.map((item) => parseRepositoryWithoutRef([item]) ?? formatItemArgument(parseItemArgument([item]))),
    lockFiles,
    jobs,
  }
  const client = await createAdminClient(command, options)
  for (const item of items) await checkRepositoryArgument(client, [item])
  const set = await client.request({ method: 'PUT', path: ['pins', name], body, schema: PinSet })
  await (json ? printJson(set) : print(`pinned as ${set.name}: ${describe(set)}`))
  warnIfOnlyAdded(set)
  printDroppedPins(set)
  if (set.held === 0 && set.replica === undefined)
    printNotice('none of these items is cached yet; they are protected once they are cached')
  if (set.held < body.items.length) await suggestRepository(client, ...body.items)
}

function defineShow(command: Command): void {
  addAdminOptions(command.description('show what is in a set').argument('<name>', 'the name of the set'), [
    'terramirror pin show prod',
  ]).action(async (name: string, options: AdminCommandOptions) => {
    const client = await createAdminClient(command, options)
    const set = await client.request({ path: ['pins', name], schema: PinSet })
    const details = formatTerminalLabeledValues([
      ['name', set.name],
      ['updated', `${set.updatedAt} (${formatTimeAgo(set.updatedAt)})`],
      ['includes', describe(set)],
      ['incomplete', set.incomplete],
      ['failed job', set.failedJob],
      ['held back', listHeldBack(set)],
      ['dropped', set.dropped],
      ['items', set.items],
      ['git refs', set.refs?.map(({ repository, ref, commit }) => `${repository} ${ref} ${commit}`)],
    ])
    await (options.json ? printJson(set) : print(details))
  })
}

function defineList(command: Command): void {
  addAdminOptions(command.description('list the sets'), ['terramirror pin list']).action(
    async (options: AdminCommandOptions) => {
      const client = await createAdminClient(command, options)
      const pages = client.pages({ path: ['pins'], query: { limit: 500 }, schema: PinSetPage })
      const { json } = options
      const all = await Array.fromAsync(pages)
      const damaged = all.at(-1)?.damaged ?? []
      const empty = damaged.length === 0 ? 'nothing is pinned' : 'there is no intact pin set'
      await printPaginatedList(all, { json, all: true, columns, empty })
      const { replica } = all.flatMap(({ items }) => items).find((set) => set.replica !== undefined) ?? {}
      if (replica !== undefined)
        printNotice(`the bucket could not be listed, so counts and sizes cover only the replica ${replica}`)
      for (const name of damaged) printNotice(`warning: ${describeDamagedPinSet(name)}`)
    },
  )
}

function defineDelete(command: Command): void {
  addAdminOptions(
    command.description('delete a set; its items may then be evicted').argument('<name>', 'the name of the set'),
    ['terramirror pin delete prod'],
  ).action(async (name: string, options: AdminCommandOptions) => {
    const client = await createAdminClient(command, options)
    await client.request({ method: 'DELETE', path: ['pins', name], schema: z.unknown() })
    if (options.json) return printJson({ deleted: name })
    printNotice(`${name} is deleted; its items may be evicted now`)
  })
}

/** The items that only failed warms have added, and that a strict export leaves out. */
function listHeldBack({ items, withoutFailedWarms }: PinSet): string[] | undefined {
  const exported = new Set(withoutFailedWarms?.items ?? items)
  const held = items.filter((item) => !exported.has(item))
  return held.length === 0 ? undefined : held
}

function describe(set: PinSet): string {
  return `${pluralize(set.items.length, 'name')}, ${formatPinnedTotals(set)}`
}
