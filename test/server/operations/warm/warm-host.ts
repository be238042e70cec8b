import { join } from 'node:path'
import type { Log } from '../../../../src/base/log.ts'
import { loadConfig } from '../../../../src/config/load.ts'
import { Jobs } from '../../../../src/server/operations/jobs/jobs.ts'
import { Warm } from '../../../../src/server/operations/warm/warm.ts'
import { assembleMirror } from '../../../../src/server/startup/assemble-mirror.ts'

/** The use cases of a mirror over real folders and a real origin, without a listener. Disposing ends them in good order. */
export interface WarmHost extends AsyncDisposable {
  readonly jobs: Jobs
  readonly warm: Warm
}

/** Opens the use cases that the configuration in `folder/config.yaml` describes; jobs of before are taken up. */
export async function openWarmHost(folder: string, log: Log): Promise<WarmHost> {
  const config = await loadConfig({ file: join(folder, 'config.yaml'), set: [], cwd: folder, env: {} })
  await using opened = new AsyncDisposableStack()
  const mirror = opened.use(await assembleMirror({ config, version: 'test', log }))
  const warm = new Warm({ ...mirror, defaultOrigin: config.defaultOrigin })
  const jobs = new Jobs({ store: mirror.state, clientWork: mirror.clientWork, now: Date.now, log })
  opened.defer(() => jobs.close())
  jobs.register(warm.kind)
  void mirror.loadInventory()
  await jobs.resumeAll()
  const resources = opened.move()
  return { jobs, warm, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}
