import type { IncomingMessage } from 'node:http'
import { parse } from 'hono/utils/cookie'
import { EXPECTED_IDENTITY_HEADER } from '../../../terraform/protocol/client-profile.ts'
import type { RequestCredentials } from '../../access/caller-authenticator.ts'

/** Holds the session of a browser that signed in to the catalog. */
export const CATALOG_SESSION_COOKIE = 'terramirror-session'

/** Matches only before protocol paths, so that a reverse proxy that forwards `/t/` exposes nothing else. */
const PATH_TOKEN = /^\/t\/([^/?]+)(?=\/(?:providers(?:-uncompressed)?|v1|git|releases|(?:[^/?]+\/)?\.well-known)\/)/
/** No host, name or version begins with `~`. Git repositories may, but they have no links. */
const LINK = /^(\/(?:providers(?:-uncompressed)?|v1)\/[^?~]*\/)(~[^/?]*)\//
const FILE_NAME = /^[^?]*\/([^/?]*)/

/**
 * Reads the credentials of a request, and removes any in its path from `incoming.url`, so that no route, message or
 * cache key can contain them.
 */
export function extractRequestCredentials(
  incoming: Pick<IncomingMessage, 'method' | 'url' | 'headers'>,
): RequestCredentials {
  const { url = '', headers } = incoming
  const [prefix = '', pathToken] = PATH_TOKEN.exec(url) ?? []
  const rest = url.slice(prefix.length)
  const [upToLink = '', before = '', link] = (rest.includes('/~') && LINK.exec(rest)) || []
  incoming.url = before + rest.slice(upToLink.length)
  const linkFile = link && FILE_NAME.exec(incoming.url)?.[1]
  // Other sites can make a browser send its cookies, so a session is valid only for GET and HEAD.
  const session =
    headers.cookie && /^(?:GET|HEAD)$/.test(incoming.method ?? '')
      ? parse(headers.cookie, CATALOG_SESSION_COOKIE)[CATALOG_SESSION_COOKIE]
      : undefined
  const requiredIdentity = headers[EXPECTED_IDENTITY_HEADER]?.toString()
  return { token: readToken(headers.authorization), pathToken, link, linkFile, session, requiredIdentity }
}

/** With Basic, the token is the password and the user name is ignored. Without a password, it is the user name. */
function readToken(authorization: string | undefined): string | undefined {
  if (authorization === undefined) return undefined
  const space = authorization.indexOf(' ')
  const scheme = authorization.slice(0, Math.max(0, space)).toLowerCase()
  const value = authorization.slice(space + 1).trim()
  if (scheme === 'bearer') return value
  if (scheme !== 'basic') return undefined
  const [user, ...password] = Buffer.from(value, 'base64').toString().split(':')
  return password.join(':') || user || undefined
}
