import { isMirrorError } from '../base/errors.ts'
import { parseJsonObject } from '../base/json.ts'
import { CallerAccessProfile, CLIENT_PROFILE_PATH } from '../terraform/protocol/client-profile.ts'
import { matchConfiguredOrigin } from '../terraform/protocol/origin-key.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { openDoctorUpstreams } from './origins.ts'

/** Checks that a sidecar reaches its parent, and that the parent offers everything the sidecar should serve. */
export async function diagnoseParentMirror(context: DoctorContext, signal: AbortSignal): Promise<DoctorFinding[]> {
  const report = createDoctorFindingFactory('parent')
  const { parent, origins, git, programs } = context.config
  let body: Buffer
  try {
    await using upstreams = await openDoctorUpstreams(context)
    if (context.isOffline) return [report.skipped('the parent is not contacted (--offline)')]
    body = await upstreams.clients.parent().get(CLIENT_PROFILE_PATH, { signal, hops: [] })
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return [report.problem(error.message, 'Check parent.url, parent.caFile and parent.tokenFile.')]
  }
  const { data: profile } = CallerAccessProfile.safeParse(parseJsonObject(body))
  if (profile === undefined) return [report.problem(`${parent?.url} is not a Terramirror`, 'Check parent.url.')]
  const findings = [report.ok(`${parent?.url} serves this sidecar${profile.identity ? ` as ${profile.identity}` : ''}`)]
  if (profile.ignoresToken) {
    const text = 'the parent does not know the token, and treats this sidecar as anonymous'
    findings.push(report.warning(text, 'Check parent.tokenFile, and "auth" at the parent.'))
  }
  const isOffered = (key: string): boolean =>
    matchConfiguredOrigin(profile.origins, key) !== undefined ||
    profile.origins.some((host) => matchConfiguredOrigin([key], host))
  const missing = [
    ...Object.keys(origins).filter((key) => origins[key]?.filesystem === undefined && !isOffered(key)),
    ...Object.keys(git).flatMap((host) => (host in profile.git ? [] : `git repositories of ${host}`)),
    ...(programs && !profile.programs ? ['programs'] : []),
  ]
  if (missing.length === 0) return findings
  const remedy = "Add them to the parent's configuration and to the sidecar's policy there, or remove them here."
  return [...findings, report.warning(`the parent does not offer ${missing.join(', ')}`, remedy)]
}
