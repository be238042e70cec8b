import { hash } from 'node:crypto'
import { fileURLToPath } from 'node:url'
import type { AuditLogLine } from '../../../src/admin-api/audit.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror, TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { LINUX_PLATFORM, NET_MODULE, WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'
import { IN_HOUSE_HOST, IN_HOUSE_MODULE, IN_HOUSE_PROVIDER } from '../in-house/in-house-fixture.ts'

/**
 * Has two files for each release. `NAME.json` is a {@link RecordedMirrorRelease}. `NAME.tar.gz` is what the release
 * wrote: `data/`, `bucket/` with a file for each object, `in-house/` and the {@link RECORDED_EXPORTS}.
 */
export const RECORDED_RELEASES_DIRECTORY = fileURLToPath(new URL('releases', import.meta.url))

/** The full export has both providers. The incremental one adds both modules and the git repository. */
export const RECORDED_EXPORTS = { full: 'full.tar', incremental: 'incremental.tar' }

/** The text of `main.tf` in the recorded git repository `acme/net`, at the tag `v1.0.0`. */
export const RECORDED_GIT_FILE_CONTENT = '# recorded'

/** The setting `origins` for the recorded in-house directory. */
export const IN_HOUSE_ORIGINS = { [IN_HOUSE_HOST]: { filesystem: './in-house' } }

export const PUBLIC_PROVIDER = `${REGISTRY_HOST}/${WIDGET_PROVIDER}`
export const PUBLIC_MODULE = `${REGISTRY_HOST}/${NET_MODULE}`

/** What a release served from its data directory and, if it supports one, from its bucket. */
export interface RecordedMirrorRelease {
  readonly hasGit: boolean
  readonly data: Served
  readonly bucket?: Served
  /** Recordings before 1.6.1 lack this, the in-house directory and the exports. */
  readonly irreplaceable?: {
    readonly data: Irreplaceable
    readonly bucket: Irreplaceable
    /** The audit log of the data directory, oldest entry first. */
    readonly audit: readonly AuditLogLine[]
  }
}

type Served = Awaited<ReturnType<typeof snapshotServedContent>>

/** What no origin can provide again. */
export interface Irreplaceable {
  readonly inHouse: Awaited<ReturnType<typeof snapshotInHouseContent>>
  readonly pinSets: readonly object[]
}

/**
 * Downloads version 1.0.0 of the test provider and of the test module, as clients do. Returns the digests of the files
 * and the pins: nothing that depends on the date or on the mirror's address.
 * @throws Error if a request fails
 */
export async function snapshotServedContent(mirror: TestMirror) {
  const pins: { name: string }[] = (await requestAdmin(mirror, '/pins')).json.items
  return {
    ...(await snapshotProvider(mirror, PUBLIC_PROVIDER)),
    module: await snapshotModule(mirror, PUBLIC_MODULE),
    pins: pins.map(({ name }) => name),
  }
}

/** Like {@link snapshotServedContent}, for the in-house provider and module. */
export async function snapshotInHouseContent(mirror: TestMirror) {
  return {
    ...(await snapshotProvider(mirror, IN_HOUSE_PROVIDER)),
    module: await snapshotModule(mirror, IN_HOUSE_MODULE),
  }
}

/** The pin sets, without the figures that describe the disk of one replica. */
export async function snapshotPinSets(mirror: TestMirror): Promise<object[]> {
  const sets: Record<string, unknown>[] = (await requestAdmin(mirror, '/pins')).json.items
  return sets.map(({ held: _held, bytes: _bytes, replica: _replica, ...stored }) => stored)
}

async function snapshotProvider(mirror: TestMirror, address: string) {
  const path = `/v1/providers/${address}/1.0.0/download/${LINUX_PLATFORM.replace('_', '/')}`
  const download = (await get(mirror, path)).json()
  return {
    archive: await downloadDigest(mirror, download.download_url, path),
    checksums: await downloadDigest(mirror, download.shasums_url, path),
    signature: await downloadDigest(mirror, download.shasums_signature_url, path),
    signingKey: download.signing_keys.gpg_public_keys[0].key_id as string,
    versions: Object.keys((await get(mirror, `/providers/${address}/index.json`)).json().versions),
  }
}

async function snapshotModule(mirror: TestMirror, address: string): Promise<string> {
  const path = `/v1/modules/${address}/1.0.0/download`
  return await downloadDigest(mirror, (await get(mirror, path)).headers['x-terraform-get'], path)
}

async function downloadDigest(mirror: TestMirror, link: unknown, from: string): Promise<string> {
  const { pathname, search } = new URL(String(link), new URL(from, mirror.url))
  return hash('sha256', (await get(mirror, pathname + search)).body)
}

async function get(mirror: TestMirror, path: string): Promise<TestMirrorResponse> {
  const response = await mirror.request(path)
  if (response.status >= 300) throw new Error(`${path}: ${response.status} ${response.body}`)
  return response
}
