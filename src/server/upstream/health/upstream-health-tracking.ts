import type { UnverifiedRelease } from '../../../terraform/protocol/unverified-release.ts'
import { isCanceled } from '../http/upstream-errors.ts'
import type { ModuleUpstream } from '../module-upstream.ts'
import type {
  ArchiveDownloadChunk,
  ArchiveDownloadStream,
  ProviderUpstream,
  UpstreamRequestContext,
} from '../provider-upstream.ts'
import type { OriginHealthRecorder } from './origin-health-tracker.ts'

/** Wraps an upstream, so that it reports the result of each request to `health`. */
export function trackProviderUpstreamHealth(
  upstream: ProviderUpstream,
  health: OriginHealthRecorder,
): ProviderUpstream {
  return {
    versions: (address, request) => recordList(unlessCanceled(health, request), upstream.versions(address, request)),
    // Network mirrors and release sites may send no request for details, and that must not clear a failure.
    details: (address, spelling, request) => upstream.details(address, spelling, request),
    async release(query, request) {
      try {
        const metadata = await upstream.release(query, request)
        reportRelease(unlessCanceled(health, request), metadata)
        return metadata
      } catch (error) {
        unlessCanceled(health, request).failed(error)
        throw error
      }
    },
    async openArchive(published, request) {
      const recorder = unlessCanceled(health, request)
      return new HealthTrackedArchive(await recordOutcome(recorder, upstream.openArchive(published, request)), recorder)
    },
  }
}

/** Like `trackProviderUpstreamHealth`, for modules. */
export function trackModuleUpstreamHealth(upstream: ModuleUpstream, health: OriginHealthRecorder): ModuleUpstream {
  return {
    versions: (address, request) => recordList(unlessCanceled(health, request), upstream.versions(address, request)),
    details: (address, spelling, request) =>
      recordOutcome(unlessCanceled(health, request), upstream.details(address, spelling, request)),
    locate: (address, spelling, request) =>
      recordOutcome(unlessCanceled(health, request), upstream.locate(address, spelling, request)),
    open: (location, request) => recordOutcome(unlessCanceled(health, request), upstream.open(location, request)),
    currentCommit: (location, request) =>
      recordOutcome(unlessCanceled(health, request), upstream.currentCommit(location, request)),
  }
}

/** Ignores the failure of a request that the mirror has canceled. */
function unlessCanceled(health: OriginHealthRecorder, { signal }: UpstreamRequestContext): OriginHealthRecorder {
  return { ...health, failed: (error) => (isCanceled(signal) ? undefined : health.failed(error)) }
}

function recordList<T>(health: OriginHealthRecorder, work: Promise<T>): Promise<T> {
  health.watchList(work)
  return recordOutcome(health, work)
}

async function recordOutcome<T>(health: OriginHealthRecorder, work: Promise<T>): Promise<T> {
  try {
    const result = await work
    health.responded()
    return result
  } catch (error) {
    health.failed(error)
    throw error
  }
}

/** Release metadata includes the failures of single platforms. */
function reportRelease(health: OriginHealthRecorder, { platforms }: UnverifiedRelease): void {
  const failure = platforms.find((platform) => platform.kind === 'failed')
  if (failure === undefined || platforms.some(({ kind }) => kind === 'published')) health.responded()
  else health.failed(failure.error)
}

class HealthTrackedArchive implements ArchiveDownloadStream {
  readonly #stream: ArchiveDownloadStream
  readonly #health: OriginHealthRecorder

  constructor(stream: ArchiveDownloadStream, health: OriginHealthRecorder) {
    this.#stream = stream
    this.#health = health
  }

  get size(): number | undefined {
    return this.#stream.size
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<ArchiveDownloadChunk, void, undefined> {
    try {
      for await (const chunk of this.#stream) yield chunk
    } catch (error) {
      this.#health.failed(error)
      throw error
    }
  }
}
