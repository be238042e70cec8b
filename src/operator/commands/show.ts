import type { Command } from 'commander'
import prettyBytes from 'pretty-bytes'
import { describeVerificationMethod } from '../../admin-api/authentication-text.ts'
import type { CachedModule, CachedPackage, CachedRepository, UncachedInHouseItem } from '../../admin-api/inventory.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { formatTerminalLabeledValues, type TerminalLabeledValue } from '../../command-line/terminal/labeled-values.ts'
import { print, printJson } from '../../command-line/terminal/output.ts'
import { formatTimeAgo } from '../../command-line/terminal/time-format.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { listMatchingCachedItems, notAtReplicaError, toItemJsonRow } from '../cached-items.ts'
import { applyFleetUsage, printUsageScope } from '../fleet-usage.ts'
import { formatItemArgument, parseItemArgument } from '../item-argument.ts'
import {
  checkRepositoryArgument,
  findCachedRepository,
  parseRepositoryWithoutRef,
  suggestRepository,
} from '../repository.ts'
import { createFleetCliOption, type FleetCliOption, getFleetScopeParam } from './fleet-option.ts'

const EXAMPLES = [
  'terramirror show hashicorp/aws 5.100.0 linux_amd64',
  'terramirror show hashicorp/aws 5.100.0                    every cached platform',
  'terramirror show terraform-aws-modules/vpc/aws 5.1.0      what it calls, too',
  'terramirror show git::https://github.com/acme/net',
  "terramirror show 'registry.terraform.io/hashicorp/aws 5.100.0 linux_amd64' --json",
]

/** `terramirror show`: the details of a cached or in-house provider, module or git repository. */
export function defineShowCommand(command: Command): void {
  addAdminOptions(
    command
      .argument('<item...>', 'ADDRESS [VERSION [PLATFORM]], as one argument or several')
      .addOption(createFleetCliOption()),
    EXAMPLES,
  ).action((args: string[], options: AdminCommandOptions & FleetCliOption) => show(command, args, options))
}

async function show(
  command: Command,
  args: readonly string[],
  options: AdminCommandOptions & FleetCliOption,
): Promise<void> {
  const repository = parseRepositoryWithoutRef(args)
  if (repository !== undefined) return await showRepository(command, repository, options)
  const item = parseItemArgument(args)
  const client = await createAdminClient(command, options)
  const found = await listMatchingCachedItems(client, item, {
    scope: getFleetScopeParam(options),
    published: true,
    details: options.json,
  })
  const { items, replica } = found
  if (items.length === 0) {
    await suggestRepository(client, formatItemArgument(item))
    if (replica !== undefined) throw notAtReplicaError(formatItemArgument(item), replica)
    throw new CommandError(`nothing is cached for ${formatItemArgument(item)}; terramirror explain has the details`)
  }
  printUsageScope(found, options)
  if (options.json) return printJson({ items: items.map(toItemJsonRow), next: null })
  await print(
    applyFleetUsage(found)
      .flatMap((each) => ['', ...formatItem(each)])
      .slice(1),
  )
}

async function showRepository(
  command: Command,
  name: string,
  options: AdminCommandOptions & FleetCliOption,
): Promise<void> {
  const client = await createAdminClient(command, options)
  await checkRepositoryArgument(client, command.args)
  const found = await findCachedRepository(client, name, getFleetScopeParam(options))
  const { items, replica } = found
  if (items.length === 0) {
    if (replica !== undefined) throw notAtReplicaError(name, replica)
    throw new CommandError(`nothing is cached for ${name}; terramirror explain has the details`)
  }
  printUsageScope(found, options)
  await (options.json ? printJson({ items, next: null }) : print(applyFleetUsage(found).flatMap(formatRepository)))
}

function formatRepository(repository: CachedRepository): string[] {
  const { item, size, releaseTags, movedTags } = repository
  const moves = movedTags.map(
    ({ tag, cached, offered }) => `${tag}: ${cached ?? 'nothing'} is cached, ${offered ?? 'nothing'} is offered`,
  )
  return formatTerminalLabeledValues([
    ['item', item],
    ['size', `${prettyBytes(size)} (${size} bytes)`],
    ['release tags', String(releaseTags)],
    ['moved tags', moves],
    ...usageRows(repository),
  ])
}

function formatItem(item: CachedPackage | CachedModule | UncachedInHouseItem): string[] {
  if (item.cachedAt === null) return formatUncached(item)
  return 'platform' in item ? formatPackage(item) : formatModule(item)
}

function formatPackage(cached: CachedPackage): string[] {
  return formatTerminalLabeledValues([
    ['item', cached.item],
    ['file', `${cached.filename}, ${prettyBytes(cached.size)} (${cached.size} bytes)`],
    ['sha-256', cached.digest],
    ['hashes', cached.hashes],
    ['authenticated', describeVerificationMethod(cached.authentication)],
    ['from', cached.archiveUrl],
    ...usageRows(cached),
  ])
}

function formatModule(cached: CachedModule): string[] {
  const { calls, callsProblem } = cached
  const name = ({ source, version }: { source: string; version: string | null }) =>
    version === null ? source : `${source} ${version}`
  return formatTerminalLabeledValues([
    ['item', cached.item],
    ['size', `${prettyBytes(cached.size)} (${cached.size} bytes)`],
    ['sha-256', cached.digest],
    ['from', cached.source],
    ['revision', cached.revision],
    ['calls', calls === null ? `unknown: ${callsProblem ?? 'its files were not read'}` : calls.modules.map(name)],
    ['calls, not mirrored', calls?.otherSources ?? []],
    ['providers', calls?.providers.map(name) ?? []],
    ['may be incomplete', calls === null || callsProblem === undefined ? [] : [callsProblem]],
    ...usageRows(cached),
  ])
}

function formatUncached({ item, size, publishedAt, pins }: UncachedInHouseItem): string[] {
  return formatTerminalLabeledValues([
    ['item', item],
    ['size', `${prettyBytes(size)} (${size} bytes)`],
    ['published', formatTimestamp(publishedAt)],
    ['cached', 'no; the mirror serves it from its in-house origin'],
    ['pins', pins],
  ])
}

const OPERATION_NAMES = { warm: 'a warm', import: 'an import' }

function formatTimestamp(time: string | null): string {
  return time === null ? 'never' : `${time} (${formatTimeAgo(time)})`
}

function usageRows(cached: CachedPackage | CachedModule | CachedRepository): TerminalLabeledValue[] {
  const { cachedAt, lastUsedAt, lastUsedBy, hits, pins } = cached
  return [
    ['first seen', 'firstSeenAt' in cached ? formatTimestamp(cached.firstSeenAt) : undefined],
    ['cached', formatTimestamp(cachedAt)],
    ['last used', formatTimestamp(lastUsedAt) + (lastUsedBy ? `, by ${OPERATION_NAMES[lastUsedBy]}` : '')],
    ['hits', String(hits)],
    ['pins', pins],
  ]
}
