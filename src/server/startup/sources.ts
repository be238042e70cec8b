import { redactUrl } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { ModuleUpstreamFor, SignerFor, Sources, UpstreamFor } from '../mirror/upstreams.ts'
import type { InHouseOrigins } from './in-house-origins.ts'
import { findOriginConfig, type OriginUpstreams } from './origin-upstreams.ts'

/** `Sources`, with the upstream of each origin that is not sealed. */
export interface OriginSources extends Sources {
  readonly providers: UpstreamFor
  readonly modules: ModuleUpstreamFor
  readonly signer: SignerFor
}

/** Decides for every origin where its content comes from. A sealed mirror has no `upstreams`, but may have in-house origins. */
export function createSources(
  upstreams: OriginUpstreams | undefined,
  { hasBucket, inHouse }: { hasBucket: boolean; inHouse?: InHouseOrigins },
): OriginSources {
  const upstreamsOf = (host: string) => (inHouse?.has(host) ? undefined : upstreams)
  const isSealed = (host: string): boolean => (inHouse?.find(host) ?? upstreamsOf(host)) === undefined
  return {
    isSealed,
    canFetch: (host) => hasBucket || !isSealed(host),
    providers: (host) => inHouse?.find(host)?.providers ?? upstreamsOf(host)?.for(host),
    modules: (host) => inHouse?.find(host)?.modules ?? upstreamsOf(host)?.modulesFor(host),
    signer: (host) => inHouse?.signerFor(host),
  }
}

/** Where the content of an origin comes from, as sentences for `explain`. Undefined for a registry. */
export function describeSource({ origins }: Config, hostname: Hostname): string | undefined {
  const { filesystem, keys, networkMirror } = findOriginConfig(origins, hostname) ?? {}
  if (networkMirror !== undefined) {
    return `Its providers come from the network mirror ${redactUrl(networkMirror)}, whose hashes are unsigned. Clients of the registry protocol get them signed with this mirror's key.`
  }
  if (filesystem === undefined) return undefined
  const signer =
    keys === undefined ? 'The mirror signs its providers' : `Its providers must be signed by a key in ${keys}`
  return `It is an in-house origin with the directory ${filesystem}. ${signer}.`
}
