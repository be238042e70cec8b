import { describe, expect, test } from 'vitest'
import { OriginHealthTracker } from '../../../../src/server/upstream/health/origin-health-tracker.ts'
import {
  trackModuleUpstreamHealth,
  trackProviderUpstreamHealth,
} from '../../../../src/server/upstream/health/upstream-health-tracking.ts'
import { abortedUpstreamRequestError } from '../../../../src/server/upstream/http/upstream-errors.ts'
import type { UpstreamRequestContext } from '../../../../src/server/upstream/provider-upstream.ts'
import { widgetProviderAddress as address } from '../../mirror/parts-fixture.ts'
import { createAcmeModuleId, ScriptedModuleUpstream } from '../../mirror/scripted-module-upstream.ts'
import { hangUntilAborted, ScriptedProviderUpstream } from '../../mirror/scripted-upstream.ts'
import { STUB_ORIGIN_HEALTH_PARTS } from '../../stub-parts.ts'
import {
  catchMirrorError,
  createTestOriginClient,
  metadataRequest,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

const url = new URL(`https://${TEST_ORIGIN_HOST}/doc`)

describe.each([
  ['that the mirror cancels', 'AbortError', 'unknown', []],
  ['that runs out of time', 'TimeoutError', 'failing', ['error']],
])('a request %s', (_, name, health, statuses) => {
  const reason = new DOMException('', name)

  test.each(['versions', 'release', 'archive', 'moduleVersions', 'location', 'files', 'commit'] as const)(
    `leaves its origin ${health}: %s`,
    async (kind) => {
      const origins = { [address.hostname]: { verification: { signatures: 'required' as const } } }
      const tracker = new OriginHealthTracker({
        ...STUB_ORIGIN_HEALTH_PARTS,
        origins,
        findOriginKey: (host) => host,
        now: Date.now,
      })
      const requests = await createRequests(tracker, { signal: AbortSignal.abort(reason), hops: [] })
      await Promise.allSettled([requests[kind]()])
      expect(tracker.list([])).toMatchObject([{ health, lastAnswerAt: null }])
    },
  )

  test(`adds ${statuses.length} to the errors of its host`, async () => {
    const controller = new AbortController()
    await using server = await startRecordingServer(() => controller.abort(reason))
    await using client = await createTestOriginClient(server)
    await catchMirrorError(client.fetchMetadata({ ...metadataRequest(url.href), signal: controller.signal }))
    expect(client.observed.responses.map(({ status }) => status)).toEqual(statuses)
    expect(client.observed.inFlight).toBe(0)
  })
})

/** Each kind of request, to an origin that never responds. */
async function createRequests(tracker: OriginHealthTracker, request: UpstreamRequestContext) {
  const { signal } = request
  const hang = () => hangUntilAborted(signal)
  const recorder = tracker.getRecorder(address.hostname)
  const registry = Object.assign(new ScriptedProviderUpstream(), { beforeVersions: hang, beforeArchive: hang })
  registry.platformFaults.set('linux_amd64', abortedUpstreamRequestError({ url, signal }))
  const providers = trackProviderUpstreamHealth(registry, recorder)
  const platforms = [{ os: 'linux', arch: 'amd64' }]
  const query = { address, spelling: '1.0.0', platforms, includeUnlistedPlatforms: false, softDeadline: signal }
  const net = createAcmeModuleId('net').address
  const source = new ScriptedModuleUpstream()
  const location = await source.locate(net, '1.0.0', request)
  const modules = trackModuleUpstreamHealth(Object.assign(source, { beforeMetadata: hang, beforeOpen: hang }), recorder)
  return {
    versions: () => providers.versions(address, request),
    release: () => providers.release(query, request),
    archive: () => providers.openArchive({ archiveUrl: url.href }, request),
    moduleVersions: () => modules.versions(net, request),
    location: () => modules.locate(net, '1.0.0', request),
    files: () => modules.open(location, request),
    commit: () => modules.currentCommit(location, request),
  }
}
