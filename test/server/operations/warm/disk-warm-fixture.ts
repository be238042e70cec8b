import { join } from 'node:path'
import type { Log } from '../../../../src/base/log.ts'
import { loadConfig } from '../../../../src/config/load.ts'
import { BackgroundJobService } from '../../../../src/server/operations/jobs/background-job-service.ts'
import { CacheWarmer } from '../../../../src/server/operations/warm/warm.ts'
import { assembleMirror } from '../../../../src/server/startup/assemble-mirror.ts'
import { loadStubJobSecrets, STUB_JOB_OBSERVER, STUB_WARMER_PARTS } from '../../stub-parts.ts'

/** A mirror's use cases with real directories and a real origin, but no listener. Disposing stops them cleanly. */
export interface DiskWarmFixture extends AsyncDisposable {
  readonly jobs: BackgroundJobService
  readonly warm: CacheWarmer
}

/** Opens the use cases that `directory/config.yaml` configures, and resumes unfinished jobs. */
export async function openDiskWarmFixture(directory: string, log: Log): Promise<DiskWarmFixture> {
  const config = await loadConfig({ file: join(directory, 'config.yaml'), set: [], cwd: directory, env: {} })
  await using opened = new AsyncDisposableStack()
  const mirror = opened.use(await assembleMirror({ config, version: 'test', log }))
  const warm = new CacheWarmer({ ...STUB_WARMER_PARTS, ...mirror, defaultOrigin: config.defaultOrigin })
  const jobs = new BackgroundJobService({
    loadSecrets: loadStubJobSecrets,
    observer: STUB_JOB_OBSERVER,
    store: mirror.state,
    clientWork: mirror.clientWork,
    now: Date.now,
    log,
  })
  opened.defer(() => jobs.close())
  jobs.register(warm.jobHandler)
  void mirror.loadInventory()
  await jobs.resumeAll()
  const resources = opened.move()
  return { jobs, warm, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}
