import { join } from 'node:path'
import type { Log } from '../../../../src/base/log.ts'
import { loadConfig } from '../../../../src/config/load.ts'
import { PinnedSets } from '../../../../src/server/cache/pins/pinned-sets.ts'
import { Space } from '../../../../src/server/cache/space/space.ts'
import { Metrics } from '../../../../src/server/metrics/metrics.ts'
import { ModuleCallsReader } from '../../../../src/server/mirror/modules/module-calls-reader.ts'
import type { View } from '../../../../src/server/mirror/view.ts'
import { Jobs } from '../../../../src/server/operations/jobs/jobs.ts'
import { Warm } from '../../../../src/server/operations/warm/warm.ts'
import { OriginUpstreams } from '../../../../src/server/startup/origin-upstreams.ts'
import { createSources } from '../../../../src/server/startup/sources.ts'
import { createUseCases, type UseCases } from '../../../../src/server/startup/use-cases.ts'
import { CheckedBlobStore } from '../../../../src/server/store/checked-blob-store.ts'
import { openDataFolder } from '../../../../src/server/store/disk/data-folder.ts'
import { openStateFolder } from '../../../../src/server/store/disk/state-folder.ts'
import { OriginStates } from '../../../../src/server/upstream/origin-states.ts'
import { findOriginKey } from '../../../../src/terraform/protocol/origin-key.ts'

/** The use cases of a mirror over real folders and a real origin, without a listener. Disposing ends them in good order. */
export interface WarmHost extends UseCases, AsyncDisposable {
  readonly jobs: Jobs
  readonly warm: Warm
}

/** Opens the use cases that the configuration in `folder/config.yaml` describes; jobs of before are taken up. */
export async function openWarmHost(folder: string, log: Log): Promise<WarmHost> {
  const config = await loadConfig({ file: join(folder, 'config.yaml'), set: [], cwd: folder, env: {} })
  await using opened = new AsyncDisposableStack()
  const shutdown = new AbortController()
  const data = opened.use(await openDataFolder({ dataDir: config.dataDir, log, onLost: () => undefined }))
  const state = opened.use(await openStateFolder({ stateDir: config.stateDir, log }))
  const now = Date.now
  const keys = Object.keys(config.origins)
  const metrics = new Metrics({ origins: keys, perProvider: false })
  const origins = new OriginStates({ origins: config.origins, keyOf: (host) => findOriginKey(keys, host), now })
  const { metadata: memory, workspaces } = data
  const told = { observer: metrics.upstream, states: origins, instanceId: 'test', userAgent: 'test' }
  const sealed = config.mode === 'sealed'
  const upstreams = sealed
    ? undefined
    : opened.use(await OriginUpstreams.create({ config, memory, workspaces, ...told, now, log }))
  const { recheckAfter: recheckAfterMs } = config.archives
  const space = new Space({
    ...{ blobs: data.blobs, limits: { maxSize: undefined, minFree: undefined }, diskFree: () => data.freeBytes() },
    ...{ memory, shutdown: shutdown.signal, onChange: () => undefined, log },
  })
  const blobs = new CheckedBlobStore(space.blobs, {
    recheckAfterMs: () => recheckAfterMs,
    now,
    onDamaged: () => undefined,
  })
  const pins = await PinnedSets.open({ records: state.records, now, log })
  const sources = createSources(upstreams, { hasBucket: false })
  const useCases = await createUseCases({
    ...{ config, folder: data, state, blobs, space, pins, metrics, origins, upstreams, now, log },
    ...{ checked: blobs, workspaces, sources },
    shutdown: shutdown.signal,
  })
  const view: View = { id: 'test', allowsOrigin: (host) => findOriginKey(keys, host) !== undefined }
  const { records } = data
  const calls = new ModuleCallsReader({ records, blobs, shutdown: shutdown.signal, log })
  const warm = new Warm({
    ...{ ...useCases, view, sources, defaultOrigin: config.defaultOrigin, log },
    calls,
  })
  const jobs = new Jobs({ store: state, clientWork: useCases.clientWork, now, log })
  jobs.register(warm.kind)
  void useCases.takeStock()
  await jobs.resumeAll()
  const resources = opened.move()
  return {
    ...{ ...useCases, jobs, warm },
    async [Symbol.asyncDispose]() {
      await using _ = resources
      void shutdown.abort()
      await jobs.close()
      await useCases.close()
    },
  }
}
