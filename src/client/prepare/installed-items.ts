import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { domainToASCII } from 'node:url'
import { z } from 'zod'
import { parseJsonObject } from '../../base/json.ts'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'
import type { CallerAccessProfile } from '../../terraform/protocol/client-profile.ts'
import { matchConfiguredOrigin } from '../../terraform/protocol/origin-key.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { formatRepositoryAddress, parseRepositoryModuleCall } from '../../terraform/protocol/repository-address.ts'
import { matchesRepositoryPatterns } from '../../terraform/protocol/repository-patterns.ts'
import { formatWarmListModuleLine } from '../../terraform/protocol/warm-source.ts'
import type { ParsedInitCommand } from './init-command.ts'
import { listInstalledProviders } from './installed-providers.ts'
import { readLockFileSnapshot } from './lock-entries.ts'

/** Refs that `warm` does not fetch, such as those of pull requests. */
const UNLISTED_REF = /^refs\/(?!heads|tags)|^(?:pull|pull-requests|merge-requests|changes)\/\d/

const moduleManifestSchema = z.object({
  Modules: z.array(
    z.object({ Key: z.string(), Source: z.string(), Dir: z.string().optional(), Version: z.string().optional() }),
  ),
})
/** Only a registry module has a version. */
export type InstalledModule = z.infer<typeof moduleManifestSchema>['Modules'][number]

/**
 * The items that a successful `init` relies on and the mirror serves, as lines for `warm --from-file`. The client does
 * not request items that were already installed, or that are in its plugin cache.
 */
export async function listInstalledItems(
  { directory, dataDirectory }: ParsedInitCommand,
  profile: CallerAccessProfile,
): Promise<string[]> {
  const isServed = (host: string): boolean =>
    matchConfiguredOrigin(profile.origins, domainToASCII(host) || host) !== undefined
  const { entries = [] } = await readLockFileSnapshot(join(directory, LOCK_FILE_NAME))
  const providers = (await listInstalledProviders(dataDirectory)).flatMap(({ source, version, platform }) => {
    const { address } = entries.find((entry) => entry.source === source && entry.version === version) ?? {}
    return address && isServed(address.hostname) ? [`${formatProviderAddress(address)} ${version} ${platform}`] : []
  })
  const modules = (await listInstalledModules(dataDirectory)).flatMap(({ Source: source, Version: version }) => {
    if (version)
      return isServed(source.replace(/\/.*/, '')) ? [`module ${source.replace(/\/\/.*/, '')} ${version}`] : []
    const { address, ref, subfolder } = parseRepositoryModuleCall(source) ?? {}
    const isIncluded =
      address !== undefined && matchesRepositoryPatterns(profile.git[address.host]?.include ?? [], address)
    if (!isIncluded) return []
    const name = formatRepositoryAddress(address)
    return [`module ${name}`, ...(UNLISTED_REF.test(ref ?? '') ? [] : [formatWarmListModuleLine(name, subfolder, ref)])]
  })
  return [...providers, ...modules]
}

export async function listInstalledModules(dataDirectory: string): Promise<InstalledModule[]> {
  const text = await readFile(join(dataDirectory, 'modules', 'modules.json'), 'utf8').catch(() => '')
  return moduleManifestSchema.safeParse(parseJsonObject(text)).data?.Modules ?? []
}
