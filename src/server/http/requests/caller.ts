import type { Context } from 'hono'
import type { SignedLinkSegment } from '../../access/caller-authenticator.ts'
import type { CallerAccessView } from '../../mirror/view.ts'
import { getRequestLogContext, type HonoNodeEnv } from './request-log-context.ts'

/**
 * What the caller of a request may see. File routes pass the `scope` that their links are signed for. A signed link
 * cannot reach any other route.
 * @throws MirrorError `LINK_INVALID`
 */
export function getCallerAccessView({ env }: Context<HonoNodeEnv>, scope?: string): CallerAccessView {
  const { caller } = getRequestLogContext(env.incoming)
  if (caller === undefined) throw new Error('this path is open to everyone, so its requests have no view')
  caller.assertScope?.(scope)
  return caller.view
}

/** Signs the links in a response to the files of `scope`. Undefined if the caller is anonymous. */
export function signLinkForCaller({ env }: Context<HonoNodeEnv>, scope: string): SignedLinkSegment | undefined {
  return getRequestLogContext(env.incoming).caller?.signLink?.(scope)
}

/**
 * With `auth`, responses are private, or a shared proxy would serve them to anyone. Lock files record hashes of the
 * exact bytes, so no proxy may recompress them.
 */
export function getCacheControlHeader({ env }: Context<HonoNodeEnv>, kind: 'document' | 'file'): string {
  const isPrivate = getRequestLogContext(env.incoming).auth !== undefined
  if (kind === 'file') return `${isPrivate ? 'private' : 'public'}, max-age=3600, no-transform`
  return `${isPrivate ? 'private, ' : ''}no-cache, no-transform`
}
