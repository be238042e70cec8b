import { formatGitClientConfiguration, formatGitFile } from '../../terraform/protocol/git-client-configuration.ts'
import {
  type GitConfigEntry,
  listOwnerRules,
  type MirroredGitHosts,
  MODULE_INSTALL_DIRECTORY_GLOBS,
} from '../../terraform/protocol/git-rules.ts'
import {
  TERRAGRUNT_STORE_GIT_FILES,
  TERRAGRUNT_STORE_MAIN_FILE,
} from '../../terraform/protocol/terragrunt-store-rules.ts'

/** Both git files replace the system gitconfig. Git uses the first of two rules for a prefix, so this comes last. */
const SYSTEM_SETTINGS = '[include]\n\tpath = /etc/gitconfig\n'
const HOST_RULES = '[include]\n\tpath = git-rules\n'
/** `gitconfig-all` does not need these, because its rules cover Terragrunt's `ls-remote`. */
const STORE_RULES = `[include]\n\tpath = ${TERRAGRUNT_STORE_MAIN_FILE}\n`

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
  const hasGitHosts = Object.keys(hosts).length > 0
  return {
    ...TERRAGRUNT_STORE_GIT_FILES,
    // Unlike Terraform, git sends loopback requests to a proxy.
    'git-rules': `${rules}[http "${baseUrl}"]\n\tproxy = ""\n`,
    'git-module-rules': HOST_RULES + formatGitFile(listOwnerRules(baseUrl, hosts)),
    gitconfig: inModules + (hasGitHosts ? STORE_RULES : '') + SYSTEM_SETTINGS,
    'gitconfig-all': HOST_RULES + inModules + SYSTEM_SETTINGS,
  }
}
