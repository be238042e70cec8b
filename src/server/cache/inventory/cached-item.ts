import type { ItemKind } from '../../../terraform/protocol/item-address.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'

/** A cached package or module version: the part of it that is always in memory. */
export interface CachedItem {
  /** As in `item-name.ts`. */
  readonly name: string
  readonly kind: ItemKind
  /** The blob that clients get. */
  readonly digest: Sha256
  /** Size of this blob in bytes. */
  readonly size: number
  /** Milliseconds since 1970. */
  readonly cachedAt: number
  /** Only for modules that follow a branch: the blobs of earlier commits, the newest first. */
  readonly earlier?: readonly Sha256[]
}

/** The blobs that an item needs, without duplicates. */
export function getItemBlobs({ digest, earlier = [] }: CachedItem): Set<Sha256> {
  return new Set([digest, ...earlier])
}

export function hasSameCachedItemFields(a: CachedItem, b: CachedItem): boolean {
  return (
    a.name === b.name &&
    a.digest === b.digest &&
    a.size === b.size &&
    a.cachedAt === b.cachedAt &&
    String(a.earlier) === String(b.earlier)
  )
}
