import { MirrorError } from '../../base/errors.ts'
import { stripUrlLogin } from '../../base/net/basic-auth.ts'
import { readJwtClaims } from '../jwt-claims.ts'
import { createRenewingTokenGetter, type GetOrRenewToken, TOKEN_RENEWAL_RETRY_MS } from '../token-renewal.ts'
import { deferExitSignals, waitIfExitPending } from './deferred-signals.ts'
import { isSameLoginAccount, LoginFile, type StoredLogin } from './stored-login.ts'

/**
 * Returns a function that gives a valid token of a stored login. It renews the token when half of its life is over.
 * That function throws MirrorError `TOKEN_EXPIRED` if the token has expired and cannot be renewed.
 */
export function createLoginTokenGetter(mirror: URL, stored: StoredLogin): GetOrRenewToken {
  const getToken = createRenewingTokenGetter(stored, {
    renew: (rejected) => renew(new LoginFile(mirror), stored, rejected),
    giveUp(error) {
      const message = `your login has expired, and cannot be renewed: ${error.message}\nRun: terramirror login ${stripUrlLogin(mirror)}`
      throw new MirrorError('TOKEN_EXPIRED', message, {}, error)
    },
  })
  return (rejected) => getToken(rejected).finally(waitIfExitPending)
}

/** One process renews at a time. A provider that rotates refresh tokens ends the login if one is used twice. */
async function renew(file: LoginFile, first: StoredLogin, rejected: string | undefined): Promise<StoredLogin> {
  await using _lock = await file.lock()
  const login = await file.read()
  if (login === undefined) throw new Error('you have logged out')
  if (!isSameLoginAccount(first, login))
    throw new Error('you logged in with another account while this command was running')
  if (Date.now() < login.renewAt && login.token !== rejected) return login
  if (login.refreshToken === undefined) throw new Error('the provider issued no refresh token')
  // This write detects a full disk before the refresh token is used up. It also keeps other commands from queuing up if
  // the provider hangs.
  await file.write({ ...login, renewAt: Math.min(Date.now() + TOKEN_RENEWAL_RETRY_MS, login.expiresAt) })
  // Loaded here because most commands find a valid token, and should start fast.
  const { OidcLoginClient } = await import('./oidc-login-client.ts')
  const provider = await OidcLoginClient.discover(login)
  // The request uses up the refresh token, so the new one must be stored even after Ctrl-C.
  using _signals = deferExitSignals()
  const { tokens, refreshToken = login.refreshToken } = await provider.refresh(login.refreshToken)
  const token = tokens.find((each) =>
    login.kind ? each.kind === login.kind : [readJwtClaims(each.token).aud].flat().includes(login.audience),
  )
  // Stored even without a new token, because the old refresh token may be used up.
  const renewed = { ...login, ...(token ?? { renewAt: login.expiresAt }), refreshToken }
  await file.write(renewed)
  if (token !== undefined) return renewed
  throw new Error(
    login.kind === 'access_token'
      ? `${login.issuer} renewed it without an access token for the audience ${login.audience}`
      : `${login.issuer} renewed it without an ID token. For longer logins, the mirror's operator can use access tokens that are JWTs`,
  )
}
