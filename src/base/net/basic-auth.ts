import { tryOrUndefined } from '../errors.ts'

/** User name and password for a host. They are a secret: no text, record or log may contain them. */
export interface BasicAuthLogin {
  readonly user: string
  readonly password: string
}

/** The login in a URL. Undefined without a password: a name alone is useless, and common in URLs of Azure DevOps. */
export function findUrlLogin({ username, password }: URL): BasicAuthLogin | undefined {
  return password === '' ? undefined : { user: percentDecode(username), password: percentDecode(password) }
}

export function stripUrlLogin(url: URL): URL {
  const plain = new URL(url)
  plain.username = ''
  plain.password = ''
  return plain
}

/** The value of `Authorization` for a login. */
export function formatBasicAuthHeader({ user, password }: BasicAuthLogin): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
}

/** Text with an invalid escape stays as it is. */
export function percentDecode(text: string): string {
  return tryOrUndefined(() => decodeURIComponent(text)) ?? text
}
