import { hash } from 'node:crypto'

/** What an origin offers in place of frozen content: each changed file or tag, with its digest or commit, if any. */
export type OfferedContents = readonly (readonly [name: string, content: string | undefined])[]

export interface ReplaceOptions {
  /** Whether an operator lets frozen content change. */
  readonly replace: boolean
  /** Limits that to one change. Compare it with the response that is stored, because the next one can differ. */
  readonly offer?: string | undefined
}

/** Equal whenever, and at whichever replica, the same change is found. Too long for a publisher to find a collision. */
export function identifyOffer(contents: OfferedContents): string {
  const lines = contents.map((entry) => JSON.stringify(entry)).sort()
  return hash('sha256', lines.join()).slice(0, 40)
}

/** Without an `offer`, an operator accepts whatever the origin has. */
export function matchesOffer(offer: string | undefined, contents: OfferedContents): boolean {
  return offer === undefined || offer === identifyOffer(contents)
}

/** Only requests with the same description may share a fetch. */
export function describeReplacing({ replace, offer }: ReplaceOptions): string {
  return replace ? (offer ?? 'replace') : 'review'
}
