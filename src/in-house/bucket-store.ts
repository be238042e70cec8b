import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { PassThrough } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { LRUCache } from 'lru-cache'
import type { PrivateKey } from 'openpgp'
import { z } from 'zod'
import { sha256, version as storedVersion } from '../cache/stored-record.ts'
import { inBatches } from '../concurrency/in-batches.ts'
import { MirrorError } from '../errors.ts'
import type { ModuleAddress } from '../protocol/module-address.ts'
import { formatPlatform, parsePlatform } from '../protocol/platform.ts'
import type { ProviderAddress } from '../protocol/provider-address.ts'
import type { Version } from '../protocol/version.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'
import { skipInvalid } from '../store/bucket/signed-records.ts'
import { loadOpenPgp } from '../verify/openpgp-config.ts'
import { digestOf } from './directory.ts'
import { type ModuleParts, openModuleArchive } from './module-trees.ts'
import type { ModuleRelease, ProviderRelease, ReleaseStore } from './releases.ts'
import { CLOCK_SKEW_MS, createKey } from './signing.ts'

/** Purges and eviction never touch this prefix. */
const PREFIX = 'published'

const Published = z.object({ format: z.literal(1), version: storedVersion, publishedAt: z.number() })
const PublishedModule = Published.extend({ digest: sha256 })
const PublishedProvider = Published.extend({
  /** When it was really published. Replicas of every release sign as of `publishedAt`, which is therefore backdated. */
  acceptedAt: z.number().optional(),
  protocols: z.array(z.string()),
  packages: z.array(z.object({ platform: z.string(), filename: z.string(), size: z.number(), digest: sha256 })),
  /** Base64, like `signature`. */
  sums: z.string().optional(),
  signature: z.string().optional(),
})

/** What was published to a fleet: files by their digest, and one signed record for each version, which is written last. */
export class BucketStore implements ReleaseStore {
  readonly #store: SharedStore
  readonly #parts: ModuleParts
  /** By name and ETag. */
  readonly #records = new LRUCache<string, object>({
    maxSize: 16_000_000,
    sizeCalculation: (record) => JSON.stringify(record).length,
  })

  constructor(store: SharedStore, parts: ModuleParts) {
    this.#store = store
    this.#parts = parts
  }

  async providers(address: ProviderAddress): Promise<ProviderRelease[]> {
    const decode = (text: string | undefined) => (text === undefined ? undefined : Buffer.from(text, 'base64'))
    return (await this.#list(providerKey(address), PublishedProvider)).map((record) => ({
      ...record,
      publishedAt: record.acceptedAt ?? record.publishedAt,
      signedAt: record.publishedAt,
      sums: decode(record.sums),
      signature: decode(record.signature),
      packages: record.packages.map(({ platform, digest, ...file }) => ({
        ...file,
        platform: parsePlatform(platform),
        digest: async () => digest,
        read: () => this.#download(digest),
      })),
    }))
  }

  async modules(address: ModuleAddress): Promise<ModuleRelease[]> {
    return (await this.#list(moduleKey(address), PublishedModule)).map(({ version, publishedAt, digest }) => ({
      version,
      publishedAt,
      isComplete: true,
      open: (signal) => openModuleArchive(() => this.#download(digest), this.#parts, signal),
    }))
  }

  async addProvider(address: ProviderAddress, release: ProviderRelease): Promise<boolean> {
    const { version, protocols, sums, signature } = release
    const packages: z.infer<typeof PublishedProvider>['packages'] = []
    for (const { platform, filename, size, read, ...file } of release.packages) {
      const digest = await file.digest()
      await this.#store.bucket.upload(fileName(digest), { size, read })
      packages.push({ platform: formatPlatform(platform), filename, size, digest })
    }
    const proof = { sums: sums?.toString('base64'), signature: signature?.toString('base64') }
    const acceptedAt = Math.floor(this.#store.bucket.now())
    const times = { acceptedAt, publishedAt: acceptedAt - CLOCK_SKEW_MS }
    return await this.#create(providerKey(address), version, { protocols, packages, ...proof, ...times })
  }

  async addModule(address: ModuleAddress, version: Version, archive: string): Promise<boolean> {
    const read = () => createReadStream(archive)
    const digest = await digestOf(read())
    await this.#store.bucket.upload(fileName(digest), { size: (await stat(archive)).size, read })
    return await this.#create(moduleKey(address), version, { digest })
  }

  async #create(prefix: readonly string[], version: Version, content: object): Promise<boolean> {
    const record = { format: 1, version, publishedAt: Math.floor(this.#store.bucket.now()), ...content }
    const stored = await this.#store.records.update([...prefix, version], z.unknown(), (first) =>
      first === undefined ? record : undefined,
    )
    return stored === record
  }

  async #list<T extends object>(prefix: readonly string[], schema: z.ZodType<T>): Promise<T[]> {
    const { records } = this.#store
    const found = inBatches(await records.list(prefix), async ({ key, etag }) => {
      const name = [...key, etag].join('/')
      const record = (this.#records.get(name) as T | undefined) ?? (await records.read(key, schema).catch(skipInvalid))
      if (record !== undefined) this.#records.set(name, record)
      return record
    })
    return (await Array.fromAsync(found)).filter((record) => record !== undefined)
  }

  /** Anyone who can write to the bucket can replace a file, so its digest is checked at the end. */
  async *#download(digest: string): AsyncGenerator<Buffer> {
    const { bucket } = this.#store
    const pieces = new PassThrough()
    const hash = createHash('sha256')
    bucket
      .download(fileName(digest), ({ bytes }) => pipeline(bytes, pieces))
      .then(
        () => pieces.end(),
        (error: Error) => pieces.destroy(error),
      )
    for await (const piece of pieces) {
      hash.update(piece)
      yield piece
    }
    if (hash.digest('hex') === digest) return
    const record = fileName(digest)
    const message = `${record} in the bucket ${bucket.name} is missing or altered; restore it from a backup`
    throw new MirrorError('BUCKET_RECORD_INVALID', message, { record })
  }
}

/**
 * The signing key of a fleet. The first replica creates it. It is encrypted with the fleet's key, and encrypted again while
 * that key is rotated.
 * @throws MirrorError `BUCKET_*`
 */
export async function openSharedKey({ records, keys, bucket }: SharedStore): Promise<PrivateKey> {
  const { openpgp } = await loadOpenPgp()
  const passphrases = keys.derive('signing key')
  const key = [PREFIX, 'signing-key']
  const encrypt = async (privateKey: PrivateKey): Promise<string> =>
    (await openpgp.encryptKey({ privateKey, passphrase: passphrases[0] })).armor()
  const decrypt = async (armoredKey: string): Promise<PrivateKey> => {
    const privateKey = await openpgp.readPrivateKey({ armoredKey })
    return await openpgp.decryptKey({ privateKey, passphrase: [...passphrases] }).catch((error: unknown) => {
      const record = `${key.join('/')}.json`
      const message = `shared.key cannot decrypt ${record} in the bucket ${bucket.name}; add the previous key, or delete the object`
      throw new MirrorError('BUCKET_RECORD_INVALID', message, { record }, error)
    })
  }
  const stored = await records.update(key, z.string(), async (current) => {
    if (current === undefined) return await encrypt(await createKey())
    return keys.isRotating ? await encrypt(await decrypt(current)) : undefined
  })
  return await decrypt(stored ?? '')
}

function providerKey({ hostname, namespace, type }: ProviderAddress): string[] {
  return [PREFIX, 'providers', hostname, namespace, type]
}

function moduleKey({ hostname, namespace, name, targetSystem }: ModuleAddress): string[] {
  return [PREFIX, 'modules', hostname, namespace.toLowerCase(), name.toLowerCase(), targetSystem]
}

function fileName(digest: string): string {
  return `${PREFIX}/files/${digest}`
}
