import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'
import type { DemoContext } from './demo-context.ts'
import type { MirrorLogEntry } from './mirror.ts'
import type { ReceivedOriginRequest } from './origin-process.ts'
import { drawTrafficDiagram, formatSize } from './traffic-diagram.ts'

/** Draws the traffic of one installation. `originRequests` is undefined if the origin has stopped. */
export async function showTrafficDiagram(
  { screen, cache, client }: DemoContext,
  clientRequests: readonly MirrorLogEntry[],
  originRequests: readonly ReceivedOriginRequest[] | undefined,
): Promise<void> {
  const archives = await cache.archives()
  screen.picture(
    drawTrafficDiagram({
      client: client.program,
      clientRequests: clientRequests.length,
      receivedBytes: clientRequests.reduce((sum, { bytes = 0 }) => sum + bytes, 0),
      fetched: originRequests && {
        requests: originRequests.length,
        archives: originRequests.filter(({ kind }) => kind === 'archive').length,
      },
      archives: archives.length,
      cachedBytes: archives.reduce((sum, { size }) => sum + size, 0),
    }),
  )
}

/** Shows who signed the cached archives, according to the mirror's records. Returns the sorted key IDs. */
export async function showSigners({ screen, cache }: DemoContext): Promise<string[]> {
  const archives = await cache.archives()
  const signed = archives.filter(({ authentication }) => authentication.rule === 'signed-checksums')
  const signers = (await cache.releases()).flatMap(({ address, version, platforms }) => {
    const { authentication } = platforms[CURRENT_PLATFORM] ?? {}
    return authentication?.rule === 'signed-checksums' ? [{ address, version, ...authentication.signer }] : []
  })
  screen.facts('verified', [
    `${signed.length} of ${archives.length} archives against their SHA256SUMS, which are signed:`,
    ...signers.map(
      ({ address, version, keyId, userId }) => `${shortName(address)} ${version} by key ${keyId}, ${userId}`,
    ),
  ])
  return signers.map(({ keyId }) => keyId).toSorted()
}

/** Shows the hashes that the mirror lists for this platform. Returns the hashes of all platforms. */
export async function showListedHashes({ screen, mirror, cache }: DemoContext): Promise<Set<string>> {
  const listed = new Set<string>()
  const lines: string[] = []
  for (const { address, version, platform } of await cache.archives()) {
    const { archives } = await mirror.fetchVersionMetadata(address, version, platform)
    for (const { hashes } of Object.values(archives)) for (const hash of hashes) listed.add(hash)
    const others = Object.keys(archives).filter((each) => each !== platform)
    lines.push(
      `${shortName(address)} ${version} ${platform} (and for ${others.length} other ${others.length === 1 ? 'platform' : 'platforms'}):`,
    )
    lines.push(...(archives[platform]?.hashes ?? []).map((hash) => `  ${hash}`))
  }
  screen.facts('hashes', lines)
  return listed
}

export async function showCachedFiles({ screen, cache }: DemoContext): Promise<void> {
  const [archives, blobs] = [await cache.archives(), await cache.blobs()]
  const total = blobs.reduce((sum, { size }) => sum + size, 0)
  const lines = archives.map(({ filename, size }) => `${filename}, ${formatSize(size)}`)
  lines.push(`with SHA256SUMS, signatures and keys: ${blobs.length} files, ${formatSize(total)}`)
  screen.facts('cached', lines)
}

function shortName(address: string): string {
  return address.slice(address.indexOf('/') + 1)
}
