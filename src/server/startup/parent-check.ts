import { hasErrorCode } from '../../base/errors.ts'
import { CLIENT_PROFILE_PATH } from '../../terraform/protocol/client-profile.ts'
import type { MirrorInfrastructure } from './infrastructure.ts'

/**
 * Warns if a sidecar's parent denies it, because clients say only that the registry requires credentials. An outage
 * is left to the requests that it affects. Never rejects.
 */
export async function warnIfParentDenies({ config, upstreams, shutdown, log }: MirrorInfrastructure): Promise<void> {
  if (config.parent === undefined || upstreams === undefined) return
  const signal = AbortSignal.any([shutdown, AbortSignal.timeout(config.upstream.metadataTimeout)])
  try {
    await upstreams.clients.parent().get(CLIENT_PROFILE_PATH, { signal, hops: [], isProbe: true })
  } catch (error) {
    if (hasErrorCode(error, 'PARENT_DENIED')) log.warn({ code: error.code }, error.message)
    else log.debug({ err: error }, 'could not check whether the parent accepts this sidecar')
  }
}
