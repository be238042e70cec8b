import { isMirrorError } from '../base/errors.ts'
import { parseJsonObject } from '../base/json.ts'
import { findOriginConfig } from '../server/startup/origin-upstreams.ts'
import { CallerAccessProfile, CLIENT_PROFILE_PATH } from '../terraform/protocol/client-profile.ts'
import { matchConfiguredOrigin } from '../terraform/protocol/origin-key.ts'
import { parseProviderAddressText } from '../terraform/protocol/provider-address.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { openDoctorUpstreams } from './origins.ts'
import { diagnoseRegistryProtocol } from './registry.ts'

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
  if (missing.length > 0) {
    const remedy = "Add them to the parent's configuration and to the sidecar's policy there, or remove them here."
    findings.push(report.warning(`the parent does not offer ${missing.join(', ')}`, remedy))
  }
  const named = await Promise.all(context.providers.map((address) => diagnoseProvider(address, context, signal)))
  return [...findings, ...named.flat()]
}

/** Requests a `--provider` from the parent, and verifies it by the sidecar's own rules. */
async function diagnoseProvider(
  address: string,
  context: DoctorContext,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory(`provider ${address}`)
  const { origins, upstream } = context.config
  const { hostname, namespace, type } = parseProviderAddressText(address)
  const settings = findOriginConfig(origins, hostname)
  if (settings === undefined) return [report.warning(`this sidecar does not serve ${hostname}`, 'Add it to "origins".')]
  if (settings.filesystem !== undefined) return [report.skipped('it is in-house, so the parent is not asked for it')]
  await using upstreams = await openDoctorUpstreams(context)
  const inputs = {
    origin: { hostname, settings },
    upstream: upstreams.providersFor(hostname),
    modules: upstreams.modulesFor(hostname),
    provider: `${namespace}/${type}`,
    metadataTimeoutMs: upstream.metadataTimeout,
    now: context.now(),
  }
  const findings = await diagnoseRegistryProtocol(inputs, signal)
  // The sidecar may still serve the provider from its cache, and scripts rely on the exit code.
  return findings.map((finding) => {
    if (finding.verdict !== 'problem') return finding
    const remedy = `${finding.remedy} How an origin is reached is set at the parent, so run this check there too.`
    return { ...finding, verdict: 'warning', remedy }
  })
}
