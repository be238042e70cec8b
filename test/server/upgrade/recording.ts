import { hash } from 'node:crypto'
import { fileURLToPath } from 'node:url'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror, TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { LINUX_PLATFORM, NET_MODULE, WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'

/**
 * Has two files for each release. `NAME.tar.gz` is what the release wrote: `data/`, and `bucket/` with a file for each
 * object. `NAME.json` is a {@link RecordedMirrorRelease}.
 */
export const RECORDED_RELEASES_DIRECTORY = fileURLToPath(new URL('releases', import.meta.url))

/** The text of `main.tf` in the recorded git repository `acme/net`, at the tag `v1.0.0`. */
export const RECORDED_GIT_FILE_CONTENT = '# recorded'

/** What a release served from its data directory and, if it supports one, from its bucket. */
export interface RecordedMirrorRelease {
  readonly hasGit: boolean
  readonly data: Served
  readonly bucket?: Served
}

type Served = Awaited<ReturnType<typeof snapshotServedContent>>

/**
 * Downloads version 1.0.0 of the test provider and of the test module, as clients do. Returns the digests of the files
 * and the pins: nothing that depends on the date or on the mirror's address.
 * @throws Error if a request fails
 */
export async function snapshotServedContent(mirror: TestMirror) {
  const get = async (path: string): Promise<TestMirrorResponse> => {
    const response = await mirror.request(path)
    if (response.status >= 300) throw new Error(`${path}: ${response.status} ${response.body}`)
    return response
  }
  const digestOf = async (link: unknown, from: string): Promise<string> => {
    const { pathname, search } = new URL(String(link), new URL(from, mirror.url))
    return hash('sha256', (await get(pathname + search)).body)
  }
  const provider = `/v1/providers/${REGISTRY_HOST}/${WIDGET_PROVIDER}/1.0.0/download/${LINUX_PLATFORM.replace('_', '/')}`
  const module = `/v1/modules/${REGISTRY_HOST}/${NET_MODULE}/1.0.0/download`
  const download = (await get(provider)).json()
  const pins: { name: string }[] = (await requestAdmin(mirror, '/pins')).json.items
  return {
    archive: await digestOf(download.download_url, provider),
    checksums: await digestOf(download.shasums_url, provider),
    signature: await digestOf(download.shasums_signature_url, provider),
    signingKey: download.signing_keys.gpg_public_keys[0].key_id as string,
    versions: Object.keys((await get(`/providers/${REGISTRY_HOST}/${WIDGET_PROVIDER}/index.json`)).json().versions),
    module: await digestOf((await get(module)).headers['x-terraform-get'], module),
    pins: pins.map(({ name }) => name),
  }
}
