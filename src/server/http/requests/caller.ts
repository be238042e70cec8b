import type { Context } from 'hono'
import type { SignedLink } from '../../access/gate.ts'
import type { View } from '../../mirror/view.ts'
import { exchangeOf, type HttpEnv } from './exchange.ts'

/**
 * What the caller of a request may see. Routes for files name the `scope` that a link to them is signed for; no other route
 * can be reached by a link.
 * @throws MirrorError `LINK_INVALID`
 */
export function viewOf({ env }: Context<HttpEnv>, scope?: string): View {
  const { caller } = exchangeOf(env.incoming)
  if (caller === undefined) throw new Error('this path is open to everyone, so its requests have no view')
  caller.assertScope?.(scope)
  return caller.view
}

/** The signature for the links of a document to the files of `scope`. Undefined if the caller is anonymous. */
export function signLink({ env }: Context<HttpEnv>, scope: string): SignedLink | undefined {
  return exchangeOf(env.incoming).caller?.signLink?.(scope)
}

/**
 * `Cache-Control` for a response. With `auth` it is private, or a shared proxy would hand it to anyone. Lock files record
 * hashes of the very bytes, so no proxy may recompress them.
 */
export function cacheControl({ env }: Context<HttpEnv>, kind: 'document' | 'file'): string {
  const isPrivate = exchangeOf(env.incoming).auth !== undefined
  if (kind === 'file') return `${isPrivate ? 'private' : 'public'}, max-age=3600, no-transform`
  return `${isPrivate ? 'private, ' : ''}no-cache, no-transform`
}
