import type { Log } from '../base/log.ts'
import { DiskRecordStore } from '../server/store/disk/disk-record-store.ts'
import { DurableDirectories } from '../server/store/disk/durable-directories.ts'
import { findProgramAt } from '../terraform/protocol/programs.ts'
import { findProviderAddress, type ProviderAddress } from '../terraform/protocol/provider-address.ts'

export interface CachedPackage {
  readonly address: ProviderAddress
  readonly version: string
  readonly platform: string
}

/** The number of providers to look into, so that a large directory does not take long. */
const MAX_PROVIDERS = 50

/** Finds any package in the data directory, of `host` if given. Undefined if there is none. */
export async function findCachedPackage(dataDir: string, log: Log, host?: string): Promise<CachedPackage | undefined> {
  return (await listCachedPackages(dataDir, log, host).next()).value
}

/** Yields one package for each of the first providers in the data directory. Reads only file names. */
export async function* listCachedPackages(
  dataDir: string,
  log: Log,
  host?: string,
): AsyncGenerator<CachedPackage, undefined> {
  const records = new DiskRecordStore(new DurableDirectories(dataDir), log)
  const listChildren = (...names: string[]) => records.children(['providers', ...names]).catch(() => [])
  let providerCount = 0
  for (const hostname of host === undefined ? await listChildren() : [host]) {
    for (const namespace of await listChildren(hostname)) {
      for (const type of await listChildren(hostname, namespace)) {
        const address = findProviderAddress({ hostname, namespace, type })
        if (address === undefined || findProgramAt(hostname) || ++providerCount > MAX_PROVIDERS) continue
        for (const version of await listChildren(hostname, namespace, type, 'versions')) {
          const [platform] = await listChildren(hostname, namespace, type, 'versions', version, 'archives')
          if (platform === undefined) continue
          yield { address, version, platform }
          break
        }
      }
    }
  }
}
