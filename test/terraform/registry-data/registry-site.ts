import { createOriginSigningKey, type OriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import {
  type DataSetPlatformArchive,
  type DataSetProviderFile,
  type DataSetProviderVersion,
  readDataSetSigningKeys,
} from './data-set.ts'
import type { FakeSiteHandler, FakeSiteResponse } from './metadata-origin.ts'
import {
  type GpgPublicKeyEntry,
  renderProviderDownloadJson,
  renderProviderVersionsJson,
  renderSha256Sums,
  toGpgPublicKeyEntry,
} from './render-responses.ts'

export interface FakeRegistryProvider {
  /** `NAMESPACE/TYPE`. */
  readonly name: string
  readonly data: DataSetProviderFile
}

interface Download {
  readonly entry: DataSetProviderVersion
  readonly target: DataSetPlatformArchive
}

/**
 * Imitates registry.opentofu.org at `host`, as its generator builds it from the data, and the github.com releases that
 * it links to. The data has no SHA256SUMS or signatures, so they are created here.
 *
 * The real private keys are unknown, so a test key replaces a provider's last listed key, and signs. For a provider
 * without keys, `gpg_public_keys` is null and the signature is a 404.
 */
export async function createFakeProviderRegistry(
  host: string,
  providers: readonly FakeRegistryProvider[],
): Promise<FakeSiteHandler> {
  const key = await createOriginSigningKey()
  const served = new Map<string, ServedProvider>()
  for (const { name, data } of providers) {
    served.set(name, new ServedProvider(data, await substituteLast(await listedKeys(name), key)))
  }
  const sums = new Map<string, DataSetPlatformArchive[]>()
  const signatures = new Map<string, string>()
  for (const provider of served.values()) {
    for (const { shasums_url, shasums_signature_url, targets } of provider.data.versions) {
      sums.set(shasums_url, [...(sums.get(shasums_url) ?? []), ...targets])
      if (provider.keys.length > 0) signatures.set(shasums_signature_url, shasums_url)
    }
  }
  const sumsBytes = (url: string): Buffer | undefined => {
    const targets = sums.get(url)
    return targets === undefined ? undefined : Buffer.from(renderSha256Sums(targets))
  }
  const base = `https://${host}/v1/providers/`
  return async (url) => {
    if (url === `https://${host}/.well-known/terraform.json`) return { body: '{"providers.v1":"/v1/providers/"}' }
    if (url.startsWith(base)) {
      const [namespace, type, ...rest] = url.slice(base.length).split('/')
      return served.get(`${namespace}/${type}`)?.respond(rest.join('/'))
    }
    const body = sumsBytes(url)
    if (body !== undefined) return { body, headers: OCTETS }
    const signed = sumsBytes(signatures.get(url) ?? '')
    return signed && { body: await key.sign(signed), headers: OCTETS }
  }
}

const OCTETS = { 'content-type': 'application/octet-stream' }

class ServedProvider {
  readonly data: DataSetProviderFile
  readonly keys: readonly GpgPublicKeyEntry[]
  /** By path. The generator writes one file for each, so the later entry for a duplicate version wins. */
  readonly #downloads = new Map<string, Download>()

  constructor(data: DataSetProviderFile, keys: readonly GpgPublicKeyEntry[]) {
    this.data = data
    this.keys = keys
    for (const entry of data.versions) {
      for (const target of entry.targets) {
        this.#downloads.set(`${entry.version}/download/${target.os}/${target.arch}`, { entry, target })
      }
    }
  }

  respond(path: string): FakeSiteResponse | undefined {
    if (path === 'versions') return { body: renderProviderVersionsJson(this.data) }
    const download = this.#downloads.get(path)
    return download && { body: renderProviderDownloadJson(download.entry, download.target, this.keys) }
  }
}

function listedKeys(name: string): Promise<GpgPublicKeyEntry[]> {
  return Promise.all(readDataSetSigningKeys(name).map(toGpgPublicKeyEntry))
}

async function substituteLast(keys: readonly GpgPublicKeyEntry[], own: OriginSigningKey): Promise<GpgPublicKeyEntry[]> {
  return keys.length === 0 ? [] : [...keys.slice(0, -1), { ascii_armor: own.asciiArmor, key_id: own.keyId }]
}
