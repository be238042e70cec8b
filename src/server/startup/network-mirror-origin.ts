import { MirrorError } from '../../base/errors.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { PackageHasher } from '../../terraform/verify/h1-worker.ts'
import type { ModuleUpstream } from '../upstream/module-upstream.ts'
import type { NetworkMirrorParts } from '../upstream/network-mirror/network-mirror-upstream.ts'
import type { ProviderUpstream } from '../upstream/provider-upstream.ts'

/** The providers of an origin with the setting `networkMirror`. The code is loaded with the first request. */
export function networkMirrorProviders(parts: Omit<NetworkMirrorParts, 'hashPackage'>): ProviderUpstream {
  const hasher = new PackageHasher()
  const hashPackage = async (path: string) => (await hasher.hash(path)).hashes
  let upstream: ProviderUpstream | undefined
  const load = async (): Promise<ProviderUpstream> => {
    const { NetworkMirrorUpstream } = await import('../upstream/network-mirror/network-mirror-upstream.ts')
    upstream ??= new NetworkMirrorUpstream({ ...parts, hashPackage })
    return upstream
  }
  return {
    versions: async (...request) => (await load()).versions(...request),
    details: async (...request) => (await load()).details(...request),
    release: async (...request) => (await load()).release(...request),
    openArchive: async (...request) => (await load()).openArchive(...request),
  }
}

/** The network mirror protocol has no modules. */
export function noModules(hostname: Hostname, upstreamUrl: string): ModuleUpstream {
  const reject = async (): Promise<never> => {
    const message = `${hostname} is served from a network mirror, which has no modules; set services."modules.v1" for them`
    throw new MirrorError('NO_MODULE_SERVICE', message, { hostname, upstreamUrl })
  }
  return { versions: reject, details: reject, locate: reject, open: reject, currentCommit: reject }
}
