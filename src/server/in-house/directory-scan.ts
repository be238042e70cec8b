import { readdir } from 'node:fs/promises'
import { isMirrorError } from '../../base/errors.ts'
import { displayHostname, type Hostname } from '../../terraform/protocol/hostname.ts'
import { formatItemAddress, type ItemAddress } from '../../terraform/protocol/item-address.ts'
import { parseModuleAddressText } from '../../terraform/protocol/module-address.ts'
import { parseProviderAddressText } from '../../terraform/protocol/provider-address.ts'
import { type InHouseDirectory, normalizeInHouseFileName } from './in-house-directory.ts'

const MAX_DEPTH = 6
const SERVABLE = /\.(?:zip|tar\.gz|tgz|tf|tofu)$/i

export interface InHouseDirectoryScanOptions {
  readonly hostname: Hostname
  /** All origins with this directory. Their providers are not misplaced. */
  readonly hosts: readonly string[]
  readonly signal: AbortSignal
}

/** Finds all providers and modules with a readable directory. Reports misplaced archives and configuration files. */
export async function scanInHouseDirectory(
  directory: InHouseDirectory,
  { hostname, hosts, signal }: InHouseDirectoryScanOptions,
): Promise<ItemAddress[]> {
  const found = new Map<string, ItemAddress>()
  const remedy = `Providers belong in ${hostname}/NAMESPACE/TYPE/, and modules in modules/NAMESPACE/NAME/SYSTEM/VERSION.`
  const visit = async (path: string): Promise<void> => {
    signal.throwIfAborted()
    const names = normalizeInHouseFileName(path).split('/')
    const item = findAddress(names, hostname)
    if (item !== undefined) {
      // The dot also needs the permission to enter the directory.
      const reading = readdir(`${directory.root}/${path}/.`)
      if (await directory.unlessUnreadable(path, reading)) found.set(formatItemAddress(item), item)
      return
    }
    if (names.length > MAX_DEPTH || (path !== '' && names[0] !== hostname && hosts.includes(names[0] ?? ''))) return
    const entries = await directory.list(path)
    const stray = entries.find(({ name, stats }) => stats.isFile() && SERVABLE.test(name))
    if (stray !== undefined) {
      directory.report({ path: stray.path, level: 'rejected', text: 'is not in the directory of an address', remedy })
    }
    for (const entry of entries) if (entry.stats.isDirectory()) await visit(entry.path)
  }
  await visit('')
  return [...found.values()]
}

function findAddress([top, ...names]: readonly string[], hostname: Hostname): ItemAddress | undefined {
  const text = [hostname, ...names].join('/')
  try {
    if (top === 'modules') return { kind: 'module', address: parseModuleAddressText(text) }
    const isHost = top === hostname || top === displayHostname(hostname)
    return isHost ? { kind: 'provider', address: parseProviderAddressText(text) } : undefined
  } catch (error) {
    if (isMirrorError(error)) return undefined
    throw error
  }
}
