import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { domainToASCII } from 'node:url'
import { z } from 'zod'
import { findOriginKey } from '../../policy/origin-key.ts'
import { matchesRepository } from '../../policy/repository-patterns.ts'
import type { ClientProfile } from '../../protocol/client-profile.ts'
import { formatProviderAddress } from '../../protocol/provider-address.ts'
import { findRepositoryCall, formatRepositoryAddress } from '../../protocol/repository-address.ts'
import { parseJsonObject } from '../http-request.ts'
import type { InitCommand } from './init-command.ts'
import { listInstalledProviders } from './installed-providers.ts'
import { parseLockEntries } from './lock-entries.ts'

const ModuleManifest = z.object({
  Modules: z.array(z.object({ Key: z.string(), Source: z.string(), Version: z.string().optional() })),
})

/**
 * What a successful `init` relies on and the mirror serves, as lines for `warm --from-file`. The client requests nothing
 * that was installed before, or that is in its plugin cache.
 */
export async function listInstalledItems(
  { directory, dataDirectory }: InitCommand,
  profile: ClientProfile,
): Promise<string[]> {
  const isServed = (host: string): boolean => findOriginKey(profile.origins, domainToASCII(host) || host) !== undefined
  const entries = parseLockEntries(await read(directory, '.terraform.lock.hcl')) ?? []
  const providers = (await listInstalledProviders(dataDirectory)).flatMap(({ source, version, platform }) => {
    const { address } = entries.find((entry) => entry.source === source && entry.version === version) ?? {}
    return address && isServed(address.hostname) ? [`${formatProviderAddress(address)} ${version} ${platform}`] : []
  })
  const modules = (await listModules(dataDirectory)).flatMap(({ Source: source, Version: version }) => {
    if (version)
      return isServed(source.replace(/\/.*/, '')) ? [`module ${source.replace(/\/\/.*/, '')} ${version}`] : []
    const { address } = findRepositoryCall(source) ?? {}
    const isIncluded = address !== undefined && matchesRepository(profile.git[address.host]?.include ?? [], address)
    return isIncluded ? [`module ${formatRepositoryAddress(address)}`] : []
  })
  return [...providers, ...modules]
}

/** The sources of installed registry modules that use Git LFS but came as an archive, which has only the pointers. */
export async function listModulesWithoutLfs({ dataDirectory }: InitCommand): Promise<string[]> {
  const sources = new Set<string>()
  for (const { Key: key, Source: source, Version: version } of await listModules(dataDirectory)) {
    const directory = join(dataDirectory, 'modules', key)
    if (!version || existsSync(join(directory, '.git'))) continue
    if (/^[^#\n]*\sfilter=lfs\b/m.test(await read(directory, '.gitattributes'))) sources.add(source)
  }
  return [...sources]
}

async function listModules(dataDirectory: string): Promise<z.infer<typeof ModuleManifest>['Modules']> {
  return (
    ModuleManifest.safeParse(parseJsonObject(await read(dataDirectory, 'modules', 'modules.json'))).data?.Modules ?? []
  )
}

function read(...path: string[]): Promise<string> {
  return readFile(join(...path), 'utf8').catch(() => '')
}
