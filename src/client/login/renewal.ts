import { MirrorError } from '../../base/errors.ts'
import { LoginFile, type StoredLogin } from './stored-login.ts'

/** The pause after a failed renewal, while the old token is still valid. */
const RETRY_MS = 30_000

/**
 * Returns a function that gives a valid token of a stored login. It renews the token when half of its life is over.
 * That function throws MirrorError `TOKEN_EXPIRED` if the token has expired and cannot be renewed.
 */
export function keepRenewed(mirror: URL, stored: StoredLogin): () => Promise<string> {
  let login = stored
  let renewing: Promise<void> | undefined
  const update = async (): Promise<void> => {
    try {
      login = await renew(new LoginFile(mirror))
    } catch (error) {
      if (Date.now() >= login.expiresAt) {
        const message = `your login has expired, and cannot be renewed: ${(error as Error).message}\nRun: terramirror login ${mirror}`
        throw new MirrorError('TOKEN_EXPIRED', message, {}, error)
      }
      login = { ...login, renewAt: Math.min(Date.now() + RETRY_MS, login.expiresAt) }
    } finally {
      renewing = undefined
    }
  }
  return async () => {
    if (Date.now() >= login.renewAt) renewing ??= update()
    await renewing
    return login.token
  }
}

/** A provider that rotates refresh tokens ends the whole login if one is used twice, so one process renews at a time. */
async function renew(file: LoginFile): Promise<StoredLogin> {
  await using _lock = await file.lock()
  const login = await file.read()
  if (login === undefined) throw new Error('you have logged out')
  if (Date.now() < login.renewAt) return login
  if (login.refreshToken === undefined) throw new Error('the provider issued no refresh token')
  // Loaded here because most commands find a valid token, and should start fast.
  const { OidcProvider } = await import('./oidc-provider.ts')
  const renewed = { ...login, ...(await (await OidcProvider.discover(login)).refresh(login.refreshToken)) }
  await file.write(renewed)
  return renewed
}
