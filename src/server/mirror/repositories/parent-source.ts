import { isMirrorError, isRejectedByParent, MirrorError } from '../../../base/errors.ts'
import type { Reloadable } from '../../../base/runtime/reloadable.ts'
import { DIRECT_GIT_FALLBACK_ERROR_PATTERN } from '../../../terraform/protocol/client-profile.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { MetadataCache } from '../../store/metadata-cache.ts'
import type { ParentMirror } from '../../upstream/parent-upstream.ts'
import { deserializeMirrorError, serializeMirrorError } from '../stored-error.ts'
import type { RepositorySyncStrategy } from './repository-source.ts'

const OFFERED = 'offered'
/** A parent rejects a banned repository without contacting its host. */
const BAN_CHECK_MS = 1_000

/**
 * For a sidecar. Caches the parent's last response for each repository, so that a ban survives outages and restarts.
 */
export function createParentRepositorySyncStrategy(
  origin: RepositorySyncStrategy,
  { parent, cache, freshForMs }: { parent: Reloadable<ParentMirror>; cache: MetadataCache; freshForMs: number },
): RepositorySyncStrategy {
  const keyOf = (address: RepositoryAddress): string => `parent ${formatRepositoryAddress(address)}`
  const query = (address: RepositoryAddress, signal: AbortSignal) =>
    parent()
      .get(`git/${address.host}/${address.path}.git/info/refs?service=git-upload-pack`, { signal, hops: [] })
      .catch(async (reason: unknown) => {
        if (isRejectedByParent(reason)) await cache.set(keyOf(address), serializeMirrorError(reason))
        throw reason
      })
  return {
    ...origin,
    freshForMs,
    async fetch(address, request, signal) {
      try {
        const updated = await parent().awaitDownload((limit) => origin.fetch(address, request, limit), signal)
        await cache.set(keyOf(address), OFFERED)
        return updated
      } catch (error) {
        if (
          !isMirrorError(error) ||
          !DIRECT_GIT_FALLBACK_ERROR_PATTERN.test(error.code) ||
          error.code === 'UPSTREAM_TIMEOUT'
        )
          throw error
        // Git's message does not reliably tell a denial from an outage.
        await query(address, signal)
        // The parent has the repository, so a 404 was an outage.
        throw error.code === 'MODULE_NOT_FOUND' ? (error.cause ?? error) : error
      }
    },
    async assertOffered(address, failure, isStale) {
      // A fetch can be stuck on a dead connection long after the parent is back.
      if (isStale && !failure && !parent().isHanging)
        await query(address, AbortSignal.timeout(BAN_CHECK_MS)).catch(() => undefined)
      const last = await cache.get(keyOf(address))
      if (last === OFFERED) return
      const message = `the parent has not confirmed ${formatRepositoryAddress(address)} yet; try again`
      throw deserializeMirrorError(last) ?? failure ?? new MirrorError('UPSTREAM_TIMEOUT', message, {})
    },
  }
}
