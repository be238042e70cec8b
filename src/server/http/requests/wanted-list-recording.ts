import { isMirrorError, isNotFoundAtOriginError } from '../../../base/errors.ts'
import { getOidcTokenHolderName } from '../../../base/token-holder.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../terraform/protocol/diagnostic-request.ts'
import type { AllowedUpstreamSources } from '../../mirror/upstreams.ts'
import { HiddenByPolicy } from '../../mirror/visibility/not-found-errors.ts'
import type { WantedListTracker } from '../../operations/wanted/wanted.ts'
import type { RequestHistorySink } from './request-recorder.ts'

/**
 * Wraps a history, so that it also adds to the wanted list the requests that a sealed mirror rejected and the misses
 * that `exec` reported.
 */
export function withWantedListRecording(
  history: RequestHistorySink,
  wanted: WantedListTracker,
  sources: AllowedUpstreamSources,
): RequestHistorySink {
  return {
    ...history,
    ended(logContext, finished) {
      history.ended(logContext, finished)
      const { error, fields, caller, client = '' } = logContext
      if (!isMirrorError(error) || error.cause instanceof HiddenByPolicy || caller === undefined) return
      const { provider, module, program, repository, constraint, version, platform, directory } = fields
      const name = provider ?? module ?? program ?? repository
      if (name === undefined || finished.incoming.headers[DIAGNOSTIC_REQUEST_HEADER.toLowerCase()] !== undefined) return
      const isRejected = error.code === 'NOT_CACHED' && sources.isSealed(name.slice(0, name.indexOf('/')))
      const isReported =
        constraint !== undefined && (isNotFoundAtOriginError(error) || error.code.startsWith('UPSTREAM_'))
      if (!isRejected && !isReported) return
      const isModuleDownload = module !== undefined && version !== undefined && constraint === undefined
      wanted.add(caller.view, {
        address: repository === undefined ? name : `git::https://${name}`,
        version: constraint ?? version,
        ...(isModuleDownload && { isLiteral: true }),
        platform,
        directory,
        caller: fields.caller ?? client,
        project: getOidcTokenHolderName(fields),
      })
    },
  }
}
