import { hasErrorCode, isMirrorError, MirrorError } from '../../../base/errors.ts'
import { dispatchByItemKind, formatItemAddress, type ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { parsePlatform } from '../../../terraform/protocol/platform.ts'
import type { OperationsByItemKind } from '../kinds/kind.ts'

/** A version, and the platforms that it had in the cache, as `OS_ARCH`. */
export interface CachedPlatforms {
  readonly id: ItemVersion
  readonly platforms: readonly string[]
}

export interface ReplacedArchiveParts {
  readonly kinds: OperationsByItemKind
  readonly fleet: { publish(id: ItemVersion): Promise<void> } | undefined
  readonly shutdown: AbortSignal
}

/**
 * Fetches the new archives of the platforms that an accepted change has removed from the cache, so that they still
 * install while the origin is down. In a fleet, call it only after the bucket has the new release.
 * @throws MirrorError with the code of the first failed download, after all have ended
 */
export async function fetchReplacedArchives(
  { kinds, fleet, shutdown }: ReplacedArchiveParts,
  { id, platforms }: CachedPlatforms,
): Promise<void> {
  const operations = dispatchByItemKind(kinds, id)
  // The version may have been forgotten meanwhile.
  if (!(await operations.isCached(id.version))) return
  const kept = new Set(await operations.cachedPlatforms?.(id.version))
  const failures = new Map<string, MirrorError>()
  const fetch = async (name: string): Promise<void> => {
    const item = { ...id, platform: parsePlatform(name) }
    try {
      await operations.restore(item, shutdown)
      await fleet?.publish(item)
    } catch (error) {
      if (!isMirrorError(error)) throw error
      // The operator has also accepted that the new release lacks this platform.
      if (!hasErrorCode(error, 'PLATFORM_NOT_FOUND')) failures.set(name, error)
    }
  }
  await Promise.all(platforms.filter((name) => !kept.has(name)).map(fetch))
  const [cause] = failures.values()
  if (cause !== undefined) throw notCachedNowError(id, [...failures.keys()].sort(), cause)
}

function notCachedNowError(id: ItemVersion, platforms: readonly string[], cause: MirrorError): MirrorError {
  const address = formatItemAddress(id)
  const warm = `terramirror warm ${address}@${id.version} ${platforms.map((name) => `--platform ${name}`).join(' ')}`
  const message =
    `the change of ${address} ${id.version} was accepted, but it is not cached for ${platforms.join(', ')} now. ` +
    `To fetch it, run "${warm}". The download failed: ${cause.message}`
  return new MirrorError(cause.code, message, cause.fields, cause)
}
