import { mkdir } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { onTestFinished, vi } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { createInternalRequestContext } from '../../../src/server/mirror/request-context.ts'
import { type ItemKind, parseFullItemAddress } from '../../../src/terraform/protocol/item-address.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import { parseVersionOrThrow } from '../../../src/terraform/protocol/versions/version.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { neverAbortedSignal } from '../cache/inventory/inventory-fixture.ts'
import { InMemoryOrigin, ORIGIN_HOST } from '../interleavings/origin.ts'
import { InMemoryDisk, type InMemoryReplica, startInMemoryReplica } from '../interleavings/replica.ts'
import { InterleavingScheduler } from '../interleavings/scheduler.ts'
import { silentAudit } from '../interleavings/steps.ts'
import { createMemoryBucket } from '../store/memory/memory-bucket.ts'
import { ManualClock } from './parts-fixture.ts'
import { ScriptedModuleUpstream } from './scripted-module-upstream.ts'
import { ScriptedProviderUpstream, type ScriptedReleaseOptions, SIGNING_KEY_CREATED_AT } from './scripted-upstream.ts'

export const ITEM_ADDRESSES = { provider: `${ORIGIN_HOST}/acme/widget`, module: `${ORIGIN_HOST}/acme/net/aws` }
export const PUBLISHER_KEY = await createOriginSigningKey({ createdAt: SIGNING_KEY_CREATED_AT })

export interface Publication {
  /** Default `1.0.0`. */
  readonly version?: string
  readonly isSigned?: boolean
}

/** An origin and a bucket, and the mirrors in memory that a test starts. They stop when the test ends. */
export class InMemoryMirrors extends InMemoryOrigin {
  readonly providers = new ScriptedProviderUpstream()
  readonly modules = new ScriptedModuleUpstream()
  readonly bucket = createMemoryBucket()

  constructor() {
    super()
    this.providers.transformRelease = completeMetadata
    onTestFinished(() => void vi.restoreAllMocks())
  }

  override asRegistry() {
    return { providers: this.providers, modules: this.modules }
  }

  /** Publishes the provider and the module. `install` returns their `content`, which is one word. */
  async release(content: string, { version = '1.0.0', isSigned = true }: Publication = {}): Promise<void> {
    const text = `# ${content}\n`
    const options: ScriptedReleaseOptions = { platforms: ['linux_amd64'], bytes: () => Buffer.from(text) }
    await this.providers.publish(version, isSigned ? { ...options, key: PUBLISHER_KEY } : options)
    this.modules.text = text
  }

  /** By default, the mirror allows the origin and its unsigned providers. Starts must not overlap. */
  async start(settings: object = {}, disk = new InMemoryDisk()): Promise<InMemoryReplica> {
    const origins = { [ORIGIN_HOST]: { verification: { signatures: 'whenListed' } } }
    const set = Object.entries({ origins, ...settings }).map(([name, value]) => formatOverride(name, value))
    const config = await loadConfig({ set, cwd: process.cwd(), env: {} })
    // Temporary files are the only ones on the disk.
    await mkdir(config.dataDir, { recursive: true })
    const environment = { config, origin: this, bucket: this.bucket, now: new ManualClock().now }
    const replica = await startInMemoryReplica(disk, { ...environment, scheduler: new InterleavingScheduler() })
    onTestFinished(replica.stop)
    return replica
  }

  /** Publishes an item, and returns its export from a new mirror. */
  async exportRelease(kind: ItemKind, content: string, publication: Publication = {}): Promise<Buffer> {
    await this.release(content, publication)
    const online = await this.start()
    await install(online, kind, publication.version)
    return await exportAll(online)
  }
}

export async function exportAll({ operations }: InMemoryReplica): Promise<Buffer> {
  const prepared = await operations.export.prepare({ prefix: '', layout: 'export' }, neverAbortedSignal)
  return await buffer(prepared.archive())
}

export function getItemVersion(kind: ItemKind, version = '1.0.0') {
  return { ...parseFullItemAddress(ITEM_ADDRESSES[kind]), version: parseVersionOrThrow(version) }
}

/** Returns the content that a client gets, or the code and message of the error. */
export async function install(replica: InMemoryReplica, kind: ItemKind, version?: string): Promise<string> {
  const { providers, modules, view } = replica.mirror
  const id = getItemVersion(kind, version)
  const context = createInternalRequestContext()
  try {
    const { value } = await (id.kind === 'provider'
      ? providers.openArchive(view, { ...id, platform: parsePlatform('linux_amd64') }, context)
      : modules.openLatestArchive(view, id, context))
    await using blob = value
    const archive = Buffer.alloc(blob.size)
    await blob.read(archive, 0, blob.size)
    const text = String(kind === 'module' ? gunzipSync(archive) : archive)
    return /# (\w+)/.exec(text)?.[1] ?? text
  } catch (error) {
    return describeError(error)
  } finally {
    await replica.catchUp()
  }
}

/** Returns the versions that a client sees. */
export async function listVersions({ mirror }: InMemoryReplica, kind: ItemKind): Promise<string[]> {
  const id = getItemVersion(kind)
  const context = createInternalRequestContext()
  const { value } = await (id.kind === 'provider'
    ? mirror.providers.listVersions(mirror.view, id.address, context)
    : mirror.modules.listVersions(mirror.view, id.address, context))
  return [...value]
}

/** Returns the codes and messages of everything that is rejected, or an empty text. */
export async function importFile(
  { operations }: InMemoryReplica,
  file: Buffer,
  { layout = 'export', signature }: { layout?: 'export' | 'mirror'; signature?: Buffer | undefined } = {},
): Promise<string> {
  try {
    const options = { layout, signature, audit: silentAudit }
    const { items } = await operations.import.importArchive(Readable.from([file]), neverAbortedSignal, options)
    const rejected = items.filter(({ code }) => code !== undefined)
    return rejected.map(({ code, reason }) => `${code}: ${reason}`).join('\n')
  } catch (error) {
    return describeError(error)
  }
}

/** @throws an error that is not a MirrorError */
export function describeError(error: unknown): string {
  if (!isMirrorError(error)) throw error
  return `${error.code}: ${error.message}`
}

function formatOverride(name: string, value: unknown): string {
  return `${name}=${typeof value === 'string' ? value : JSON.stringify(value)}`
}

/** An export needs the complete download metadata. */
const completeMetadata: ScriptedProviderUpstream['transformRelease'] = ({ platforms, checksums }) => ({
  checksums,
  platforms: platforms.map((each) => {
    if (each.kind !== 'published') return each
    const { sumsUrl = '', signatureUrl = '' } = checksums[0] ?? {}
    const links = { download_url: each.archiveUrl, shasums_url: sumsUrl, shasums_signature_url: signatureUrl }
    const keys = { gpg_public_keys: each.signingKeys.map(({ document }) => document) }
    const facts = { shasum: each.shasum ?? '', protocols: ['5.0'], signing_keys: keys }
    return { ...each, document: { ...each.document, ...links, ...facts } }
  }),
})
