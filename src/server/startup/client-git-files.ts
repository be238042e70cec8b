import { formatGitClientConfiguration, formatGitFile } from '../../terraform/protocol/git-client-configuration.ts'
import {
  type GitConfigEntry,
  listOwnerRules,
  type MirroredGitHosts,
  MODULE_INSTALL_DIRECTORY_GLOBS,
} from '../../terraform/protocol/git-rules.ts'

/** Both git files replace the system gitconfig. Git uses the first of two rules for a prefix, so this comes last. */
const SYSTEM_SETTINGS = '[include]\n\tpath = /etc/gitconfig\n'
const HOST_RULES = '[include]\n\tpath = git-rules\n'

/**
 * A sidecar's `gitconfig` and `gitconfig-all`, after the files that they include, by name. Both also get the
 * settings in `more`.
 */
export function formatClientGitFiles(
  baseUrl: string,
  hosts: MirroredGitHosts,
  more: readonly GitConfigEntry[],
): Record<string, string> {
  const rules = formatGitClientConfiguration({
    client: 'terraform',
    target: 'gitconfig',
    baseUrl,
    hosts,
    hasPrivateCa: false,
  })
  const inModules = formatGitFile([
    ...MODULE_INSTALL_DIRECTORY_GLOBS.map((glob) => [`includeIf.gitdir:**/${glob}.path`, 'git-module-rules'] as const),
    ...more,
  ])
  return {
    // Unlike Terraform, git sends loopback requests to a proxy.
    'git-rules': `${rules}[http "${baseUrl}"]\n\tproxy = ""\n`,
    'git-module-rules': HOST_RULES + formatGitFile(listOwnerRules(baseUrl, hosts)),
    gitconfig: inModules + SYSTEM_SETTINGS,
    'gitconfig-all': HOST_RULES + inModules + SYSTEM_SETTINGS,
  }
}
