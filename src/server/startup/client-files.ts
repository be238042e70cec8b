import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError } from '../../base/errors.ts'
import { writeUserFileAtomically } from '../../base/files/replace-user-file.ts'
import { getErrnoCodeOrUnknown } from '../../base/files/storage-error.ts'
import { CA_CERTIFICATE_FILE } from '../../base/tls/stored-ca.ts'
import type { Config } from '../../config/schema.ts'
import { formatClientConfiguration } from '../../terraform/protocol/client-configuration.ts'
import { formatClientGitFiles } from './client-git-files.ts'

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
      await writeUserFileAtomically(join(directory, name), text, { mode: 0o644 })
  } catch (error) {
    const message = `clientConfigDir: cannot write to ${directory}: ${getErrnoCodeOrUnknown(error)}; use a directory that the mirror's user can write to`
    throw new MirrorError('CONFIGURATION', message, { key: 'clientConfigDir' }, error)
  }
}

function formatFiles({ listen, origins, git, transparent, clientConfigDir = '' }: Config): Record<string, string> {
  const baseUrl = `http://${listen.host}:${listen.port}/`
  const cli = { client: 'terraform', baseUrl, protocol: 'host', direct: false, origins: Object.keys(origins) } as const
  // Git does not read SSL_CERT_DIR.
  const realNames = transparent?.listen.tls === 'auto' ? transparent.hosts.filter((host) => host in git) : []
  const caFile = JSON.stringify(join(clientConfigDir, CA_CERTIFICATE_FILE))
  const trust = realNames.map((host) => [`http.https://${host}/.sslCAInfo`, caFile] as const)
  // Trivy silently skips a module that the sidecar lacks, so its clones are redirected only along with the registries.
  const trivy = transparent ? [['includeIf.gitdir:**/.aqua/cache/.path', 'git-module-rules'] as const] : []
  return { 'cli.tfrc': formatClientConfiguration(cli), ...formatClientGitFiles(baseUrl, git, [...trust, ...trivy]) }
}
