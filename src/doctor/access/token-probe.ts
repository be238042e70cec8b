import { AUTHENTICATION_ERROR_CODES } from '../../base/errors.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { isBearerToken } from '../../terraform/protocol/client-configuration.ts'
import type { DoctorContext } from '../doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from '../finding.ts'
import { parseDoctorProbeErrorResponse } from '../mirror-probe.ts'
import {
  createDoctorProbeCredentials,
  type DoctorProbeCredentials,
  type DoctorProbeResponse,
  sendDoctorProbeRequest,
} from '../probe-request.ts'
import type { DoctorClientToken } from './client-token.ts'

/** Whether a running mirror has `auth`, and whether it also serves callers without credentials. */
export type MirrorAuthRequirement = 'none' | 'optional' | 'required'

/**
 * A path that needs credentials in each mode. A proxy might not forward the sign-in page, but it is the only path that
 * denies anonymous callers when credentials are optional.
 */
const GUARDED_PATHS = { required: 'providers/', optional: 'sign-in' }

export interface DoctorTokenProbeInput {
  readonly mirror: URL
  readonly mode: Exclude<MirrorAuthRequirement, 'none'>
  readonly token: DoctorClientToken
}

/** `login` is set if the running mirror accepted the token. */
export interface DoctorTokenProbeResult {
  readonly finding: DoctorFinding
  readonly login?: DoctorProbeCredentials
}

/** Sends requests without credentials. Undefined if nothing responds over https, which other checks report. */
export async function probeMirrorAuthRequirement(
  mirror: URL,
  signal: AbortSignal,
): Promise<MirrorAuthRequirement | undefined> {
  if (mirror.protocol !== 'https:') return undefined
  try {
    for (const mode of ['required', 'optional'] as const) {
      if (isDenied(await sendDoctorProbeRequest(new URL(GUARDED_PATHS[mode], mirror), {}, signal))) return mode
    }
    return 'none'
  } catch {
    return undefined
  }
}

/** Tests a token against a mirror that has `auth`. */
export async function runDoctorTokenProbe(
  { mirror, mode, token }: DoctorTokenProbeInput,
  context: DoctorContext,
  signal: AbortSignal,
): Promise<DoctorTokenProbeResult> {
  const report = createDoctorFindingFactory(`token of ${token.source}`)
  if (!isBearerToken(token.value)) {
    const remedy = 'Write the token itself; clients do not expand variables in their configuration.'
    return { finding: report.problem('it contains characters that are not valid in a token', remedy) }
  }
  const login = await createDoctorProbeCredentials(`Bearer ${token.value}`, context)
  const response = await sendDoctorProbeRequest(new URL(GUARDED_PATHS[mode], mirror), { login }, signal).catch(
    (error: Error) => error,
  )
  if (response instanceof Error) {
    const reason = getErrnoCode(response) ?? response.message
    return {
      finding: report.skipped(`it was not tested: there is no trusted connection to ${mirror.href} (${reason})`),
    }
  }
  const { code, text } = parseDoctorProbeErrorResponse(response)
  if (response.status === 200 || code === 'ROUTE_NOT_FOUND')
    return { finding: report.ok(`${mirror.href} accepts it`), login }
  if (code !== 'CREDENTIALS_MISSING') {
    const remedy =
      context.config.auth === undefined
        ? "For details, run this with the mirror's configuration."
        : 'If the configuration accepts it, check the last reload with "terramirror stats".'
    return { finding: report.problem(`${mirror.href} rejects it: ${text}`, remedy) }
  }
  if (mode === 'required') {
    return {
      finding: report.problem(
        `it does not reach ${mirror.href}`,
        'Configure the proxy to forward the Authorization header.',
      ),
    }
  }
  const ignored = `${mirror.href} does not recognize it, and treats its holder as anonymous`
  const remedy = 'Check that it is the token for this mirror, and that no proxy removes Authorization.'
  return { finding: token.isUnderOrigin ? report.skipped(ignored) : report.problem(ignored, remedy) }
}

/** True if the mirror itself, not a proxy, denied the request because of its credentials. */
function isDenied(response: DoctorProbeResponse): boolean {
  const { code } = parseDoctorProbeErrorResponse(response)
  return AUTHENTICATION_ERROR_CODES.some((denial) => denial === code)
}
