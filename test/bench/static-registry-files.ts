import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { createOriginSigningKey, type OriginSigningKey } from '../fixtures/origin/origin-key.ts'
import {
  buildProviderRelease,
  type PublishProviderOptions,
  type TestProviderRelease,
} from '../fixtures/origin/release.ts'

/** The ports of the origin: nginx over files. */
export interface OriginPorts {
  /** https, as fast as it can. */
  readonly fast: number
  /** https, limited to `SLOW_ORIGIN_RATE` for each connection. */
  readonly slow: number
  /** http, what the mirror serves, for a caching nginx to fetch. */
  readonly documents: number
}

/** The host that the providers of the benchmark belong to. */
export const BENCH_REGISTRY_HOST = 'registry.example.test'

/**
 * An origin registry as static files, so that nginx can serve it. That is the fastest possible origin, and runs none of
 * our code. `root` is the document root of the registry's host.
 */
export class StaticRegistryFiles {
  readonly root: string
  readonly #tempDir: string
  readonly #key: OriginSigningKey

  constructor(parts: { root: string; tempDir: string; key: OriginSigningKey }) {
    this.root = parts.root
    this.#tempDir = parts.tempDir
    this.#key = parts.key
  }

  static async create(directory: string): Promise<StaticRegistryFiles> {
    const files = new StaticRegistryFiles({
      root: join(directory, 'origin-root'),
      tempDir: join(directory, 'releases'),
      key: await createOriginSigningKey(),
    })
    await mkdir(join(directory, 'releases'), { recursive: true })
    const services = { 'providers.v1': '/v1/providers/', 'modules.v1': '/v1/modules/' }
    await files.#write('.well-known/terraform.json', JSON.stringify(services))
    return files
  }

  /** Writes a signed release of a provider, `NAMESPACE/TYPE`, and a list with it and any `more` versions. */
  async publish(publication: PublishProviderOptions, more: readonly string[] = []): Promise<TestProviderRelease> {
    const { provider, version } = publication
    const [namespace = '', type = ''] = provider.split('/')
    const location = {
      host: BENCH_REGISTRY_HOST,
      namespace,
      type,
      generation: 1,
      defaultKey: this.#key,
      tempDir: this.#tempDir,
    }
    const release = await buildProviderRelease(publication, location)
    const platforms = release.packages.map(({ platform }) => {
      const [os, arch] = platform.split('_')
      return { os, arch }
    })
    const versions = [...more, version].map((each) => ({ version: each, protocols: release.protocols, platforms }))
    await this.#write(`v1/providers/${provider}/versions`, JSON.stringify({ id: provider, versions }))
    for (const { platform, body } of release.packages) {
      const document = release.document(platform) ?? {}
      const [os, arch] = platform.split('_')
      await this.#write(`v1/providers/${provider}/${version}/download/${os}/${arch}`, JSON.stringify(document))
      await this.#write(String(document.shasums_url), release.sums)
      await this.#write(String(document.shasums_signature_url), release.signature ?? '')
      await this.#writeAll(String(document.download_url), body.read(0, body.size))
    }
    return release
  }

  /** Writes version 1.0.0 of a module, `NAMESPACE/NAME/SYSTEM`, and a list with it and any `more` versions. */
  async publishModule(module: string, zip: Uint8Array, more: readonly string[] = []): Promise<void> {
    const location = `/modules/${module}.zip`
    await this.#write(location, zip)
    const versions = [...more, '1.0.0'].map((version) => ({ version }))
    await this.#write(`v1/modules/${module}/versions`, JSON.stringify({ modules: [{ versions }] }))
    await this.#write(`v1/modules/${module}/1.0.0/download`, JSON.stringify({ location }))
  }

  async #writeAll(path: string, chunks: AsyncIterable<Buffer>): Promise<void> {
    await this.#write(path, chunks)
  }

  async #write(path: string, content: string | Uint8Array | AsyncIterable<Buffer>): Promise<void> {
    const file = join(this.root, path)
    await mkdir(dirname(file), { recursive: true })
    await writeFile(file, content)
  }
}
