import { attempt } from '../errors.ts'

/** User name and password for a host. They are a secret: no text, record or log may contain them. */
export interface BasicLogin {
  readonly user: string
  readonly password: string
}

/** The login in a URL. Undefined without a password: a name alone is useless, and common in URLs of Azure DevOps. */
export function findLogin({ username, password }: URL): BasicLogin | undefined {
  return password === '' ? undefined : { user: decodePercent(username), password: decodePercent(password) }
}

export function withoutLogin(url: URL): URL {
  const plain = new URL(url)
  plain.username = ''
  plain.password = ''
  return plain
}

/** The value of `Authorization` for a login. */
export function formatBasic({ user, password }: BasicLogin): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
}

/** Text with an invalid escape stays as it is. */
export function decodePercent(text: string): string {
  return attempt(() => decodeURIComponent(text)) ?? text
}
