import { listFirst } from '../base/list-first.ts'
import { matchConfiguredOrigin } from '../terraform/protocol/origin-key.ts'
import { findMirroredProgramByAddress } from '../terraform/protocol/programs.ts'
import {
  decodeAndCaseFoldRepositoryPath,
  hasGitSourcePrefix,
  parseRepositoryModuleCall,
} from '../terraform/protocol/repository-address.ts'
import { matchesRepositoryPatterns } from '../terraform/protocol/repository-patterns.ts'
import type { Config } from './schema.ts'

/**
 * The YAML lines that a configuration needs to serve these providers, modules and repositories. They repeat the
 * existing entries, because listing a registry drops the defaults.
 */
export function suggestOriginAndGitSettings({ origins, git }: Config, addresses: Iterable<string>): string[] {
  const hosts = Object.keys(origins)
  const includes = new Map(Object.entries(git).map(([host, { include }]) => [host, include]))
  let lacksRepository = false
  for (const address of addresses) {
    if (hasGitSourcePrefix(address)) {
      const repository = parseRepositoryModuleCall(address)?.address
      if (repository === undefined) continue
      const include = includes.get(repository.host) ?? []
      if (matchesRepositoryPatterns(include, repository, git[repository.host])) continue
      includes.set(repository.host, [
        ...include,
        decodeAndCaseFoldRepositoryPath(repository.path, { caseSensitive: true }),
      ])
      lacksRepository = true
    } else {
      const [host = ''] = address.split('/')
      if (findMirroredProgramByAddress(address) === undefined && matchConfiguredOrigin(hosts, host) === undefined)
        hosts.push(host)
    }
  }
  const gitHosts = Array.from(includes, ([host, include]) => `${quote(host)}: { include: ${formatList(include)} }`)
  return [
    ...(hosts.length > Object.keys(origins).length ? [`origins: ${formatList(hosts)}`] : []),
    ...(lacksRepository ? [`git: { ${gitHosts.join(', ')} }`] : []),
  ]
}

/** Teams share a seed, so a sidecar skips what it does not serve. Any other mirror rejects it. */
export function skipsSeedItem(config: Config, address: string): boolean {
  return config.clientConfigDir !== undefined && suggestOriginAndGitSettings(config, [address]).length > 0
}

/** The warning of the log and of `doctor`. */
export function describeSkippedSeedItems(config: Config, addresses: ReadonlySet<string>): [string, string] {
  const names = listFirst([...addresses], 3)
  return [
    `skipping items of the seed that this sidecar does not serve: ${names}`,
    `If its jobs need them, add this to the configuration: ${suggestOriginAndGitSettings(config, addresses).join('; ')}`,
  ]
}

function formatList(texts: readonly string[]): string {
  return `[${texts.map(quote).join(', ')}]`
}

/** Quotes only where needed, because a log in JSON escapes quotation marks. */
function quote(text: string): string {
  return /^[a-z][\w-]*[./][\w./*-]+$/i.test(text) ? text : JSON.stringify(text)
}
