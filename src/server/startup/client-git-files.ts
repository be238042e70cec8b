import { formatGitClientConfiguration, formatGitFile } from '../../terraform/protocol/git-client-configuration.ts'
import { GIT_PROMISOR_SETTING, TERRAGRUNT_CHECKOUT_INCLUDE_KEYS } from '../../terraform/protocol/git-lazy-fetch.ts'
import {
  type GitConfigEntry,
  listGitUrlPrefixes,
  listOwnerRules,
  type MirroredGitHosts,
  MODULE_INSTALL_DIRECTORY_GLOBS,
} from '../../terraform/protocol/git-rules.ts'

/** Both git files replace the system gitconfig. Git uses the first of two rules for a prefix, so this comes last. */
const SYSTEM_SETTINGS = '[include]\n\tpath = /etc/gitconfig\n'
/** Trivy clones git modules itself, and skips those that it cannot reach. */
const DIRECTORY_GLOBS = [...MODULE_INSTALL_DIRECTORY_GLOBS, '.aqua/cache/']
const HOST_RULES = '[include]\n\tpath = git-rules\n'

/**
 * A sidecar's `gitconfig` and `gitconfig-all`, after the files that they include, by name. `everywhere` applies in
 * every directory.
 */
export function formatClientGitFiles(
  baseUrl: string,
  hosts: MirroredGitHosts,
  everywhere: readonly GitConfigEntry[],
): Record<string, string> {
  const rules = formatGitClientConfiguration({
    client: 'terraform',
    target: 'gitconfig',
    baseUrl,
    hosts,
    hasPrivateCa: false,
  })
  // `acme/*` leaves out subgroups, which a job may fetch with its own rule. Only a condition can tell them apart.
  const oneLevelRules = listOwnerRules(baseUrl, hosts, '*')
  const inModules = formatGitFile([
    ...DIRECTORY_GLOBS.map((glob) => [`includeIf.gitdir:**/${glob}.path`, 'git-module-rules'] as const),
    ...everywhere,
  ])
  return {
    // Unlike Terraform, git sends loopback requests to a proxy.
    'git-rules': `${rules}[http "${baseUrl}"]\n\tproxy = ""\n`,
    'git-owner-rules': formatGitFile(oneLevelRules),
    'git-promisor': formatGitFile([[GIT_PROMISOR_SETTING, 'true']]),
    'git-terragrunt-rules': formatGitFile(
      listGitUrlPrefixes(hosts).map(({ prefix }) => includeForRemote(`${prefix}**`, 'git-promisor')),
    ),
    'git-module-rules':
      HOST_RULES +
      formatGitFile([
        ...listOwnerRules(baseUrl, hosts, '**'),
        ...oneLevelRules.map(([, prefix]) => includeForRemote(`${prefix}*`, 'git-owner-rules')),
        ...TERRAGRUNT_CHECKOUT_INCLUDE_KEYS.map((key) => [key, 'git-terragrunt-rules'] as const),
      ]),
    gitconfig: inModules + SYSTEM_SETTINGS,
    'gitconfig-all': HOST_RULES + inModules + SYSTEM_SETTINGS,
  }
}

/** Git before 2.36 takes this condition for false. */
function includeForRemote(urlGlob: string, file: string): GitConfigEntry {
  return [`includeIf.hasconfig:remote.*.url:${urlGlob}.path`, file]
}
