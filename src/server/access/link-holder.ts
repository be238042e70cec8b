import { createCipheriv, createDecipheriv, createHmac } from 'node:crypto'
import { tryOrUndefined } from '../../base/errors.ts'
import { canLinkNameHolder, type OidcTokenHolder } from '../../base/token-holder.ts'

/*
 * All holders of an OIDC identity share its links, so the file name says whose download this is. That grants nothing.
 * No route reads the file name, so a link works with or without it. The name is encrypted, because proxies log URLs.
 */

const PREFIX = /^for-([\w-]+)\./
/** RFC 5649 authenticates, and gives the same result each time, so that responses can be cached. */
const CIPHER = 'id-aes256-wrap-pad'
const STANDARD_IV = Buffer.from('a65959a6', 'hex')

/** What the file name of a link starts with. `link` is the signed part of that link. */
export function formatLinkHolderPrefix(key: string, link: string, holder: OidcTokenHolder): string | undefined {
  const claim = (['project', 'user'] as const).find((each) => holder[each] !== undefined) ?? 'subject'
  const name = holder[claim] ?? ''
  if (!canLinkNameHolder(name)) return undefined
  const cipher = createCipheriv(CIPHER, deriveKey(key, link), STANDARD_IV)
  return `for-${cipher.update(`${claim} ${name}`).toString('base64url')}.`
}

/** The claim that `file` names. Empty if it names none, or was not issued with this link. */
export function readLinkHolder(key: string, link: string, file: string): Record<string, string> {
  const encrypted = PREFIX.exec(file)?.[1]
  if (encrypted === undefined) return {}
  const decipher = createDecipheriv(CIPHER, deriveKey(key, link), STANDARD_IV)
  const text = tryOrUndefined(() => decipher.update(encrypted, 'base64url').toString())
  const [claim, ...words] = text?.split(' ') ?? []
  return claim ? { [claim]: words.join(' ') } : {}
}

function deriveKey(key: string, link: string): Buffer {
  return createHmac('sha256', key).update(`holder\n${link}`).digest()
}
