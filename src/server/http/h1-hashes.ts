import { settledWithin } from '../../base/concurrency/deadline.ts'
import { formatPlatform } from '../../terraform/protocol/platform.ts'
import type { ReleaseId } from '../cache/item-name.ts'
import type { Call } from '../mirror/call.ts'
import type { Providers } from '../mirror/providers/providers.ts'
import type { View } from '../mirror/view.ts'

/** Clients do not say their platform. Most run on the first one, or on the same machine as the mirror. */
const LIKELY_PLATFORMS = ['linux_amd64', process.arch === 'arm64' ? 'linux_arm64' : 'linux_amd64']
/** Left for the document itself. */
const RESERVE_MS = 500

/**
 * Caches the archives of a release for the platforms that are most likely asked for, because `h1:` hashes are computed from
 * archives. Waits as long as the client can; what takes longer continues. A failure shows when the document is asked for.
 */
export async function ensureH1(providers: Providers, view: View, id: ReleaseId, call: Call): Promise<void> {
  const { value: packages } = await providers.listPackages(view, id, call)
  const missing = packages.filter(({ hashes }) => !hashes.some((hash) => hash.startsWith('h1:')))
  const likely = missing.filter(({ platform }) => LIKELY_PLATFORMS.includes(formatPlatform(platform)))
  const work = likely.map(async ({ platform }) => {
    const { value: archive } = await providers.getArchive(view, { ...id, platform }, { call })
    await providers.hashArchive(archive)
  })
  await settledWithin(Promise.allSettled(work), call.deadline.remainingMs() - RESERVE_MS)
}
