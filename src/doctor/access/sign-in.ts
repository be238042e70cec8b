import { DENIALS } from '../../base/errors.ts'
import { errnoOf } from '../../base/files/storage-error.ts'
import { isBearerToken } from '../../terraform/protocol/client-configuration.ts'
import type { CheckContext } from '../check-context.ts'
import { errorOf } from '../client-view.ts'
import { type Finding, findingsAbout } from '../finding.ts'
import { createLogin, type Login, type MirrorResponse, requestMirror } from '../mirror-request.ts'
import type { ClientToken } from './client-token.ts'

/** Whether a running mirror has `auth`, and whether it also serves callers without credentials. */
export type AuthMode = 'none' | 'optional' | 'required'

/** A path that needs credentials. Proxies may not forward the sign-in page, but only that refuses anonymous callers. */
const GUARDED_PATHS = { required: 'providers/', optional: 'sign-in' }

/** A token, and the mirror to try it at. */
export interface Attempt {
  readonly mirror: URL
  readonly mode: Exclude<AuthMode, 'none'>
  readonly token: ClientToken
}

/** What a running mirror says to a token; with `login` if it accepts it. */
export interface SignIn {
  readonly finding: Finding
  readonly login?: Login
}

/** Sends requests without credentials. Undefined if nothing responds over https, which other checks report. */
export async function findAuthMode(mirror: URL, signal: AbortSignal): Promise<AuthMode | undefined> {
  if (mirror.protocol !== 'https:') return undefined
  try {
    for (const mode of ['required', 'optional'] as const) {
      if (isDenied(await requestMirror(new URL(GUARDED_PATHS[mode], mirror), {}, signal))) return mode
    }
    return 'none'
  } catch {
    return undefined
  }
}

/** Tries a token at a mirror with `auth`. */
export async function signIn(
  { mirror, mode, token }: Attempt,
  context: CheckContext,
  signal: AbortSignal,
): Promise<SignIn> {
  const about = findingsAbout(`token of ${token.source}`)
  if (!isBearerToken(token.value)) {
    const remedy = 'Write the token itself; clients do not expand variables in their configuration.'
    return { finding: about.problem('it contains characters that are not valid in a token', remedy) }
  }
  const login = await createLogin(`Bearer ${token.value}`, context)
  const response = await requestMirror(new URL(GUARDED_PATHS[mode], mirror), { login }, signal).catch(
    (error: Error) => error,
  )
  if (response instanceof Error) {
    const reason = errnoOf(response) ?? response.message
    return { finding: about.skipped(`it was not tested: there is no trusted connection to ${mirror.href} (${reason})`) }
  }
  const { code, text } = errorOf(response)
  if (response.status === 200 || code === 'ROUTE_NOT_FOUND')
    return { finding: about.ok(`${mirror.href} accepts it`), login }
  if (code !== 'CREDENTIALS_MISSING') {
    const remedy =
      context.config.auth === undefined
        ? "For details, run this with the mirror's configuration."
        : 'If the configuration accepts it, check the last reload with "terramirror stats".'
    return { finding: about.problem(`${mirror.href} rejects it: ${text}`, remedy) }
  }
  if (mode === 'required') {
    return {
      finding: about.problem(
        `it does not reach ${mirror.href}`,
        'Configure the proxy to forward the Authorization header.',
      ),
    }
  }
  const ignored = `${mirror.href} does not recognize it, and treats its holder as anonymous`
  const remedy = 'Check that it is the token for this mirror, and that no proxy removes Authorization.'
  return { finding: token.isUnderOrigin ? about.skipped(ignored) : about.problem(ignored, remedy) }
}

/** True if the mirror itself refused a request for its credentials, and not a proxy. */
function isDenied(response: MirrorResponse): boolean {
  const { code } = errorOf(response)
  return DENIALS.some((denial) => denial === code)
}
