import type { Log } from '../base/log.ts'
import { DiskRecordStore } from '../server/store/disk/disk-record-store.ts'
import { DurableDirectoryTree } from '../server/store/disk/durable-directories.ts'
import { findMirroredProgramByHost } from '../terraform/protocol/programs.ts'
import { type ProviderAddress, parseProviderAddressIfCanonical } from '../terraform/protocol/provider-address.ts'

export interface DoctorSampleProviderPackage {
  readonly address: ProviderAddress
  readonly version: string
  readonly platform: string
}

/** The number of providers to look into, so that a large directory does not take long. */
const MAX_PROVIDERS = 50

/** Finds any package in the data directory, of `host` if given. Undefined if there is none. */
export async function findAnyCachedPackage(
  dataDir: string,
  log: Log,
  host?: string,
): Promise<DoctorSampleProviderPackage | undefined> {
  return (await sampleCachedPackagesForDoctor(dataDir, log, host).next()).value
}

/** Yields one package for each of the first providers in the data directory. Reads only file names. */
export async function* sampleCachedPackagesForDoctor(
  dataDir: string,
  log: Log,
  host?: string,
): AsyncGenerator<DoctorSampleProviderPackage, undefined> {
  const records = new DiskRecordStore(new DurableDirectoryTree(dataDir), log)
  const listChildren = (...names: string[]) => records.children(['providers', ...names]).catch(() => [])
  let providerCount = 0
  for (const hostname of host === undefined ? await listChildren() : [host]) {
    for (const namespace of await listChildren(hostname)) {
      for (const type of await listChildren(hostname, namespace)) {
        const address = parseProviderAddressIfCanonical({ hostname, namespace, type })
        if (address === undefined || findMirroredProgramByHost(hostname) || ++providerCount > MAX_PROVIDERS) continue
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
