import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError } from '../../base/errors.ts'
import { writeAtomically } from '../../base/files/replace-file.ts'
import { getErrnoCodeOrUnknown } from '../../base/files/storage-error.ts'
import { CA_CERTIFICATE_FILE } from '../../base/tls/stored-ca.ts'
import type { Config } from '../../config/schema.ts'
import { formatClientConfiguration } from '../../terraform/protocol/client-configuration.ts'
import { formatGitClientConfiguration, formatGitFile } from '../../terraform/protocol/git-client-configuration.ts'
import { GIT_PROMISOR_SETTING, TERRAGRUNT_CHECKOUT_INCLUDE_KEYS } from '../../terraform/protocol/git-lazy-fetch.ts'
import {
  listGitUrlPrefixes,
  listOwnerRules,
  MODULE_INSTALL_DIRECTORY_GLOBS,
} from '../../terraform/protocol/git-rules.ts'

/** Both git files replace the system gitconfig. Git uses the first of two rules for a prefix, so this comes last. */
const SYSTEM_SETTINGS = '[include]\n\tpath = /etc/gitconfig\n'

/**
 * Writes the configuration of clients on this machine to `clientConfigDir`, if that is set.
 * @throws MirrorError `CONFIGURATION`
 */
export async function populateClientConfigDir(config: Config): Promise<void> {
  const { clientConfigDir: directory } = config
  if (directory === undefined) return
  try {
    await mkdir(directory, { recursive: true })
    for (const [name, text] of Object.entries(formatFiles(config)))
      await writeAtomically(join(directory, name), text, { mode: 0o644 })
  } catch (error) {
    const message = `clientConfigDir: cannot write to ${directory}: ${getErrnoCodeOrUnknown(error)}; use a directory that the mirror's user can write to`
    throw new MirrorError('CONFIGURATION', message, { key: 'clientConfigDir' }, error)
  }
}

function formatFiles({ listen, origins, git, transparent, clientConfigDir = '' }: Config): Record<string, string> {
  const common = { client: 'terraform', baseUrl: `http://${listen.host}:${listen.port}/` } as const
  const rules = formatGitClientConfiguration({ ...common, target: 'gitconfig', hosts: git, hasPrivateCa: false })
  const inModules = MODULE_INSTALL_DIRECTORY_GLOBS.map(
    (directory) => `[includeIf "gitdir:**/${directory}"]\n\tpath = git-module-rules\n`,
  ).join('')
  // Git does not read SSL_CERT_DIR.
  const realNames = transparent?.listen.tls === 'auto' ? transparent.hosts.filter((host) => host in git) : []
  const caFile = JSON.stringify(join(clientConfigDir, CA_CERTIFICATE_FILE))
  const trust = formatGitFile(realNames.map((host) => [`http.https://${host}/.sslCAInfo`, caFile]))
  const hostRules = '[include]\n\tpath = git-rules\n'
  // `acme/*` leaves out subgroups, which a job may fetch with its own rule. Only a condition can tell them apart, and
  // git before 2.36 takes this one for false.
  const oneLevelRules = listOwnerRules(common.baseUrl, git, '*')
  const inOneLevel = oneLevelRules
    .map(([, prefix]) => `[includeIf "hasconfig:remote.*.url:${prefix}*"]\n\tpath = git-owner-rules\n`)
    .join('')
  return {
    'cli.tfrc': formatClientConfiguration({ ...common, door: 'host', direct: false, origins: Object.keys(origins) }),
    // Unlike Terraform, git sends loopback requests to a proxy.
    'git-rules': `${rules}[http "${common.baseUrl}"]\n\tproxy = ""\n`,
    'git-owner-rules': formatGitFile(oneLevelRules),
    'git-promisor': formatGitFile([[GIT_PROMISOR_SETTING, 'true']]),
    'git-terragrunt-rules': formatGitFile(
      listGitUrlPrefixes(git).map(({ prefix }) => [
        `includeIf.hasconfig:remote.*.url:${prefix}**.path`,
        'git-promisor',
      ]),
    ),
    'git-module-rules':
      hostRules +
      formatGitFile(listOwnerRules(common.baseUrl, git, '**')) +
      inOneLevel +
      formatGitFile(TERRAGRUNT_CHECKOUT_INCLUDE_KEYS.map((key) => [key, 'git-terragrunt-rules'])),
    gitconfig: inModules + trust + SYSTEM_SETTINGS,
    'gitconfig-all': hostRules + inModules + trust + SYSTEM_SETTINGS,
  }
}
