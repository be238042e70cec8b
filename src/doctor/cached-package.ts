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
const MAX_LOOKS = 50

/** Finds any package in the data directory, of `host` if given. Undefined if there is none. */
export async function findCachedPackage(dataDir: string, log: Log, host?: string): Promise<CachedPackage | undefined> {
  return (await listCachedPackages(dataDir, log, host).next()).value
}

/** One package of each of the first providers in the data directory, by the names of its files. */
export async function* listCachedPackages(
  dataDir: string,
  log: Log,
  host?: string,
): AsyncGenerator<CachedPackage, undefined> {
  const records = new DiskRecordStore(new DurableDirectories(dataDir), log)
  const below = (...names: string[]) => records.children(['providers', ...names]).catch(() => [])
  let looks = 0
  for (const hostname of host === undefined ? await below() : [host]) {
    for (const namespace of await below(hostname)) {
      for (const type of await below(hostname, namespace)) {
        const address = findProviderAddress({ hostname, namespace, type })
        if (address === undefined || findProgramAt(hostname) || ++looks > MAX_LOOKS) continue
        for (const version of await below(hostname, namespace, type, 'versions')) {
          const [platform] = await below(hostname, namespace, type, 'versions', version, 'archives')
          if (platform === undefined) continue
          yield { address, version, platform }
          break
        }
      }
    }
  }
}
